package addresspool

import (
	"context"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// problems holds the inputs for a pool's Degraded condition.
type problems struct {
	// conflicts lists the addresses that different proxies serve for different LoadBalancers.
	conflicts []allocator.ClaimConflict
	// frozen lists the proxies that may serve addresses of which the restored hub has no record.
	frozen []*proxystate.Proxy
	// blocked lists the unreachable proxies that prevent an address from being released.
	blocked []string
	// orphaned lists the addresses whose LoadBalancers are missing.
	orphaned []allocator.Address
	// claims is the most severe problem of the pool's IPAddressClaims.
	claims diagnostic.Problem
	// external is a problem of one of the pool's external load balancers.
	external diagnostic.Problem
}

// findProblems collects the inputs for a pool's Degraded condition, except claims, which the caller sets.
func (r *Reconciler) findProblems(ctx context.Context, p *v1alpha1.AddressPool) (problems, error) {
	blocked, err := r.blockingProxies(ctx, p)
	if err != nil {
		return problems{}, err
	}
	t := problems{conflicts: r.Allocator.Conflicts(p.Name), frozen: r.Allocator.FrozenBy(p.Name), orphaned: r.Allocator.OrphanedInPool(p.Name)}
	for _, w := range blocked {
		t.blocked = append(t.blocked, w.Proxy)
	}
	if p.Spec.ExternalLoadBalancer != nil {
		t.external = r.External.ProblemOf(p.Name)
	}
	return t, nil
}

// degraded returns the Degraded condition for the most severe problem.
func degraded(p *v1alpha1.AddressPool, t problems) metav1.Condition {
	c := metav1.Condition{Type: clusterv1.ConditionDegraded, Status: metav1.ConditionTrue, ObservedGeneration: p.Generation}
	switch {
	case len(t.conflicts) > 0:
		c.Reason, c.Message = v1alpha1.ReasonAddressClaimConflict, conflictsMessage(t.conflicts)
	case len(t.frozen) > 0:
		c.Reason, c.Message = t.frozen[0].HubChanged, proxystate.FrozenMessage(t.frozen)
	case leaseProblem(p.Status.Leases) != "":
		c.Reason, c.Message = v1alpha1.ReasonDHCPFailed, leaseProblem(p.Status.Leases)
	case t.claims.Reason != "":
		c.Reason, c.Message = t.claims.Reason, t.claims.Message
	case len(t.blocked) > 0:
		c.Reason = clusterv1.ReasonReleaseBlocked
		c.Message = proxystate.ReleaseBlockedMessage(t.blocked...)
	case p.Spec.Restoring:
		c.Reason = v1alpha1.ReasonRestoring
		c.Message = "During a migration or hub restore, the pool allocates only explicitly requested addresses and releases none. Set spec.restoring to false once all proxies and agents have reconnected."
	case len(t.orphaned) > 0:
		c.Reason, c.Message = v1alpha1.ReasonHolderMissing, orphanedMessage(t.orphaned)
	case t.external.Reason != "":
		c.Reason, c.Message = t.external.Reason, t.external.Message
	default:
		c.Status, c.Reason = metav1.ConditionFalse, clusterv1.ReasonAsExpected
	}
	return c
}

func conflictsMessage(conflicts []allocator.ClaimConflict) string {
	var names []string
	for _, d := range conflicts {
		names = append(names, fmt.Sprintf("%s (proxies %s)", d.Address, diagnostic.List(d.Proxies, 3)))
	}
	return fmt.Sprintf("Proxies serve the same address for different LoadBalancers: %s. Compare addressClaims in their ProxyReports, and set spec.fenced on the outdated Proxy.", diagnostic.List(names, 3))
}

func orphanedMessage(orphaned []allocator.Address) string {
	var names []string
	for _, a := range orphaned {
		names = append(names, fmt.Sprintf("%s for %s", a.Object.Name, diagnostic.List(allocator.MissingHolders(a.Object).Holders, 3)))
	}
	slices.Sort(names)
	return fmt.Sprintf("Addresses are retained for missing LoadBalancers: %s. Recreate the LoadBalancers to keep their Addresses. To release an Address sooner, set an earlier time in its annotation %s.", diagnostic.List(names, 3), v1alpha1.AnnotationRetainUntil)
}
