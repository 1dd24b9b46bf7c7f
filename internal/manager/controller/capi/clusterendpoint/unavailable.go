package clusterendpoint

import (
	"context"
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/targetstate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ReportUnavailable sets EndpointPublished to Unknown on control plane LoadBalancers while this
// controller cannot run, for example without RBAC permissions. A True condition is kept, because
// the Cluster still has the endpoint.
func (r *Reconciler) ReportUnavailable(ctx context.Context, reason, message string) error {
	list := &clusterv1.LoadBalancerList{}
	if err := r.Client.List(ctx, list); err != nil {
		return fmt.Errorf("listing LoadBalancers: %w", err)
	}
	named, err := r.namedByClusters(ctx)
	if err != nil {
		return err
	}
	for i := range list.Items {
		l := &list.Items[i]
		cond := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished)
		next := l.DeepCopy()
		switch {
		case l.DeletionTimestamp != nil, cond != nil && cond.Status == metav1.ConditionTrue:
			continue
		case l.Spec.Role == clusterv1.RoleControlPlane && targetstate.ClusterName(l) != "", l.Spec.Role == "" && named[client.ObjectKeyFromObject(l)]:
			conditions.Set(&next.Status.Conditions, l.Generation, clusterv1.ConditionEndpointPublished, metav1.ConditionUnknown, reason, message)
		default:
			meta.RemoveStatusCondition(&next.Status.Conditions, clusterv1.ConditionEndpointPublished)
		}
		if _, err := kube.PatchStatusWithLock(ctx, r.Client, l, next); err != nil && !apierrors.IsConflict(err) {
			return fmt.Errorf("LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
		}
	}
	return nil
}

// namedByClusters returns the control plane LoadBalancers that Clusters select by annotation. It returns nil
// if Cluster API is not installed or listing Clusters is forbidden. While the controller cannot run,
// ReportUnavailable needs this to recognize those that have no spec.role yet.
func (r *Reconciler) namedByClusters(ctx context.Context) (map[types.NamespacedName]bool, error) {
	kind, err := r.ServedKind("Cluster")
	if err != nil || kind.Empty() {
		return nil, err
	}
	list := &metav1.PartialObjectMetadataList{}
	list.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
	if err := r.Reader.List(ctx, list); apierrors.IsForbidden(err) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("listing Clusters: %w", err)
	}
	out := map[types.NamespacedName]bool{}
	for i := range list.Items {
		c := &list.Items[i]
		if name := targetstate.ControlPlaneLoadBalancerName(c.Name, c.Annotations, nil); name != "" {
			out[types.NamespacedName{Namespace: c.Namespace, Name: name}] = true
		}
	}
	return out, nil
}
