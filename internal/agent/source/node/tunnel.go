package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// withdrawalDelay lets proxies apply the last switch to the tunnel before they lose the Nodes.
const withdrawalDelay = 10 * time.Second

// hiddenByTunnel reports whether to remove all Nodes from the hub's TargetGroups, and when to check again. A cluster
// behind a tunnel uses only Pod targets. During the switch to a tunnel, the Nodes stay until no LoadBalancer or Route
// has selected them for withdrawalDelay. They return as soon as the tunnel is turned off.
func (r *nodes) hiddenByTunnel(ctx context.Context, groups []*v1alpha1.TargetGroup) (bool, time.Duration, error) {
	tenant := r.Defaults.Tenant()
	if !r.Tunneled() || (tenant != nil && !tenant.Spec.Tunnel) {
		r.unused.Stop(nodesKey)
		return false, 0, nil
	}
	if !slices.ContainsFunc(groups, func(g *v1alpha1.TargetGroup) bool { return len(g.Spec.Targets) > 0 }) {
		return true, 0, nil
	}

	// An agent that serves only Services has no cache of Routes.
	balancers, routes := &clusterv1.LoadBalancerList{}, &v1alpha1.RouteList{}
	for _, list := range []client.ObjectList{balancers, routes} {
		if err := r.HubLive.List(ctx, list, client.InNamespace(r.Namespace)); err != nil {
			return false, 0, fmt.Errorf("listing the users of node ports: %w", err)
		}
	}
	if slices.ContainsFunc(balancers.Items, func(l clusterv1.LoadBalancer) bool { return syncer.SelectsNodes(&l) }) ||
		slices.ContainsFunc(routes.Items, func(route v1alpha1.Route) bool { return syncer.SelectsNodes(&route) }) {
		r.unused.Stop(nodesKey)
		return false, withdrawalDelay, nil
	}
	wait := max(withdrawalDelay-r.unused.Start(nodesKey), 0)
	return wait == 0, wait, nil
}
