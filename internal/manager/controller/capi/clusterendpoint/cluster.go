package clusterendpoint

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ServedKind returns the GroupVersionKind under which the API server serves a Cluster API kind, or
// the zero value if the CRD is not installed.
func (r *Reconciler) ServedKind(kind string) (schema.GroupVersionKind, error) {
	return contract.ServedKind(r.Mapper, kind)
}

// getCluster reads a Cluster directly from the API server. It returns nil if the Cluster does not
// exist.
func (r *Reconciler) getCluster(ctx context.Context, key types.NamespacedName) (*unstructured.Unstructured, error) {
	return contract.GetCluster(ctx, r.Reader, r.Mapper, key)
}

// endpointPauseReason returns why the Cluster's endpoint must not be written now, or "".
func endpointPauseReason(c *unstructured.Unstructured) string {
	switch {
	case contract.IsDeletingOrMoving(c):
		return "the Cluster is being deleted"
	case contract.IsPaused(c):
		return "the Cluster is paused"
	}
	return ""
}

// patchEndpoint sets spec.controlPlaneEndpoint of a Cluster or InfraCluster, with optimistic
// locking.
func (r *Reconciler) patchEndpoint(ctx context.Context, c *unstructured.Unstructured, h rules.HostPort) error {
	old := c.DeepCopy()
	if err := contract.SetEndpoint(c, h); err != nil {
		return fmt.Errorf("setting spec.controlPlaneEndpoint of %s %s/%s: %w", c.GetKind(), c.GetNamespace(), c.GetName(), err)
	}
	if err := r.Client.Patch(ctx, c, client.MergeFromWithOptions(old, client.MergeFromWithOptimisticLock{}), client.FieldOwner(kube.FieldManager)); err != nil {
		return fmt.Errorf("writing the endpoint %s to %s %s/%s: %w", h, c.GetKind(), c.GetNamespace(), c.GetName(), err)
	}
	r.Logger.Info("set control plane endpoint", "kind", c.GetKind(), "name", c.GetNamespace()+"/"+c.GetName(), "endpoint", h.String())
	return nil
}

// inUse reports whether a kubeconfig or a Machine may already depend on the Cluster's endpoint. If so, a
// ClusterEndpoint with another host or port must not replace that endpoint without the user's approval.
func (r *Reconciler) inUse(ctx context.Context, c *unstructured.Unstructured) (bool, error) {
	if yes, err := r.hasKubeconfig(ctx, c); err != nil || yes {
		return yes, err
	}
	kind, err := r.ServedKind("Machine")
	if err != nil || kind.Empty() {
		return false, err
	}
	list := &metav1.PartialObjectMetadataList{}
	list.SetGroupVersionKind(kind)
	if err := r.Reader.List(ctx, list, client.InNamespace(c.GetNamespace()), client.MatchingLabels{clusterv1.ClusterNameLabel: c.GetName()}, client.Limit(1)); err != nil {
		return false, fmt.Errorf("listing Machines of Cluster %s/%s: %w", c.GetNamespace(), c.GetName(), err)
	}
	return len(list.Items) > 0, nil
}

// hasKubeconfig reports whether the Cluster's kubeconfig Secret exists. To be safe, it returns true if
// reading the Secret is forbidden. A kubeconfig contains the Cluster's endpoint, so its existence means that
// clients may already use that endpoint.
func (r *Reconciler) hasKubeconfig(ctx context.Context, c *unstructured.Unstructured) (bool, error) {
	secret := &metav1.PartialObjectMetadata{}
	secret.SetGroupVersionKind(schema.GroupVersionKind{Version: "v1", Kind: "Secret"})
	err := r.Reader.Get(ctx, types.NamespacedName{Namespace: c.GetNamespace(), Name: c.GetName() + "-kubeconfig"}, secret)
	switch {
	case err == nil, apierrors.IsForbidden(err):
		return true, nil
	case apierrors.IsNotFound(err):
		return false, nil
	}
	return false, fmt.Errorf("reading the kubeconfig Secret of Cluster %s/%s: %w", c.GetNamespace(), c.GetName(), err)
}
