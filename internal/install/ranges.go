package install

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// proposeOwnCIDRs is like proposeCIDRs, but replaces a node subnet that another cluster also uses with
// the nodes' addresses. The subnet would take that cluster's nodes from it, or expose them.
func (h *Hub) proposeOwnCIDRs(ctx context.Context, cluster *Cluster, o JoinOptions) ([]string, error) {
	cidrs, err := cluster.proposeCIDRs(ctx, o.TargetType)
	if err != nil || o.NodesGetReplaced {
		return cidrs, err
	}
	foreign, err := h.rangesOfOthers(ctx, cluster)
	if err != nil {
		return nil, err
	}
	own, err := cluster.nodeRanges(ctx)
	if err != nil {
		return nil, err
	}

	var narrowed []string
	for _, text := range cidrs {
		subnet := netip.MustParsePrefix(text)
		inSubnet := func(p netip.Prefix) bool { return p.Bits() >= subnet.Bits() && subnet.Contains(p.Addr()) }
		isNodeSubnet := slices.ContainsFunc(own, func(p netip.Prefix) bool { return nodeSubnet(p.Addr()) == text })
		if !isNodeSubnet || !slices.ContainsFunc(foreign, inSubnet) {
			narrowed = append(narrowed, text)
			continue
		}

		h.progress("Another cluster also uses %s, so only the current nodes are allowed; add later ones to spec.targetCIDRs", text)
		for _, node := range own {
			if inSubnet(node) {
				narrowed = append(narrowed, node.String())
			}
		}
	}

	if len(narrowed) > maxTargetCIDRs {
		return nil, fmt.Errorf("the cluster shares a subnet with another cluster and needs more than %d ranges; set --target-cidr", maxTargetCIDRs)
	}
	slices.Sort(narrowed)
	return slices.Compact(narrowed), nil
}

// maxTargetCIDRs is the maximum length of a Tenant's spec.targetCIDRs.
const maxTargetCIDRs = 64

// nodeSubnet returns the subnet that a node with the given address is assumed to be in.
func nodeSubnet(address netip.Addr) string { return networkAround(address, 24, 64) }

// rangesOfOthers returns the ranges of all Tenants. It adds the hub's nodes if the user can list them,
// unless the hub is the cluster that joins.
func (h *Hub) rangesOfOthers(ctx context.Context, joining *Cluster) (ranges []netip.Prefix, err error) {
	if joining.UID != h.UID {
		ranges, err = h.nodeRanges(ctx)
		if err != nil && !apierrors.IsForbidden(err) {
			return nil, err
		}
	}

	tenants := &v1alpha1.TenantList{}
	if err := h.List(ctx, tenants); err != nil {
		return nil, fmt.Errorf("listing Tenants: %w", err)
	}
	for i := range tenants.Items {
		for _, text := range tenants.Items[i].Spec.TargetCIDRs {
			if p, err := netip.ParsePrefix(text); err == nil {
				ranges = append(ranges, p)
			}
		}
	}
	return ranges, nil
}

// nodeRanges returns one range for each address of the cluster's nodes.
func (c *Cluster) nodeRanges(ctx context.Context) (ranges []netip.Prefix, err error) {
	nodes := &corev1.NodeList{}
	if err := c.List(ctx, nodes); err != nil {
		return nil, fmt.Errorf("listing the Nodes of %s: %w", c.Config.Host, err)
	}
	for i := range nodes.Items {
		for _, address := range nodeAddresses(&nodes.Items[i]) {
			ranges = append(ranges, netip.PrefixFrom(address, address.BitLen()))
		}
	}
	return ranges, nil
}
