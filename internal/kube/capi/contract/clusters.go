package contract

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ServedKind returns a Cluster API kind in the newest supported version that the API server serves.
// It returns the zero value if the CRD is not installed.
func ServedKind(mapper meta.RESTMapper, kind string) (schema.GroupVersionKind, error) {
	group := schema.GroupVersion{Group: clusterv1.GroupVersion.Group}
	for _, group.Version = range []string{"v1beta2", "v1beta1"} {
		k := group.WithKind(kind)
		switch served, err := IsServed(mapper, k); {
		case err != nil:
			return schema.GroupVersionKind{}, err
		case served:
			return k, nil
		}
	}
	return schema.GroupVersionKind{}, nil
}

// IsServed reports whether the API server serves the given version of a kind.
func IsServed(mapper meta.RESTMapper, k schema.GroupVersionKind) (bool, error) {
	_, err := mapper.RESTMapping(k.GroupKind(), k.Version)
	if err != nil && !meta.IsNoMatchError(err) {
		return false, fmt.Errorf("looking up kind %s: %w", k.Kind, err)
	}
	return err == nil, nil
}

// GetCluster reads a Cluster. It returns nil if the Cluster or its CRD does not exist.
func GetCluster(ctx context.Context, reader client.Reader, mapper meta.RESTMapper, key types.NamespacedName) (*unstructured.Unstructured, error) {
	kind, err := ServedKind(mapper, "Cluster")
	if err != nil || kind.Empty() {
		return nil, err
	}
	return getObject(ctx, reader, kind, key)
}

// OwnerClusterRef returns the object's owner reference to a Cluster, or nil if it has none. Cluster
// API sets this reference on the objects that a Cluster refers to.
func OwnerClusterRef(o client.Object) *metav1.OwnerReference {
	for _, ref := range o.GetOwnerReferences() {
		if gv, err := schema.ParseGroupVersion(ref.APIVersion); err == nil && gv.Group == clusterv1.GroupVersion.Group && ref.Kind == "Cluster" {
			return &ref
		}
	}
	return nil
}

// GetOwnerCluster reads the Cluster that owns an object. It returns nil if there is no such owner
// or the owner was deleted, even if a new Cluster has the same name.
func GetOwnerCluster(ctx context.Context, reader client.Reader, mapper meta.RESTMapper, o client.Object) (*unstructured.Unstructured, error) {
	ref := OwnerClusterRef(o)
	if ref == nil {
		return nil, nil
	}
	c, err := GetCluster(ctx, reader, mapper, types.NamespacedName{Namespace: o.GetNamespace(), Name: ref.Name})
	if err != nil || c == nil || c.GetUID() != ref.UID {
		return nil, err
	}
	return c, nil
}
