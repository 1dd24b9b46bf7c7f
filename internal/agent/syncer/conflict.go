package syncer

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// maxRepeats is how often a patch may be repeated before the agent backs off.
	maxRepeats         = 3
	maxConflictBackoff = 30 * time.Second
	// ConflictTTL is how long a conflict is remembered after the agent last had to repeat its patch.
	ConflictTTL = time.Minute
)

// ErrContested means that a patch was postponed. The caller must retry it.
var ErrContested = errors.New("backing off because another controller keeps reverting this change")

// volatileFields matches the parts of a patch that differ each time the same change is made.
var volatileFields = regexp.MustCompile(`"(resourceVersion|lastTransitionTime)":"[^"]*"`)

// ConflictClient backs off when another controller keeps reverting its patches. It
// detects this when the same patch changes an object several times in a row. Other patches of the
// object are not delayed. It is safe for concurrent use.
type ConflictClient struct {
	client.Client
	env     *Env
	history *cache.Expiring // patchTarget to patchHistory
}

type patchTarget struct {
	kind        schema.GroupVersionKind
	key         Key
	subresource string
}

type patchHistory struct {
	// last identifies the latest patch. uid and version come from its response.
	last    [sha256.Size]byte
	uid     types.UID
	version string
	repeats int

	// The remaining fields are set during a conflict.
	contested      [sha256.Size]byte
	message        string
	backoff        time.Duration
	retry, expires time.Time
}

// NewConflictClient wraps env.Tenant.
func NewConflictClient(env *Env) *ConflictClient {
	return &ConflictClient{Client: env.Tenant, env: env, history: cache.NewExpiring()}
}

// Patch implements client.Client. It may return ErrContested.
func (c *ConflictClient) Patch(ctx context.Context, obj client.Object, p client.Patch, opts ...client.PatchOption) error {
	return c.patch(ctx, obj, "", p, func() error { return c.Client.Patch(ctx, obj, p, opts...) })
}

// Status implements client.Client.
func (c *ConflictClient) Status() client.SubResourceWriter {
	return conflictStatusWriter{c.Client.Status(), c}
}

type conflictStatusWriter struct {
	client.SubResourceWriter
	parent *ConflictClient
}

func (s conflictStatusWriter) Patch(ctx context.Context, obj client.Object, p client.Patch, opts ...client.SubResourcePatchOption) error {
	return s.parent.patch(ctx, obj, "status", p, func() error { return s.SubResourceWriter.Patch(ctx, obj, p, opts...) })
}

// Conflict describes the current conflict over obj, or returns "". inStatus is true if it concerns
// the status. c may be nil.
func (c *ConflictClient) Conflict(obj client.Object) (message string, inStatus bool) {
	if c == nil {
		return "", false
	}
	if h := c.load(c.target(obj, "status")); h.message != "" {
		return h.message, true
	}
	return c.load(c.target(obj, "")).message, false
}

// Forget drops the history of obj, after a change that justifies repeating a patch. c may be nil.
func (c *ConflictClient) Forget(obj client.Object) {
	if c != nil {
		c.history.Delete(c.target(obj, ""))
		c.history.Delete(c.target(obj, "status"))
	}
}

func (c *ConflictClient) target(obj client.Object, subresource string) patchTarget {
	kind, _ := c.GroupVersionKindFor(obj) // If the kind is unknown, the patch itself fails.
	return patchTarget{kind, client.ObjectKeyFromObject(obj), subresource}
}

// load returns the patch history of t. It is empty if there is none, or if its conflict has expired.
func (c *ConflictClient) load(t patchTarget) patchHistory {
	stored, _ := c.history.Get(t)
	if h, ok := stored.(patchHistory); ok && (h.message == "" || time.Now().Before(h.expires)) {
		return h
	}
	return patchHistory{}
}

// patch calls send to send p, unless it is backing off from the same patch, in which case it returns
// ErrContested.
//
// If an identical patch changes the object again, someone must have reverted it in between. After maxRepeats
// such repeats, patch emits a warning event and backs off exponentially.
func (c *ConflictClient) patch(ctx context.Context, obj client.Object, subresource string, p client.Patch, send func() error) error {
	data, err := p.Data(obj)
	if err != nil {
		return err
	}
	t, sum := c.target(obj, subresource), sha256.Sum256(volatileFields.ReplaceAll(data, nil))
	h := c.load(t)
	if sum == h.contested && time.Now().Before(h.retry) {
		return ErrContested
	}
	// Read the field managers first, because the patch takes the fields away from them.
	var before client.Object
	if sum == h.last && h.repeats+1 >= maxRepeats && h.message == "" {
		before = obj.DeepCopyObject().(client.Object)
		if err := c.env.TenantLive.Get(ctx, t.key, before); err != nil {
			return err
		}
	}
	if err := send(); err != nil {
		return err
	}
	switch {
	case obj.GetUID() != h.uid:
		h = patchHistory{}
	case sum != h.last, before != nil && before.GetResourceVersion() == obj.GetResourceVersion(): // Nothing was reverted.
		h.repeats = 0
	case obj.GetResourceVersion() != h.version: // A patch that a stale cache caused changes nothing.
		h.repeats++
	}
	h.last, h.uid, h.version = sum, obj.GetUID(), obj.GetResourceVersion()
	if h.repeats >= maxRepeats || sum == h.contested {
		h.contested, h.backoff = sum, min(max(2*h.backoff, time.Second), maxConflictBackoff)
		h.retry, h.expires = time.Now().Add(h.backoff), time.Now().Add(ConflictTTL)
		if before != nil {
			h.message = conflictMessage(t, before.GetManagedFields())
			c.env.Log.Warn("backing off from a competing writer", "kind", t.kind.Kind, "key", t.key, "message", h.message)
			c.env.Emit(Event{Warning: true, Reason: ReasonFieldConflict, Note: h.message,
				About: v1.ObjectReference{APIVersion: t.kind.GroupVersion().String(), Kind: t.kind.Kind, Namespace: t.key.Namespace, Name: t.key.Name, UID: h.uid}})
		}
	}
	c.history.Set(t, h, ConflictTTL)
	return nil
}

// conflictMessage tells the user that another controller reverts the agent's changes. It names all other
// field managers as candidates, because Kubernetes does not record which one removed a field.
func conflictMessage(t patchTarget, fields []metav1.ManagedFieldsEntry) string {
	var managers []string
	for _, f := range fields {
		if f.Subresource == t.subresource && f.Manager != v1alpha1.AgentFieldManager && !slices.Contains(managers, f.Manager) {
			managers = append(managers, f.Manager)
		}
	}
	hint := "the API server's audit log names it"
	if len(managers) > 0 {
		hint = "other field managers: " + strings.Join(managers, ", ") + "; one that only removes fields appears only in the audit log"
	}
	if t.subresource != "" {
		return fmt.Sprintf("Another controller keeps overwriting the status of this %s (%s); stop that controller, or make it ignore the %[1]s", t.kind.Kind, hint)
	}
	return fmt.Sprintf("Another controller keeps reverting Fairlead's annotations, finalizers or other fields on this %s (%s); configure that controller to keep them", t.kind.Kind, hint)
}
