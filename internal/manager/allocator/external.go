package allocator

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// server says whether Fairlead's proxies or an external provider serve an address. Only the corresponding
// backend knows when the address is safe to release, so each backend releases only its own addresses.
type server int

const (
	servedByProxies server = iota
	servedByProvider
)

func (w waiter) server() server {
	if w.External {
		return servedByProvider
	}
	return servedByProxies
}

func serverOf(e ipam.Entry) server {
	if e.IsExternal() {
		return servedByProvider
	}
	return servedByProxies
}

// ReleaseProxied is like Release, but affects only the addresses and the queued request of the proxy
// backend.
func (k *Allocator) ReleaseProxied(ctx context.Context, ref ipam.Ref) error {
	return k.releaseFor(ctx, ref, servedByProxies)
}

// ReleaseExternal is like Release, but affects only the address and the queued request of a
// provider. The caller must know that the provider no longer serves the address.
func (k *Allocator) ReleaseExternal(ctx context.Context, ref ipam.Ref) error {
	return k.releaseFor(ctx, ref, servedByProvider)
}

// releaseFor releases those addresses of a LoadBalancer that one of the servers serves, including allocations
// that are not written yet. It also removes a queued request for those servers.
func (k *Allocator) releaseFor(ctx context.Context, ref ipam.Ref, servers ...server) error {
	k.mu.Lock()
	for _, queue := range []map[ipam.Ref]waiter{k.waiters, k.partial} {
		if w, queued := queue[ref]; queued && slices.Contains(servers, w.server()) {
			delete(queue, ref)
		}
	}

	var names []string
	for _, name := range k.unwrittenFor(ref) {
		if e, _ := k.allocations.Get(name); slices.Contains(servers, serverOf(e)) {
			names = append(names, name)
		}
	}
	for _, e := range k.allocations.HeldBy(ref) {
		if slices.Contains(servers, serverOf(e)) && !slices.Contains(names, e.Name) {
			names = append(names, e.Name)
		}
	}
	k.unlockAndNotify()

	for _, name := range names {
		if err := k.leave(ctx, name, ref, k.Reservation); err != nil {
			return err
		}
	}
	return nil
}

// RecordProviderObject annotates an Address with the provider object that uses it, as KIND.GROUP/NAME, so
// that the address is not released while that object exists. The LoadBalancer has the same annotation, but
// a tenant can edit it or delete the LoadBalancer. If the result is nil, the annotation is persisted.
func (k *Allocator) RecordProviderObject(ctx context.Context, name, object string) error {
	a, found := k.Get(name)
	if found && a.Object.Annotations[v1alpha1.AnnotationImplementedBy] != object {
		if _, err := k.annotate(ctx, a.Object, map[string]string{v1alpha1.AnnotationImplementedBy: object}); err != nil {
			return err
		}
	}

	if k.RecordedProviderObject(name) != object {
		return fmt.Errorf("recording the provider object of address %s: the Address was modified concurrently", name)
	}
	return nil
}

// RecordedProviderObject returns what RecordProviderObject noted on an Address, or "".
func (k *Allocator) RecordedProviderObject(name string) string {
	a, found := k.Get(name)
	if !found {
		return ""
	}
	return a.Object.Annotations[v1alpha1.AnnotationImplementedBy]
}

// ProviderObject reads the provider object that is recorded on an Address from the API server. It returns
// nil if none is recorded, or if the object or its CRD no longer exists. As long as the object exists, the
// provider may still serve the address.
func (k *Allocator) ProviderObject(
	ctx context.Context, kinds meta.RESTMapper, live client.Reader, name string,
) (*unstructured.Unstructured, error) {
	a, found := k.Get(name)
	if !found || len(a.Object.Spec.Holders) == 0 {
		return nil, nil
	}
	kind, objectName, recorded := strings.Cut(a.Object.Annotations[v1alpha1.AnnotationImplementedBy], "/")
	if !recorded {
		return nil, nil
	}

	mapping, err := kinds.RESTMapping(schema.ParseGroupKind(kind))
	if meta.IsNoMatchError(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("discovering kind %s: %w", kind, err)
	}

	object := &unstructured.Unstructured{}
	object.SetGroupVersionKind(mapping.GroupVersionKind)
	key := client.ObjectKey{Namespace: a.Object.Spec.Holders[0].Namespace, Name: objectName}
	err = live.Get(ctx, key, object)
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading %s %s, which uses address %s: %w", kind, key, name, err)
	}
	return object, nil
}

// DeleteProviderObject starts the deletion of an object that ProviderObject returned. It deletes only
// objects that the manager cloned from a template, and leaves those that a user created.
func DeleteProviderObject(ctx context.Context, c client.Writer, object *unstructured.Unstructured) error {
	_, cloned := object.GetAnnotations()[v1alpha1.AnnotationClonedFromTemplate]
	if !cloned || object.GetDeletionTimestamp() != nil {
		return nil
	}

	err := c.Delete(ctx, object, client.Preconditions{UID: new(object.GetUID())})
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("deleting %s %s: %w", object.GetKind(), client.ObjectKeyFromObject(object), err)
	}
	return nil
}
