package install

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/servicenetwork"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/tenancy"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// maxProposedCIDRs bounds the memory for an endless list of Nodes. A Tenant accepts fewer.
	maxProposedCIDRs = 1000
	// maxListedWithheld bounds a message about withheld ranges.
	maxListedWithheld = 5
)

// proposal holds the target ranges that a cluster's Nodes ask for.
type proposal struct {
	granted sets.Set[string]
	// withheld maps the other ranges to a sentence that says why.
	withheld map[netip.Prefix]string
}

func (p *proposal) describeWithheld() string {
	if len(p.withheld) == 0 {
		return ""
	}
	return diagnostic.List(slices.Sorted(maps.Values(p.withheld)), maxListedWithheld)
}

// rangeRules decides which ranges a joining cluster gets. Its Nodes can report any address, so the
// rules take their input only from the hub.
type rangeRules struct {
	tenant  *v1alpha1.Tenant
	tenants []*v1alpha1.Tenant
	hub     tenancy.HubNetworks
	// automatic is nil for a manual join, whose user sees the result.
	automatic *AutomaticJoin
}

// readRangeRules reads the other Tenants and the hub's own networks, against which a joining cluster's target ranges
// are checked for conflicts.
func (h *Hub) readRangeRules(ctx context.Context, o JoinOptions) (*rangeRules, error) {
	tenants := &v1alpha1.TenantList{}
	if err := h.List(ctx, tenants); err != nil {
		return nil, fmt.Errorf("listing Tenants: %w", err)
	}
	networks, err := ReadHubNetworks(ctx, h.Client)
	if err != nil {
		return nil, fmt.Errorf("%w; without the hub's networks, set --target-cidr", err)
	}

	rules := &rangeRules{tenants: slices.Collect(tenancy.Items(tenants.Items)), hub: networks, automatic: o.Automatic}
	rules.tenant = &v1alpha1.Tenant{Spec: v1alpha1.TenantSpec{AllowHubNodes: o.allowHubNodes}}
	for _, t := range rules.tenants {
		if t.Name == o.Name {
			rules.tenant = t
		}
	}
	return rules, nil
}

// ReadHubNetworks returns the hub's Service and Pod networks.
// Join uses them to withhold target ranges that lead into the hub. The Pod networks are estimated from the Nodes'
// Pod CIDRs.
func ReadHubNetworks(ctx context.Context, hub client.Client) (tenancy.HubNetworks, error) {
	services, err := servicenetwork.Read(ctx, hub, hub)
	if err != nil {
		return tenancy.HubNetworks{}, fmt.Errorf("reading the hub's Service network: %w", err)
	}
	nodes := &corev1.NodeList{}
	if err := hub.List(ctx, nodes); err != nil {
		return tenancy.HubNetworks{}, fmt.Errorf("listing the hub's Nodes: %w", err)
	}

	var addresses []netip.Addr
	for i := range nodes.Items {
		addresses = append(addresses, nodeAddresses(&nodes.Items[i])...)
	}
	// The margin covers future Nodes. It is wrong if it has Nodes, which are not in the Pod network.
	pods := sets.New[netip.Prefix]()
	for i := range nodes.Items {
		for _, network := range tenancy.ParseRanges(nodes.Items[i].Spec.PodCIDRs) {
			if wider := podNetworkAround(network); pods.Has(wider) || !slices.ContainsFunc(addresses, wider.Contains) {
				network = wider
			}
			pods.Insert(network)
		}
	}
	return tenancy.HubNetworks{Services: services, Pods: slices.SortedFunc(maps.Keys(pods), netip.Prefix.Compare)}, nil
}

// add decides whether a joining cluster gets the network around a Node's address as a target range, and records the
// result in p. It withholds a network that conflicts with the hub or another Tenant, is implausible for a cluster,
// or is outside --auto-join-networks in an automatic join.
func (r *rangeRules) add(p *proposal, address netip.Addr, network netip.Prefix) {
	network, isPermitted := r.narrow(address, network)
	conflict := tenancy.RangeConflict(r.tenant, network, r.tenants, r.hub)

	switch {
	case conflict != "":
		p.withheld[network] = fmt.Sprintf("%s %s", network, conflict)
	case !isHostAddress(network.Addr()) || isWiderThanPodNetwork(network):
		p.withheld[network] = fmt.Sprintf("%s is not the network of a cluster", network)
	case !isPermitted:
		p.withheld[network] = fmt.Sprintf("%s is outside the manager's --auto-join-networks", network)
	default:
		p.granted.Insert(network.String())
	}
}

