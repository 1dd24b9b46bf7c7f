package managed

import (
	"context"
	"fmt"
	"maps"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"
)

// NameConflictError reports that Publish cannot create a ClusterEndpoint because an unrelated one
// has the same name. Retrying does not help.
type NameConflictError struct{ Namespace, Name string }

func (t *NameConflictError) Error() string {
	return fmt.Sprintf("cannot publish the control plane endpoint because an unrelated ClusterEndpoint %s/%s already exists; delete that ClusterEndpoint to free the name", t.Namespace, t.Name)
}

// EndpointName returns the name of the ClusterEndpoint for an owner with the given kind and name.
func EndpointName(kind, name string) string { return name + "-" + strings.ToLower(kind) }

// Publish creates or updates a ClusterEndpoint that holds the control plane endpoint of the named
// Cluster. It skips no-op writes. The ClusterEndpoint is garbage collected with owner, and its
// Surfaced condition reports whether the endpoint was copied to the Cluster.
//
// The scheme of c must include ClusterEndpoint and the owner's kind. Publish returns a
// *NameConflictError if the ClusterEndpoint does not belong to owner.
func Publish(ctx context.Context, c client.Client, owner client.Object, cluster string, e clusterv1.Endpoint) error {
	gvk, err := apiutil.GVKForObject(owner, c.Scheme())
	if err != nil {
		return fmt.Errorf("determining the kind of the ClusterEndpoint's owner: %w", err)
	}
	ref := metav1.NewControllerRef(owner, gvk)
	ref.BlockOwnerDeletion = nil // BlockOwnerDeletion would require permission to update the owner's finalizers.
	desired := &clusterv1.ClusterEndpoint{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: owner.GetNamespace(), Name: EndpointName(gvk.Kind, owner.GetName()),
			Labels:          map[string]string{clusterv1.ClusterNameLabel: cluster},
			OwnerReferences: []metav1.OwnerReference{*ref},
		},
		Spec: clusterv1.ClusterEndpointSpec{Cluster: cluster, Host: e.Host, Port: e.Port, Type: clusterv1.ClusterEndpointExternalControlPlane},
	}
	existing := &clusterv1.ClusterEndpoint{}
	err = c.Get(ctx, client.ObjectKeyFromObject(desired), existing)
	if apierrors.IsNotFound(err) {
		if err := c.Create(ctx, desired); err != nil {
			return fmt.Errorf("creating ClusterEndpoint %s/%s: %w", desired.Namespace, desired.Name, err)
		}
		return nil
	}
	if err != nil {
		return fmt.Errorf("reading ClusterEndpoint %s/%s: %w", desired.Namespace, desired.Name, err)
	}
	if !isControlledBy(existing, gvk.GroupKind(), owner.GetName()) {
		return &NameConflictError{existing.Namespace, existing.Name}
	}
	next := existing.DeepCopy()
	next.OwnerReferences = desired.OwnerReferences // The owner's UID changes after a restore from backup.
	next.Labels = maps.Clone(existing.Labels)
	if next.Labels == nil {
		next.Labels = map[string]string{}
	}
	next.Labels[clusterv1.ClusterNameLabel] = cluster
	desired.Spec.Primary = existing.Spec.Primary // Preserve the fields that users may set.
	desired.Spec.Type = existing.Spec.Type
	next.Spec = desired.Spec
	if equality.Semantic.DeepEqual(existing, next) {
		return nil
	}
	if err := c.Patch(ctx, next, client.MergeFromWithOptions(existing, client.MergeFromWithOptimisticLock{})); err != nil {
		return fmt.Errorf("writing ClusterEndpoint %s/%s: %w", existing.Namespace, existing.Name, err)
	}
	return nil
}

// isControlledBy reports whether the controller owner of e has the given kind and name.
func isControlledBy(e *clusterv1.ClusterEndpoint, kind schema.GroupKind, name string) bool {
	ref := metav1.GetControllerOf(e)
	if ref == nil || ref.Kind != kind.Kind || ref.Name != name {
		return false
	}
	gv, err := schema.ParseGroupVersion(ref.APIVersion)
	return err == nil && gv.Group == kind.Group
}
