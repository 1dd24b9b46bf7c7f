package clusterendpoint

import (
	"context"

	"fairlead.dev/fairlead/internal/capi/contract"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
)

// ClusterInfo is the state of a Cluster that the targetsync controller needs.
type Cluster struct {
	Found bool
	// PauseReason explains why the Cluster's objects must not be changed now, or is empty. Deleting a
	// Cluster does not pause it.
	Still string
	// Deleting is true if the Cluster or its control plane object is being deleted.
	Leaving bool
	// ControlPlaneErr is the error from reading the control plane object, if any. An unreadable
	// object is treated as not being deleted.
	Unread error
	// LoadBalancerName is the control plane LoadBalancer that the annotations select, if any.
	Named string
}

// GetClusterInfo reads a Cluster and its control plane object directly from the API server.
func (r *Reconciler) Look(ctx context.Context, key types.NamespacedName) (Cluster, error) {
	c, err := r.cluster(ctx, key)
	if err != nil || c == nil {
		return Cluster{}, err
	}
	control, err := contract.Resolve(ctx, r.Reader, r.Kinds, c, "controlPlaneRef")
	out := Cluster{Found: true, Still: standsStill(c), Leaving: c.GetDeletionTimestamp() != nil, Unread: err}
	if o := control.Object; o != nil {
		out.Leaving = out.Leaving || o.GetDeletionTimestamp() != nil
	}
	out.Named = lifecycle.NamedBy(c.GetName(), c.GetAnnotations(), control.Annotations())
	return out, nil
}

// targetPauseReason returns why targets of the Cluster must not change now, or "". clusterctl move
// pauses a Cluster and annotates it before deleting it from the source cluster.
func standsStill(c *unstructured.Unstructured) string {
	switch {
	case contract.IsMoving(c):
		return "the Cluster is being moved to another management cluster"
	case contract.IsPaused(c):
		return "the Cluster is paused"
	}
	return ""
}
