package clusterendpoint

import (
	"context"

	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
)

// ClusterInfo is the state of a Cluster that the targetsync controller needs.
type ClusterInfo struct {
	Found bool
	// PauseReason explains why the Cluster's objects must not be changed now, or is empty. Deleting a
	// Cluster does not pause it.
	PauseReason string
	// Deleting is true if the Cluster or its control plane object is being deleted.
	Deleting bool
	// ControlPlaneErr is the error from reading the control plane object, if any. An unreadable
	// object is treated as not being deleted.
	ControlPlaneErr error
	// LoadBalancerName names the LoadBalancer for the Cluster's API servers. It comes from
	// annotations on the Cluster or its control plane object, and may be empty.
	LoadBalancerName string
}

// GetClusterInfo reads a Cluster and its control plane object directly from the API server.
func (r *Reconciler) GetClusterInfo(ctx context.Context, key types.NamespacedName) (ClusterInfo, error) {
	c, err := r.getCluster(ctx, key)
	if err != nil || c == nil {
		return ClusterInfo{}, err
	}
	control, err := contract.Resolve(ctx, r.Reader, r.Mapper, c, "controlPlaneRef")
	out := ClusterInfo{Found: true, PauseReason: targetPauseReason(c), Deleting: c.GetDeletionTimestamp() != nil, ControlPlaneErr: err}
	if o := control.Object; o != nil {
		out.Deleting = out.Deleting || o.GetDeletionTimestamp() != nil
	}
	out.LoadBalancerName = targetstate.ControlPlaneLoadBalancerName(c.GetName(), c.GetAnnotations(), control.Annotations())
	return out, nil
}

// targetPauseReason returns why the Cluster's load balancer targets must not change now: the
// Cluster is paused, or clusterctl is moving it. Otherwise it returns "".
func targetPauseReason(c *unstructured.Unstructured) string {
	switch {
	case contract.IsMoving(c):
		return "the Cluster is being moved to another management cluster"
	case contract.IsPaused(c):
		return "the Cluster is paused"
	}
	return ""
}
