package allocator

import (
	"maps"
	"net/netip"
	"slices"
	"sync"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
)

// NodeTracker keeps an Allocator from allocating the addresses of Nodes and Machines that are targets, in
// case an AddressPool includes them. It handles informer events directly, so that a new manager knows all
// those addresses before it allocates. It is safe for concurrent use.
type NodeTracker struct {
	allocator *Allocator

	mu         sync.Mutex
	namespaces map[string]*namespaceNodes
}

// namespaceNodes holds the Tenants that claim a namespace, and its TargetGroups of Nodes and Machines, by name.
type namespaceNodes struct {
	tenants map[string]*v1alpha1.Tenant
	groups  map[string]*v1alpha1.TargetGroup
}

// NewNodeTracker returns a NodeTracker without Nodes.
func NewNodeTracker(a *Allocator) *NodeTracker {
	return &NodeTracker{allocator: a, namespaces: map[string]*namespaceNodes{}}
}

// ObserveTenant handles an add or update event for a Tenant.
func (t *NodeTracker) ObserveTenant(tenant *v1alpha1.Tenant) {
	t.update(tenant.NamespaceName(), func(n *namespaceNodes) bool {
		old := n.tenants[tenant.Name]
		n.tenants[tenant.Name] = tenant
		return old == nil || old.InEffect() != tenant.InEffect() || addressQuota(old) != addressQuota(tenant) ||
			!slices.Equal(old.Spec.TargetCIDRs, tenant.Spec.TargetCIDRs) || tenancy.ExclusionsChanged(old, tenant)
	})
}

// ForgetTenant handles a delete event for a Tenant.
func (t *NodeTracker) ForgetTenant(tenant *v1alpha1.Tenant) {
	t.update(tenant.NamespaceName(), func(n *namespaceNodes) bool {
		delete(n.tenants, tenant.Name)
		return true
	})
}

// ObserveGroup handles an add or update event for a TargetGroup.
func (t *NodeTracker) ObserveGroup(g *v1alpha1.TargetGroup) {
	isGenerated := targetstate.KindOf(g.Labels[v1alpha1.LabelGeneratedFrom]) != ""
	if !isGenerated && !v1alpha1.NamesNodes(g.Labels) {
		t.ForgetGroup(g) // It may have had the label before.
		return
	}
	t.update(g.Namespace, func(n *namespaceNodes) bool {
		old := n.groups[g.Name]
		n.groups[g.Name] = g
		return old == nil || old.UID != g.UID || old.Generation != g.Generation
	})
}

// ForgetGroup handles a delete event for a TargetGroup.
func (t *NodeTracker) ForgetGroup(g *v1alpha1.TargetGroup) {
	t.update(g.Namespace, func(n *namespaceNodes) bool {
		_, known := n.groups[g.Name]
		delete(n.groups, g.Name)
		return known
	})
}

// update applies edit to the objects of a namespace. If edit reports that their addresses may have changed,
// update passes the namespace's addresses to the allocator. The allocator then skips these addresses of Nodes
// and Machines, in case an AddressPool includes them.
func (t *NodeTracker) update(namespace string, edit func(*namespaceNodes) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	n := t.namespaces[namespace]
	if n == nil {
		n = &namespaceNodes{tenants: map[string]*v1alpha1.Tenant{}, groups: map[string]*v1alpha1.TargetGroup{}}
		t.namespaces[namespace] = n
	}
	changed := edit(n)
	if len(n.tenants)+len(n.groups) == 0 {
		delete(t.namespaces, namespace)
	}
	if !changed {
		return
	}

	t.allocator.SetOccupied("the Nodes or Machines of namespace "+namespace, n.hosts(namespace))
}

// hosts returns the addresses of the namespace's Nodes and Machines, which the allocator must not give to
// LoadBalancers even if an AddressPool includes them. The namespace's users could list false addresses to
// exhaust a pool, so addresses that cannot be trusted are returned as Claimed. Each pool skips only a limited
// number of those.
func (n *namespaceNodes) hosts(namespace string) ipam.Hosts {
	if tenant := tenancy.TenantOf(namespace, maps.Values(n.tenants)); tenant != nil {
		trusted, claimed := translate.NodeAddresses(tenant, maps.Values(n.groups))
		return ipam.Hosts{Trusted: trusted, Claimed: claimed, Quota: addressQuota(tenant)}
	}

	hosts := ipam.Hosts{InHub: true}
	for _, g := range n.groups {
		// Without a Tenant, use only the groups that the manager generated. An agent wrote the others, and
		// their Tenant is gone or has not been observed yet.
		isFromManager := g.Annotations[v1alpha1.AnnotationOrigin] == "" && g.Status.Tenant == "" &&
			g.Labels[v1alpha1.LabelGeneratedFrom] != ""
		if !isFromManager {
			continue
		}
		for i := range g.Spec.Targets {
			v4, v6 := g.Spec.Targets[i].IPs()
			hosts.Claimed = append(hosts.Claimed, v4, v6)
		}
	}
	hosts.Claimed = slices.DeleteFunc(hosts.Claimed, func(a netip.Addr) bool { return !a.IsValid() })
	slices.SortFunc(hosts.Claimed, netip.Addr.Compare)
	hosts.Claimed = slices.Compact(hosts.Claimed)
	return hosts
}

func addressQuota(tenant *v1alpha1.Tenant) int {
	if q := tenant.Spec.Quota; q != nil && q.Addresses != nil {
		return int(*q.Addresses)
	}
	return ipam.Unlimited
}
