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

// Served is a kind of Cluster API in the version that the hub serves; empty: it doesn't.
func Served(kinds meta.RESTMapper, kind string) (schema.GroupVersionKind, error) {
	group := schema.GroupVersion{Group: clusterv1.GroupVersion.Group}
	for _, group.Version = range []string{"v1beta2", "v1beta1"} {
		k := group.WithKind(kind)
		switch served, err := Has(kinds, k); {
		case err != nil:
			return schema.GroupVersionKind{}, err
		case served:
			return k, nil
		}
	}
	return schema.GroupVersionKind{}, nil
}

// Has says whether the hub serves a kind in that version.
func Has(kinds meta.RESTMapper, k schema.GroupVersionKind) (bool, error) {
	_, err := kinds.RESTMapping(k.GroupKind(), k.Version)
	if err != nil && !meta.IsNoMatchError(err) {
		return false, fmt.Errorf("looking for kind %s: %w", k.Kind, err)
	}
	return err == nil, nil
}

// Get reads a Cluster from the API server itself; nil: there is none.
func Get(ctx context.Context, reader client.Reader, kinds meta.RESTMapper, key types.NamespacedName) (*unstructured.Unstructured, error) {
	kind, err := Served(kinds, "Cluster")
	if err != nil || kind.Empty() {
		return nil, err
	}
	return getObject(ctx, reader, kind, key)
}

// OwnerOf names the Cluster that owns an object, as Cluster API notes on what a Cluster refers to; nil: none does.
func OwnerOf(o client.Object) *metav1.OwnerReference {
	for _, ref := range o.GetOwnerReferences() {
		if gv, err := schema.ParseGroupVersion(ref.APIVersion); err == nil && gv.Group == clusterv1.GroupVersion.Group && ref.Kind == "Cluster" {
			return &ref
		}
	}
	return nil
}

// Of reads the Cluster that owns an object. nil: none does, or one that was deleted since, whatever has its name now.
func Of(ctx context.Context, reader client.Reader, kinds meta.RESTMapper, o client.Object) (*unstructured.Unstructured, error) {
	ref := OwnerOf(o)
	if ref == nil {
		return nil, nil
	}
	c, err := Get(ctx, reader, kinds, types.NamespacedName{Namespace: o.GetNamespace(), Name: ref.Name})
	if err != nil || c == nil || c.GetUID() != ref.UID {
		return nil, err
	}
	return c, nil
}
