package syncer

// All namespaces of a cluster share one namespace in the hub, and a user can find a name whose short hash equals
// that of another. A name therefore proves nothing. This file compares origins before each write and reference.

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// claimTTL is how long a write reserves a name. It must exceed the lag of the hub cache.
const claimTTL = 10 * time.Minute

// HubAccess holds the client that can change the hub. It has no exported methods, so that sources must use a
// Writer. All Writers of an agent share one.
type HubAccess struct {
	client client.Client

	// mu makes it one step to read and change a claim.
	mu sync.Mutex
	// claims maps the objectID of each recent write to its origin, because the cache may not show it yet.
	claims *cache.Expiring

	usage *quotaUsage
}

// NewHubAccess returns the value for Env.HubAccess.
func NewHubAccess(hub client.Client) *HubAccess {
	return &HubAccess{client: hub, claims: cache.NewExpiring(), usage: newQuotaUsage()}
}

// claim reserves a name for origin. It returns false if another origin has done so.
func (a *HubAccess) claim(id objectID, origin string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if holder, claimed := a.claims.Get(id); claimed && holder != origin {
		return false
	}
	a.claims.Set(id, origin, claimTTL)
	return true
}

// release frees the name of an object that no longer exists.
func (a *HubAccess) release(gone client.Object) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if holder, _ := a.claims.Get(idOf(gone)); holder == hubname.OriginOf(gone) {
		a.claims.Delete(idOf(gone))
	}
}

// checkName returns a nameConflictError if the hub object with the given name belongs to none of origins. It
// checks both the recent writes and the cache, and accepts an unused name. Only the Go type of kind matters.
func (w *Writer) checkName(ctx context.Context, kind client.Object, name string, origins ...string) error {
	id := objectID{kindOf(kind), name}
	if holder, claimed := w.env.HubAccess.claims.Get(id); claimed && !slices.Contains(origins, holder.(string)) {
		return nameConflictError(id)
	}

	cached := reflect.New(reflect.TypeOf(kind).Elem()).Interface().(client.Object)
	switch err := w.env.Hub.Get(ctx, w.env.HubKey(name), cached); {
	case apierrors.IsNotFound(err):
		return nil
	case err != nil:
		return fmt.Errorf("reading %s %s: %w", id.kind, name, err)
	case !slices.Contains(origins, hubname.OriginOf(cached)):
		return nameConflictError(id)
	}
	return nil
}

// claimNames reserves the name of desired for its origin before a write, so that two concurrent reconciles
// cannot both take it. The Pods of one backend can be split over several TargetGroups, which form a set. The
// origin of the first group owns the whole set, so writing any group also reserves the name of the first.
func (w *Writer) claimNames(ctx context.Context, desired client.Object) error {
	names := []string{desired.GetName()}
	if set := desired.GetLabels()[v1alpha1.LabelPods]; set != "" {
		names = []string{hubname.PodGroup(set, 0), desired.GetName()}
	}

	for _, name := range slices.Compact(names) {
		if err := w.checkName(ctx, desired, name, hubname.OriginOf(desired)); err != nil {
			return err
		}
		if id := (objectID{kindOf(desired), name}); !w.env.HubAccess.claim(id, hubname.OriginOf(desired)) {
			return nameConflictError(id)
		}
	}
	return nil
}

// checkNewReferences returns an error if c makes a Route refer to a LoadBalancer or RouteCertificate that
// belongs to none of origins. A name collision could otherwise let one namespace use another's address or
// certificate. References that the Route already has are not checked.
func (w *Writer) checkNewReferences(ctx context.Context, c Change, origins []string) error {
	desired, _ := c.Desired.(*v1alpha1.Route)
	current, _ := c.Current.(*v1alpha1.Route)
	if desired == nil {
		return nil
	}

	for name := range routespec.Certificates(desired).Difference(routespec.Certificates(current)) {
		if err := w.checkName(ctx, &v1alpha1.RouteCertificate{}, name, origins...); err != nil {
			return err
		}
	}
	parent := desired.Spec.LoadBalancer
	if parent == "" || (current != nil && current.Spec.LoadBalancer == parent) {
		return nil
	}
	return w.checkName(ctx, &clusterv1.LoadBalancer{}, parent, origins...)
}

// withoutForeignPods keeps a LoadBalancer or Route from sending traffic to another origin's Pods. That could
// happen because it selects their TargetGroups by the name of the set, and names can collide.
//
// If all selected sets are unused or belong to origins, it returns desired. Otherwise it returns a copy in
// which the colliding selectors match nothing, and conflict describes one of the collisions. The caller must
// still write the copy, because its other changes may restrict access.
func (w *Writer) withoutForeignPods(
	ctx context.Context, desired client.Object, origins []string,
) (allowed client.Object, conflict, err error) {
	allowed = desired
	for i, selector := range selectorsOf(desired) {
		set := (*selector)[v1alpha1.LabelPods]
		if set == "" {
			continue
		}

		err := w.checkName(ctx, &v1alpha1.TargetGroup{}, hubname.PodGroup(set, 0), origins...)
		if isNameConflict(err) {
			conflict = err
			allowed = clone(allowed)
			*selectorsOf(allowed)[i] = map[string]string{v1alpha1.LabelTargets: "none"}
		} else if err != nil {
			return nil, nil, err
		}
	}
	return allowed, conflict, nil
}

// SelectsNodes reports whether a LoadBalancer or Route has the tenant's Nodes as targets.
func SelectsNodes(obj client.Object) bool {
	return slices.ContainsFunc(selectorsOf(obj), func(selector *map[string]string) bool {
		return v1alpha1.NamesNodes(*selector)
	})
}

// Selects reports whether a LoadBalancer or Route has the targets of g.
func Selects(obj client.Object, g *v1alpha1.TargetGroup) bool {
	return slices.ContainsFunc(selectorsOf(obj), func(selector *map[string]string) bool {
		return len(*selector) > 0 && labels.SelectorFromSet(*selector).Matches(labels.Set(g.Labels))
	})
}

// selectorsOf returns pointers to the selectors with which a LoadBalancer or Route chooses its TargetGroups, so
// that callers can check them, or disable one that selects another origin's Pods. obj may be nil.
func selectorsOf(obj client.Object) (selectors []*map[string]string) {
	if !exists(obj) {
		return nil
	}

	switch obj := obj.(type) {
	case *v1alpha1.Route:
		for i := range obj.Spec.Backends {
			selectors = append(selectors, &obj.Spec.Backends[i].Selector)
		}
	case *clusterv1.LoadBalancer:
		if obj.Spec.Selector != nil {
			selectors = append(selectors, &obj.Spec.Selector.MatchLabels)
		}
		for _, port := range obj.Spec.Ports {
			for i := range port.Backends {
				selectors = append(selectors, &port.Backends[i].Selector)
			}
		}
	}
	return selectors
}
