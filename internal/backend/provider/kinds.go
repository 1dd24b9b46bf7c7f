package provider

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// retryInterval is how often the backend rechecks problems that no watch covers: a missing CRD or
// template, a rejected request, or a paused Cluster.
const later = 15 * time.Second

// Options configures a Backend.
type Options struct {
	Logger *slog.Logger
	// Client is used for writes. Cache reads watched kinds, and Reader reads from the API server.
	Client        client.Client
	Cache, Reader client.Reader
	Kinds         meta.RESTMapper
	// StartInformer adds a kind to the cache and waits for it to sync. It is retried until it
	// succeeds.
	Follow func(ctx context.Context, kind schema.GroupVersionKind) error
	Now    func() time.Time
}

// Backend implements LoadBalancers with provider objects. It is safe for concurrent use with
// different LoadBalancers.
type Kinds struct {
	Options
	mu    sync.Mutex
	kinds map[schema.GroupKind]*followed
	// unobserved tracks the objects whose provider has not observed their current generation, keyed
	// by kind, namespace and name.
	unseen map[string]unseen
	// watches add a watch for a new provider kind to each controller. They are set before the manager
	// starts.
	watches []func(client.Object) error
}

type unseen struct {
	uid        types.UID
	generation int64
	since      time.Time
}

// New returns a Backend that does not watch any provider kind yet.
func New(o Options) *Kinds {
	return &Kinds{Options: o, kinds: map[schema.GroupKind]*followed{}, unseen: map[string]unseen{}}
}

// kindWatch is the state of the watch for one provider kind.
type followed struct {
	busy sync.Mutex // Held while the watch is being started.
	kind schema.GroupVersionKind
	// blocker caches the last failure until retryAt, so that not every LoadBalancer repeats the
	// request.
	trouble *trouble
	until   time.Time
}

// blocker describes why a reconcile cannot proceed and when to retry.
type trouble struct {
	reason, message string
	again           time.Duration
	// syncing is true if the reconcile only waits for the kind's initial cache sync.
	first bool
}

func problem(reason, format string, args ...any) *trouble {
	return &trouble{reason: reason, message: fmt.Sprintf(format, args...), again: later}
}

// ensureWatch starts watching a kind if necessary, and returns the watched version.
func (k *Kinds) follow(ctx context.Context, of schema.GroupKind) (schema.GroupVersionKind, *trouble, error) {
	k.mu.Lock()
	f := k.kinds[of]
	if f == nil {
		k.sweep()
		f = &followed{}
		k.kinds[of] = f
	}
	k.mu.Unlock()
	if !f.busy.TryLock() {
		return schema.GroupVersionKind{}, &trouble{clusterv1.ReasonWaitingForProvider, fmt.Sprintf("waiting for the %s cache to sync", of), time.Second, true}, nil
	}
	defer f.busy.Unlock()
	if !f.kind.Empty() {
		return f.kind, nil, nil
	}
	if f.trouble != nil && k.Now().Before(f.until) {
		return schema.GroupVersionKind{}, f.trouble, nil
	}
	kind, t, err := k.served(of)
	if err == nil && t == nil {
		if err = k.watchKind(ctx, kind); apierrors.IsNotFound(err) || meta.IsNoMatchError(err) { // The CRD was deleted.
			t, err = notInstalled(of), nil
		} else {
			t, err = refusedBy(err, "watching", of.String())
		}
	}
	if err != nil {
		return kind, nil, err
	}
	if f.trouble, f.until = t, k.Now().Add(later); t == nil {
		f.kind = kind
		k.Logger.Info("started watching provider kind", "kind", of.String(), "version", kind.Version)
	}
	return f.kind, t, nil
}

// pruneFailedWatches removes expired failures. Users can reference arbitrary kinds, so the map
// would otherwise grow without bound. The caller must hold k.mu.
func (k *Kinds) sweep() {
	maps.DeleteFunc(k.kinds, func(_ schema.GroupKind, f *followed) bool {
		if !f.busy.TryLock() {
			return false
		}
		defer f.busy.Unlock()
		return f.kind.Empty() && f.trouble != nil && !k.Now().Before(f.until)
	})
}

// preferredVersion returns the API server's preferred version of a kind.
func (k *Kinds) served(of schema.GroupKind) (schema.GroupVersionKind, *trouble, error) {
	m, err := k.Kinds.RESTMapping(of)
	switch {
	case meta.IsNoMatchError(err):
		return schema.GroupVersionKind{}, notInstalled(of), nil
	case err != nil:
		return schema.GroupVersionKind{}, nil, fmt.Errorf("discovering kind %s: %w", of, err)
	}
	return m.GroupVersionKind, nil, nil
}

func notInstalled(of schema.GroupKind) *trouble {
	return problem(clusterv1.ReasonProviderNotInstalled, "the CRD for %s is not installed in the hub; install its provider or fix the kind", of)
}

// classifyError converts a Forbidden, Invalid or BadRequest error to a blocker for the status. It
// returns other errors so that they are retried.
func refusedBy(err error, doing, what string) (*trouble, error) {
	switch {
	case err == nil:
		return nil, nil
	case apierrors.IsForbidden(err) && !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause):
		return problem(clusterv1.ReasonProviderForbidden, "%s %s: the manager lacks RBAC permission; install the provider's ClusterRole with the label fairlead.dev/aggregate-to-manager (%v)", doing, what, err), nil
	case apierrors.IsInvalid(err), apierrors.IsBadRequest(err):
		return problem(clusterv1.ReasonProviderObjectInvalid, "%s %s: the API server rejected the request; fix the template or the object: %v", doing, what, err), nil
	}
	return nil, fmt.Errorf("%s %s: %w", doing, what, err)
}
