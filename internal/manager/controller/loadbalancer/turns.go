package loadbalancer

import (
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/ipam"
)

// specVersion returns a key that changes whenever the spec of l changes or l is recreated.
func contentOf(l *clusterv1.LoadBalancer) string { return fmt.Sprint(l.UID, "/", l.Generation) }

// forget drops the in-memory state of a deleted LoadBalancer.
func (r *Reconciler) forget(ref ipam.Ref) {
	r.Metrics.forget(ref)
	r.turns.Forget(ref.Namespace, ref)
}
