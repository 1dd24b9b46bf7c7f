package provider

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/ipam"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// retryInterval is how often the backend rechecks problems that no watch covers: a missing CRD or
// template, a rejected request, or a paused Cluster.
const retryInterval = 15 * time.Second

// Options configures a Backend.
type Options struct {
	Logger *slog.Logger
	// Client is used for writes. Cache reads watched kinds, and Reader reads from the API server.
	Client        client.Client
	Cache, Reader client.Reader
	RESTMapper    meta.RESTMapper
	// StartInformer adds a kind to the cache and waits for it to sync. It is retried until it
	// succeeds.
	StartInformer func(ctx context.Context, kind schema.GroupVersionKind) error
	// QuotaUsed returns how many LoadBalancers of other backends count against a namespace's quota.
	QuotaUsed func(namespace string) int
	// Allocator allocates the addresses of classes that have AddressPools, and AllocationRequest
	// returns what a LoadBalancer asks of it.
	Allocator         *allocator.Allocator
	AllocationRequest func(*backend.Request) ipam.Request
	Now               func() time.Time
}

// Backend implements LoadBalancers with provider objects. It is safe for concurrent use with
// different LoadBalancers.
type Backend struct {
	Options
	// admitting serializes the quota checks and creations of Tenants' provider objects.
	admitting sync.Mutex
	mu        sync.Mutex
	kinds     map[schema.GroupKind]*kindWatch
	// unobserved tracks the objects whose provider has not observed their current generation, keyed
	// by kind, namespace and name.
	unobserved map[string]unobservedGeneration
	// watches holds one function per controller, which makes that controller watch a new provider
	// kind. It is set before the manager starts.
	watches []func(client.Object) error
}

type unobservedGeneration struct {
	uid        types.UID
	generation int64
	since      time.Time
}

// New returns a Backend that does not watch any provider kind yet.
func New(o Options) *Backend {
	return &Backend{Options: o, kinds: map[schema.GroupKind]*kindWatch{}, unobserved: map[string]unobservedGeneration{}}
}

// kindWatch is the state of the watch for one provider kind.
type kindWatch struct {
	busy sync.Mutex // Held while the watch is being started.
	kind schema.GroupVersionKind
	// blocker is the last failure to start the watch. It is returned until retryAt, so that the
	// LoadBalancers that use this provider kind do not each retry the watch.
	blocker *blocker
	retryAt time.Time
}

// blocker describes why a reconcile cannot proceed and when to retry.
type blocker struct {
	reason, message string
	requeueAfter    time.Duration
	// syncing is true if the reconcile is only waiting for the initial sync of the provider kind's
	// cache.
	syncing bool
}

func newBlocker(reason, format string, args ...any) *blocker {
	return &blocker{reason: reason, message: fmt.Sprintf(format, args...), requeueAfter: retryInterval}
}

// ensureWatch starts watching a kind of provider object if necessary, and returns the watched version.
// Providers bring their own CRDs, so the kinds are not known at startup. If the kind cannot be watched yet,
// for example because its CRD is missing, the blocker says why and when to retry.
func (k *Backend) ensureWatch(ctx context.Context, ref schema.GroupKind) (schema.GroupVersionKind, *blocker, error) {
	k.mu.Lock()
	f := k.kinds[ref]
	if f == nil {
		k.pruneFailedWatches()
		f = &kindWatch{}
		k.kinds[ref] = f
	}
	k.mu.Unlock()
	if !f.busy.TryLock() {
		return schema.GroupVersionKind{}, &blocker{clusterv1.ReasonWaitingForProvider, fmt.Sprintf("waiting for the %s cache to sync", ref), time.Second, true}, nil
	}
	defer f.busy.Unlock()
	if !f.kind.Empty() {
		return f.kind, nil, nil
	}
	if f.blocker != nil && k.Now().Before(f.retryAt) {
		return schema.GroupVersionKind{}, f.blocker, nil
	}
	kind, t, err := k.preferredVersion(ref)
	if err == nil && t == nil {
		if err = k.watchKind(ctx, kind); apierrors.IsNotFound(err) || meta.IsNoMatchError(err) { // The CRD was deleted.
			t, err = notInstalled(ref), nil
		} else {
			t, err = classifyError(err, "watching", ref.String())
		}
	}
	if err != nil {
		return kind, nil, err
	}
	f.blocker = t
	f.retryAt = k.Now().Add(retryInterval)
	if t == nil {
		f.kind = kind
		k.Logger.Info("started watching provider kind", "kind", ref.String(), "version", kind.Version)
	}
	return f.kind, t, nil
}

// pruneFailedWatches forgets the kinds whose watch failed to start and whose retry time has passed.
// Users can reference arbitrary kinds, so the map would otherwise grow without bound. The caller
// must hold k.mu.
func (k *Backend) pruneFailedWatches() {
	maps.DeleteFunc(k.kinds, func(_ schema.GroupKind, f *kindWatch) bool {
		if !f.busy.TryLock() {
			return false
		}
		defer f.busy.Unlock()
		return f.kind.Empty() && f.blocker != nil && !k.Now().Before(f.retryAt)
	})
}

// preferredVersion returns the API server's preferred version of a kind, or a blocker if its CRD is
// missing.
func (k *Backend) preferredVersion(ref schema.GroupKind) (schema.GroupVersionKind, *blocker, error) {
	m, err := k.RESTMapper.RESTMapping(ref)
	switch {
	case meta.IsNoMatchError(err):
		return schema.GroupVersionKind{}, notInstalled(ref), nil
	case err != nil:
		return schema.GroupVersionKind{}, nil, fmt.Errorf("discovering kind %s: %w", ref, err)
	}
	return m.GroupVersionKind, nil, nil
}

func notInstalled(ref schema.GroupKind) *blocker {
	return newBlocker(clusterv1.ReasonProviderNotInstalled, "the CRD for %s is not installed in the hub; install the provider, or correct the kind that the LoadBalancer or its class references", ref)
}

// classifyError converts a Forbidden, Invalid or BadRequest error to a blocker, which is reported
// in the LoadBalancer's status. Other errors are returned as errors, so that the reconcile is
// retried.
func classifyError(err error, verb, subject string) (*blocker, error) {
	switch {
	case err == nil:
		return nil, nil
	case apierrors.IsForbidden(err) && !apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause):
		return newBlocker(clusterv1.ReasonProviderForbidden, "%s %s: the manager lacks RBAC permission; install the provider's ClusterRole with the label fairlead.dev/aggregate-to-manager (%v)", verb, subject, err), nil
	case apierrors.IsInvalid(err), apierrors.IsBadRequest(err):
		return newBlocker(clusterv1.ReasonProviderObjectInvalid, "%s %s: the API server rejected the request; correct the provider object or its template: %v", verb, subject, err), nil
	}
	return nil, fmt.Errorf("%s %s: %w", verb, subject, err)
}
