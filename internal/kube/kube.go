package kube

import (
	"context"
	"fmt"
	"sync"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// FieldManager is the field manager name for the manager's writes.
const FieldManager = "fairlead-manager"

// UnreachableProxyRelease is the unreachableProxyPolicy that releases addresses without waiting for
// unreachable proxies.
const UnreachableProxyRelease v1alpha1.UnreachableProxyPolicy = "Release"

// TenantByNamespace is the name of the cache index that looks up Tenants by their hub namespace.
const TenantByNamespace = "namespace"

// NamespaceKind is the GroupVersionKind for metadata-only reads of Namespaces.
var NamespaceKind = schema.GroupVersionKind{Version: "v1", Kind: "Namespace"}

// Patch writes the difference between old and next, and stores the response in next. Unlike client.Patch, it
// keeps the record that skew.UnknownOf reads.
func Patch(ctx context.Context, c client.Client, old, next client.Object) error {
	return patchObject(ctx, c, old, next, client.MergeFrom(old))
}

// PatchWithLock is like Patch, but fails with a conflict if old is stale.
func PatchWithLock(ctx context.Context, c client.Client, old, next client.Object) error {
	return patchObject(ctx, c, old, next, client.MergeFromWithOptions(old, client.MergeFromWithOptimisticLock{}))
}

func patchObject(ctx context.Context, c client.Client, old, next client.Object, patch client.Patch) error {
	if err := c.Patch(ctx, next, patch, client.FieldOwner(FieldManager)); err != nil {
		return err
	}
	skew.SetUnknown(next, skew.UnknownOf(old))
	return nil
}

// PatchStatus patches the status with the difference between old and next, and reports whether it
// wrote anything. It first updates the fields of next that GitOps tools read. It ignores NotFound errors.
func PatchStatus(ctx context.Context, c client.Client, old, next client.Object) (bool, error) {
	return patchStatus(ctx, c, old, next, client.MergeFrom(old))
}

// PatchStatusWithLock is like PatchStatus but fails with a conflict if the object has changed since
// old was read. This avoids merging two different statuses or patching a recreated object.
func PatchStatusWithLock(ctx context.Context, c client.Client, old, next client.Object) (bool, error) {
	return patchStatus(ctx, c, old, next, client.MergeFromWithOptions(old, client.MergeFromWithOptimisticLock{}))
}

// patchStatus implements PatchStatus and PatchStatusWithLock, and reports whether it wrote anything. It first
// updates the status fields that GitOps tools read. An unchanged status or a deleted object is not an error.
func patchStatus(ctx context.Context, c client.Client, old, next client.Object, patch client.Patch) (bool, error) {
	setHealth(next)
	unknown := skew.UnknownOf(old)
	if unknown.InStatus {
		patch = replaceSection("status") // After a rollback, nothing would keep these fields up to date.
	} else if equality.Semantic.DeepEqual(old, next) {
		return false, nil
	}
	err := c.Status().Patch(ctx, next, patch, client.FieldOwner(FieldManager))
	if apierrors.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("writing status: %w", err)
	}

	unknown.InStatus = false
	skew.SetUnknown(next, unknown) // The response has replaced the cache's record.
	return true, nil
}

// TenantOf returns the Tenant that owns a namespace, or nil. If several Tenants claim the
// namespace, the oldest owns it.
func TenantOf(ctx context.Context, c client.Reader, namespace string) (*v1alpha1.Tenant, error) {
	list := &v1alpha1.TenantList{}
	if err := c.List(ctx, list, client.MatchingFields{TenantByNamespace: namespace}, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing tenants of namespace %s: %w", namespace, err)
	}
	return tenancy.TenantOf(namespace, tenancy.Items(list.Items)).DeepCopy(), nil
}

// Handler returns an informer event handler that calls set for added and updated objects and forget
// for deleted ones.
func Handler[T client.Object](set, forget func(T)) toolscache.ResourceEventHandler {
	return toolscache.ResourceEventHandlerFuncs{
		AddFunc: func(obj any) {
			if o, ok := obj.(T); ok {
				set(o)
			}
		},
		UpdateFunc: func(_, obj any) {
			if o, ok := obj.(T); ok {
				set(o)
			}
		},
		DeleteFunc: func(obj any) {
			if gone, ok := obj.(toolscache.DeletedFinalStateUnknown); ok {
				obj = gone.Obj
			}
			if o, ok := obj.(T); ok {
				forget(o)
			}
		},
	}
}

// Versions tracks the resource version at which each object's spec, labels or deletion state last
// changed, ignoring status updates. It is safe for concurrent use.
type Versions struct {
	mu   sync.Mutex
	seen map[types.UID]observation
}

type observation struct {
	content string
	version proxystate.Version
}

// NewVersions returns an empty Versions.
func NewVersions() *Versions { return &Versions{seen: map[types.UID]observation{}} }

// Of returns the earliest resource version at which o was seen with its current generation, labels
// and deletion state. It returns 0 if the resource version cannot be parsed.
// A proxy that has acknowledged this version has the current spec, so the manager need not wait for it to
// acknowledge later status updates.
func (v *Versions) Of(o client.Object) proxystate.Version {
	version, err := proxystate.ParseVersion(o.GetResourceVersion())
	if err != nil {
		return 0
	}
	content := fmt.Sprint(o.GetGeneration(), o.GetDeletionTimestamp() != nil, o.GetLabels())
	v.mu.Lock()
	defer v.mu.Unlock()
	s, ok := v.seen[o.GetUID()]
	switch {
	case ok && s.content == content:
		return s.version
	case ok && s.version > version:
		return version // o is stale, so keep the newer record.
	}
	v.seen[o.GetUID()] = observation{content, version}
	return version
}

// Forget removes the record of a deleted object.
func (v *Versions) Forget(o client.Object) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.seen, o.GetUID())
}
