package previouscluster

import (
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// addresses holds the addresses that lead to this cluster.
type addresses struct {
	// uids holds the UIDs of the Nodes and Pods.
	uids  sets.Set[string]
	inUse sets.Set[netip.Addr]
	// podRanges holds the ranges from which new Pods get their addresses, if the Nodes show them.
	podRanges []netip.Prefix
}

func newAddresses(nodes []v1.Node, pods []v1.Pod) *addresses {
	a := &addresses{uids: sets.New[string](), inUse: sets.New[netip.Addr]()}
	for i := range nodes {
		a.uids.Insert(string(nodes[i].UID))
		a.podRanges = append(a.podRanges, tenancy.ParseRanges(nodes[i].Spec.PodCIDRs)...)
		for _, address := range nodes[i].Status.Addresses {
			a.add(address.Address)
		}
	}
	for i := range pods {
		a.uids.Insert(string(pods[i].UID))
		for _, address := range pods[i].Status.PodIPs {
			a.add(address.IP)
		}
	}
	return a
}

// add ignores hostnames.
func (a *addresses) add(text string) {
	if address, err := netip.ParseAddr(text); err == nil {
		a.inUse.Insert(address.Unmap())
	}
}

// isReused reports whether an address of t leads to this cluster, although t is none of its Nodes or Pods. An
// address in a tunnel always does, because the Tenant has only one tunnel.
func (a *addresses) isReused(t v1alpha1.Target) bool {
	v4, v6 := t.IPs()
	return !a.uids.Has(t.UID) && (t.TunneledAddress != "" || a.contains(v4) || a.contains(v6))
}

func (a *addresses) contains(address netip.Addr) bool {
	return a.inUse.Has(address) || slices.ContainsFunc(a.podRanges, func(pods netip.Prefix) bool { return pods.Contains(address) })
}
