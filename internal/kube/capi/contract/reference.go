package contract

import (
	"context"
	"fmt"

	"fairlead.dev/fairlead/internal/model/capi/endpoint"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Reference identifies an object in the namespace of the Cluster that refers to it.
type Reference struct {
	Kind schema.GroupKind
	Name string
	// Object is set by Resolve. It is nil if the object does not exist or access is forbidden.
	Object *unstructured.Unstructured
	// Missing is set by Resolve if the object is known not to exist.
	Missing bool
}

// String returns the kind and the name.
func (r Reference) String() string { return r.Kind.Kind + " " + r.Name }

// Annotations returns the annotations of the object, if it was found.
func (r Reference) Annotations() map[string]string {
	if r.Object == nil {
		return nil
	}
	return r.Object.GetAnnotations()
}

// Writable reports whether the object was found and is neither paused nor being deleted.
func (r Reference) Writable() bool {
	return r.Object != nil && !HasPausedAnnotation(r.Object) && r.Object.GetDeletionTimestamp() == nil
}

// InfraCluster returns the referenced object as a Cluster API infrastructure cluster, or nil if it
// was not found.
func (r Reference) InfraCluster() *endpoint.InfraCluster {
	if r.Object == nil {
		return nil
	}
	spec, _, _ := unstructured.NestedMap(r.Object.Object, "spec")
	return &endpoint.InfraCluster{
		Group:    r.Kind.Group,
		Kind:     r.Kind.Kind,
		Name:     r.Name,
		Version:  r.Object.GroupVersionKind().Version,
		Endpoint: Endpoint(r.Object),
		Spec:     spec,
	}
}

// ReferenceOf parses a field of a Cluster's or Machine's spec, such as infrastructureRef. It returns
// false if the object is nil or the field names no object.
func ReferenceOf(cluster *unstructured.Unstructured, field string) (Reference, bool) {
	if cluster == nil {
		return Reference{}, false
	}
	get := func(key string) string {
		s, _, _ := unstructured.NestedString(cluster.Object, "spec", field, key)
		return s
	}
	ref := Reference{Kind: schema.GroupKind{Group: get("apiGroup"), Kind: get("kind")}, Name: get("name")}
	if v := get("apiVersion"); v != "" { // Cluster API v1beta1 uses apiVersion instead of apiGroup.
		ref.Kind.Group = schema.FromAPIVersionAndKind(v, ref.Kind.Kind).Group
	}
	return ref, ref.Name != ""
}

// Resolve parses a reference in a Cluster's spec, as ReferenceOf does, and reads the referenced
// object.
func Resolve(ctx context.Context, reader client.Reader, mapper meta.RESTMapper, cluster *unstructured.Unstructured, field string) (Reference, error) {
	ref, ok := ReferenceOf(cluster, field)
	if !ok {
		return ref, nil
	}
	object, err := Read(ctx, reader, mapper, ref.Kind, cluster.GetNamespace(), ref.Name)
	if apierrors.IsForbidden(err) {
		return ref, nil
	}
	ref.Object, ref.Missing = object, object == nil && err == nil
	return ref, err
}

// Read gets an object in the API server's preferred version. It returns nil if the object or its
// kind does not exist.
func Read(ctx context.Context, reader client.Reader, mapper meta.RESTMapper, kind schema.GroupKind, namespace, name string) (*unstructured.Unstructured, error) {
	mapping, err := mapper.RESTMapping(kind)
	switch {
	case meta.IsNoMatchError(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("looking up kind %s: %w", kind, err)
	}
	return getObject(ctx, reader, mapping.GroupVersionKind, types.NamespacedName{Namespace: namespace, Name: name})
}

func getObject(ctx context.Context, reader client.Reader, kind schema.GroupVersionKind, key types.NamespacedName) (*unstructured.Unstructured, error) {
	o := &unstructured.Unstructured{}
	o.SetGroupVersionKind(kind)
	switch err := reader.Get(ctx, key, o); {
	case apierrors.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("reading %s %s: %w", kind.Kind, key, err)
	}
	return o, nil
}
