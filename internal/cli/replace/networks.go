package replace

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// networks holds the addresses of a cluster's targets. A single address is a prefix of the full length.
type networks struct {
	nodes []netip.Prefix
	// pods is empty if no Pod is a target.
	pods []netip.Prefix
	// balancers holds the addresses of the cluster's own load balancers, to which Fairlead forwards.
	balancers []netip.Prefix
}

func (n networks) all() []netip.Prefix { return slices.Concat(n.nodes, n.pods, n.balancers) }

func hostPrefixes(addresses ...string) (prefixes []netip.Prefix) {
	for _, text := range addresses {
		if address, err := netip.ParseAddr(text); err == nil {
			prefixes = append(prefixes, netip.PrefixFrom(address, address.BitLen()))
		}
	}
	return prefixes
}

func nodeAddresses(nodes []v1.Node) (prefixes []netip.Prefix) {
	for i := range nodes {
		prefixes = append(prefixes, hostPrefixes(nodetargets.Addresses(&nodes[i], v1.NodeInternalIP)...)...)
	}
	return prefixes
}

func podRanges(nodes []v1.Node) (prefixes []netip.Prefix) {
	for i := range nodes {
		prefixes = append(prefixes, tenancy.ParseRanges(nodes[i].Spec.PodCIDRs)...)
	}
	return prefixes
}

// oldNetworks combines the targets in the hub with the old cluster's Nodes, if those could be read.
func (c *comparison) oldNetworks() (n networks) {
	for _, g := range c.hub.oldGroups() {
		for _, target := range g.Spec.Targets {
			if holdsPods(g) {
				n.pods = append(n.pods, hostPrefixes(target.Addresses...)...)
			} else {
				n.nodes = append(n.nodes, hostPrefixes(target.Addresses...)...)
			}
		}
	}
	if c.old == nil {
		return n
	}

	n.nodes = append(n.nodes, nodeAddresses(c.old.nodes)...)
	if len(n.pods) > 0 {
		n.pods = append(n.pods, podRanges(c.old.nodes)...)
	}
	return n
}

// newNetworks needs the results of c.objects.
func (c *comparison) newNetworks() networks {
	n := networks{nodes: nodeAddresses(c.next.nodes), balancers: c.frontedAddresses}
	if len(c.podBackends) == 0 && c.hub.tenant.Spec.TargetType != v1alpha1.TargetTypePod {
		return n
	}

	n.pods = podRanges(c.next.nodes)
	for service := range c.podBackends {
		// The endpoints of a Service without a selector may be hosts that both clusters use.
		if len(c.next.services[service].Spec.Selector) > 0 {
			for _, e := range c.next.endpoints[service] {
				n.pods = append(n.pods, hostPrefixes(e.address)...)
			}
		}
	}
	return n
}

// addressConflicts describes the addresses that could lead to either cluster. Proxies would send the traffic for one
// cluster's node port or Pod to another Service in the other cluster.
func (c *comparison) addressConflicts() (conflicts []string) {
	old, next := c.oldNetworks(), c.newNetworks()
	if shared := overlaps(next.nodes, old.nodes); len(shared) > 0 {
		conflicts = append(conflicts, fmt.Sprintf("Nodes of both clusters have the addresses %s. Give the new Nodes other addresses. "+
			"If the new cluster was built on the old one's hosts, repeat the command without --from-context once the Tenant's "+
			"condition AgentConnected is false. That takes up to 90 seconds after the old agent has stopped.", listFields(shared)))
	}

	// One cluster's Pod targets also conflict with Pods of the other that are not targets.
	oldPods, nextPods := old.pods, slices.Concat(next.pods, podRanges(c.next.nodes))
	if c.old != nil {
		oldPods = slices.Concat(oldPods, podRanges(c.old.nodes))
	}
	if shared := overlaps(nextPods, oldPods); len(shared) > 0 && len(old.pods)+len(next.pods) > 0 {
		conflicts = append(conflicts, fmt.Sprintf("Pods are targets, and the Pod ranges of both clusters overlap in %s. "+
			"Give the new cluster another Pod range, or first switch both to NodePort targets.", listFields(shared)))
	}
	return conflicts
}

// overlaps returns the sorted members of a that overlap a member of b.
func overlaps(a, b []netip.Prefix) []string {
	found := sets.New[string]()
	for _, prefix := range a {
		if slices.ContainsFunc(b, prefix.Overlaps) {
			found.Insert(prefixText(prefix))
		}
	}
	return sets.List(found)
}

func prefixText(p netip.Prefix) string {
	if p.IsSingleIP() {
		return p.Addr().String()
	}
	return p.String()
}