// narrow shrinks network around address until it fits into --auto-join-networks. If address is outside those, it
// returns network and false. A manual join has no such limit.
func (r *rangeRules) narrow(address netip.Addr, network netip.Prefix) (netip.Prefix, bool) {
	if r.automatic == nil {
		return network, true
	}

	for bits := network.Bits(); bits <= address.BitLen(); bits++ {
		part := netip.PrefixFrom(address, bits).Masked()
		if slices.ContainsFunc(r.automatic.Networks, func(permitted netip.Prefix) bool { return tenancy.Covers(permitted, part) }) {
			return part, true
		}
	}
	return network, false
}

// isWiderThanPodNetwork is true only if a Node reports such a Pod CIDR, which could enclose a protected network.
func isWiderThanPodNetwork(network netip.Prefix) bool {
	return network.Bits() < networkAround(network.Addr(), 16, 56).Bits()
}

// isHostAddress is false for addresses such as those of NAT64, whose subnet leads to all IPv4 hosts.
func isHostAddress(a netip.Addr) bool {
	if a.Is4() {
		return a.IsGlobalUnicast()
	}
	return a.IsPrivate() || netip.MustParsePrefix("2000::/3").Contains(a)
}

// proposeCIDRs returns the /24 and /64 subnets of the nodes. For Pod targets, it adds the /16 and
// /56 networks around the nodes' Pod CIDRs. The margins leave room for more nodes.
func (c *Cluster) proposeCIDRs(ctx context.Context, targets v1alpha1.TargetType, rules *rangeRules) (*proposal, error) {
	p := &proposal{granted: sets.New[string](), withheld: map[netip.Prefix]string{}}
	err := eachItem(ctx, c, &corev1.NodeList{}, func(node *corev1.Node) error {
		addresses := nodeAddresses(node)
		if len(p.granted)+len(p.withheld)+len(addresses)+len(node.Spec.PodCIDRs) > maxProposedCIDRs {
			return errors.New("they are in too many subnets; set --target-cidr")
		}
		for _, address := range addresses {
			rules.add(p, address, networkAround(address, 24, 64))
		}

		if targets != v1alpha1.TargetTypePod {
			return nil
		}
		if len(node.Spec.PodCIDRs) == 0 {
			return fmt.Errorf("the Node %q has no spec.podCIDRs; set --target-cidr to the cluster's Pod network", node.Name)
		}
		for _, pods := range tenancy.ParseRanges(node.Spec.PodCIDRs) {
			rules.add(p, pods.Addr(), podNetworkAround(pods))
		}
		return nil
	})

	switch {
	case err != nil:
		return nil, fmt.Errorf("listing the cluster's Nodes: %w", err)
	case len(p.granted) > 0:
		return p, nil
	case len(p.withheld) > 0:
		return nil, fmt.Errorf("the cluster's Nodes have no address that it may use: %s; "+
			"use a tunnel, or run kubectl fairlead join with --target-cidr", p.describeWithheld())
	}
	return nil, errors.New("the cluster has no Node with an IP address; wait for one, or set --target-cidr")
}

// nodeAddresses returns a Node's internal addresses, or its external ones if it has none.
func nodeAddresses(node *corev1.Node) []netip.Addr {
	byType := map[corev1.NodeAddressType][]netip.Addr{}
	for _, a := range node.Status.Addresses {
		if address, err := netip.ParseAddr(a.Address); err == nil {
			byType[a.Type] = append(byType[a.Type], address.Unmap())
		}
	}

	if internal := byType[corev1.NodeInternalIP]; len(internal) > 0 {
		return internal
	}
	return byType[corev1.NodeExternalIP]
}

// podNetworkAround estimates a cluster's Pod network from the Pod CIDR of one Node.
func podNetworkAround(pods netip.Prefix) netip.Prefix {
	return networkAround(pods.Addr(), min(16, pods.Bits()), min(56, pods.Bits()))
}

// networkAround returns the network that contains address and has the prefix length for its IP family.
func networkAround(address netip.Addr, ipv4Bits, ipv6Bits int) netip.Prefix {
	bits := ipv6Bits
	if address.Is4() {
		bits = ipv4Bits
	}
	return netip.PrefixFrom(address, bits).Masked()
}