// uncovered returns the members of prefixes that are in none of cidrs.
func uncovered(prefixes []netip.Prefix, cidrs []string) []netip.Prefix {
	ranges := tenancy.ParseRanges(cidrs)
	return slices.DeleteFunc(slices.Clone(prefixes), func(prefix netip.Prefix) bool {
		return slices.ContainsFunc(ranges, func(r netip.Prefix) bool { return tenancy.Covers(r, prefix) })
	})
}

// overlapping returns the members of cidrs that overlap one of prefixes.
func overlapping(cidrs []string, prefixes []netip.Prefix) []string {
	return slices.DeleteFunc(slices.Clone(cidrs), func(cidr string) bool {
		parsed, err := netip.ParsePrefix(cidr)
		return err != nil || !slices.ContainsFunc(prefixes, parsed.Overlaps)
	})
}

// planRanges chooses the target ranges that the Tenant must gain for the new cluster. Without --target-cidr, those
// are the ones that a join would give it.
func (c *command) planRanges(ctx context.Context) {
	current := c.hub.tenant.Spec.TargetCIDRs
	next := c.comparison.newNetworks()
	needed := uncovered(next.all(), current)

	added := slices.DeleteFunc(slices.Clone(c.Join.TargetCIDRs), func(cidr string) bool { return slices.Contains(current, cidr) })
	cause := "set --target-cidr"
	if len(c.Join.TargetCIDRs) == 0 && len(needed) > 0 {
		targets := v1alpha1.TargetTypeNodePort
		if len(uncovered(next.pods, current)) > 0 {
			targets = v1alpha1.TargetTypePod
		}
		granted, withheld, err := c.Hub.ProposeCIDRs(ctx, c.Tenant, c.To, targets)
		added = overlapping(granted, needed)
		if err != nil {
			cause = err.Error()
		} else if withheld != "" {
			cause = withheld + "; to grant it anyway, set --target-cidr"
		}
	}

	c.result.AddedCIDRs = added
	// A Node's second address family, or the nominal Pod range of a network plugin, need not be routed.
	missing := slices.DeleteFunc(uncovered(needed, added), func(p netip.Prefix) bool {
		return !p.IsSingleIP() || !c.comparison.usesFamilyOf(p.Addr())
	})
	if len(missing) > 0 {
		c.result.Blockers = append(c.result.Blockers,
			fmt.Sprintf("The Tenant's target CIDRs would not contain %s: %s.", listFields(overlaps(missing, missing)), cause))
	}
}

// eligibleNodes returns the targets for the Nodes that would get new connections.
func (in *inventory) eligibleNodes() (targets []v1alpha1.Target) {
	for i := range in.nodes {
		target, excluded := nodetargets.Target(&in.nodes[i])
		if excluded == "" && *target.Ready && target.State == v1alpha1.TargetServing {
			targets = append(targets, target)
		}
	}
	return targets
}

// checkNodes returns a blocker if node ports are needed, but no Node of the new cluster can be a target, or "". It
// needs the results of c.objects.
func (c *comparison) checkNodes() string {
	if !c.usesNodes || len(c.next.eligibleNodes()) > 0 {
		return ""
	}
	return "No Node of the new cluster can be a target. Check that one is ready, and lacks the label " + v1.LabelNodeExcludeBalancers + "."
}

// checkTargetQuota returns a blocker if the Tenant's quota has no room for the targets of both clusters, or "". It
// needs the results of c.objects.
func (c *comparison) checkTargetQuota() string {
	quota := c.hub.tenant.Spec.Quota
	if quota == nil || quota.Targets == nil {
		return ""
	}

	var remaining []*v1alpha1.TargetGroup
	for i := range c.hub.groups {
		g := &c.hub.groups[i]
		if c.hub.isOld(g) || !v1alpha1.NamesNodes(g.Labels) && !holdsPods(g) {
			remaining = append(remaining, g)
		}
	}
	added := sets.New[string]()
	for service := range c.podBackends {
		for _, e := range c.next.endpoints[service] {
			added.Insert(e.address)
		}
	}

	needed := translate.CountTargets(remaining) + len(c.next.nodes) + len(added)
	if needed <= int(*quota.Targets) {
		return ""
	}
	return fmt.Sprintf("Both clusters together have %d targets, but the Tenant's spec.quota.targets is %d; raise it for the move.",
		needed, *quota.Targets)
}

// usesFamilyOf reports whether the Tenant has a target range in the IP family of address.
func (c *comparison) usesFamilyOf(address netip.Addr) bool {
	return slices.ContainsFunc(tenancy.TargetRanges(c.hub.tenant), func(r netip.Prefix) bool { return r.Addr().Is4() == address.Is4() })
}
