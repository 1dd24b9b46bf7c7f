package ipam

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
)

// checkPool returns a problem if the LoadBalancer cannot use the address pool at all, whether or not it has
// free addresses. c.External means that a provider, instead of Fairlead's proxies, serves the LoadBalancer.
func (c *chooser) checkPool(pool *poolState) *diagnostic.Problem {
	switch {
	case pool.Unusable != "":
		return diagnostic.Problemf(clusterv1.ReasonNotSupported, "Address pool %s is misconfigured and must be fixed by the hub administrator: %s", pool.Name, pool.Unusable)
	case c.External && (pool.ByPort || pool.Leased):
		return diagnostic.Problemf(clusterv1.ReasonNotSupported, "Address pool %s allocates ports or DHCP leases, which a provider cannot use. Ask the hub administrator to give the class a pool of whole addresses.", pool.Name)
	case c.External && pool.ExternalLoadBalancer:
		return diagnostic.Problemf(clusterv1.ReasonNotSupported, "Address pool %s has external load balancers, which only proxies can use. "+
			"Ask the hub administrator to give the class another pool.", pool.Name)
	case pool.Hosts != "" && pool.Hosts != c.ProxyPool:
		return diagnostic.Problemf(clusterv1.ReasonNotSupported, "Address pool %s uses the host addresses of proxy pool %s, but the load balancer class uses proxy pool %s. Ask the hub administrator to remove the address pool from the class.", pool.Name, pool.Hosts, c.ProxyPool)
	case slices.Contains(c.ForeignPools, pool.Name):
		return diagnostic.Problemf(clusterv1.ReasonPoolNotAllowed, "Address pool %s belongs to another load balancer class. Select that class, or ask the hub administrator to add the pool to this one.", pool.Name)
	case c.External && len(pool.NAT.Mappings) > 0:
		return diagnostic.Problemf(clusterv1.ReasonNotSupported,
			"Address pool %s has spec.nat, which a provider cannot use. Ask the hub administrator to give the class another pool.", pool.Name)
	case !pool.Allows(c.Owner):
		return diagnostic.Problemf(clusterv1.ReasonPoolNotAllowed, "Address pool %s is not available to hub namespace %s. Ask the hub administrator to allow the namespace in the pool's spec.allowedConsumers.", pool.Name, c.Namespace)
	}
	return nil
}

// checkNewAllocation returns a problem if the LoadBalancer may not get a new address from the pool.
// It does not check whether the pool has a free address.
func (c *chooser) checkNewAllocation(pool *poolState) *diagnostic.Problem {
	if p := c.checkPool(pool); p != nil {
		return p
	}
	if p := c.checkFamily(pool); p != nil {
		return p
	}
	if p := c.checkQuota(pool, usageDelta{1, 1}); p != nil {
		return p
	}
	if p := c.checkFrozen(pool.Name); p != nil {
		return p
	}
	return checkAutomatic(pool)
}

// checkFamily returns a problem if the pool cannot provide any address of the IP family that is being allocated.
func (c *chooser) checkFamily(pool *poolState) *diagnostic.Problem {
	switch {
	case c.family == AnyFamily, slices.Contains(pool.IPAMFamilies, c.family):
	case pool.Hosts != "" && !c.hostsHaveFamily(pool.Hosts, c.family):
		return diagnostic.Problemf(clusterv1.ReasonFamilyNotInPool, "The proxy hosts of address pool %s have no %s addresses. %s", pool.Name, c.family, familyFix(c.family))
	case pool.Hosts == "" && pool.sizeOf(c.family) == 0:
		return diagnostic.Problemf(clusterv1.ReasonFamilyNotInPool, "Address pool %s has no %s addresses. %s", pool.Name, c.family, familyFix(c.family))
	}
	return nil
}

// checkTakeOver returns a problem if another load balancer may have given address a to someone else.
func (c *chooser) checkTakeOver(pool *poolState, a netip.Addr) *diagnostic.Problem {
	if pool.TakeOverOnly && !slices.Contains(c.Published, a) {
		return takeOverOnlyProblem(pool)
	}
	return nil
}

func takeOverOnlyProblem(pool *poolState) *diagnostic.Problem {
	return diagnostic.Problemf(clusterv1.ReasonPoolNotAllowed,
		"Another load balancer assigns the addresses of pool %s, so only a Service that already has one can use it. "+
			"Select another pool, or remove the request for this pool.", pool.Name)
}

// checkAutomatic returns a problem if Fairlead must not choose an address of the pool by itself, because
// addresses that look free may be in use. That is the case while another load balancer assigns them
// (spec.takeOverOnly), and during a migration or restore (spec.restoring).
func checkAutomatic(pool *poolState) *diagnostic.Problem {
	if pool.TakeOverOnly {
		return takeOverOnlyProblem(pool)
	}
	if !pool.Restoring {
		return nil
	}
	return diagnostic.Problemf(clusterv1.ReasonPending, "Address pool %s is not allocating new addresses during a migration or restore. Ask the hub administrator to clear the pool's spec.restoring when that is complete. If the load balancer had an address before, you can request it explicitly.", pool.Name)
}

func familyFix(f Family) string {
	return fmt.Sprintf("Remove %s from ipFamilies, or ask the hub administrator to add addresses of that family.", f)
}

// tryShare returns the steps that add the LoadBalancer to the already allocated address e, or a
// problem if the address cannot be shared.
func (c *chooser) tryShare(pool *poolState, e Entry) ([]Step, *diagnostic.Problem) {
	foreign := c.isForeign(e)
	holder := "another tenant"
	if !foreign {
		holder = "another of your load balancers"
	}
	switch {
	case e.Phase == Moved:
		return nil, diagnostic.Problemf(clusterv1.ReasonAddressInUse, "The requested address %s is reserved for a load balancer that moved to another hub cluster. Request another address, or ask the hub administrator to delete Address %s once it is unused.", e.Address, e.Name)
	case e.Phase != Allocated:
		c.awaitRelease(clusterv1.ReasonAddressInUse, Scope{Name: e.Name})
		return nil, diagnostic.Problemf(clusterv1.ReasonAddressInUse, "The requested address %s is still being released by %s. It will be allocated once all proxies have stopped serving it.", e.Address, holder)
	case c.External:
		return nil, diagnostic.Problemf(clusterv1.ReasonAddressInUse, "The requested address %s is held by %s, and a provider cannot share it. Request another address, or remove the request.", e.Address, holder)
	case e.Pool != pool.Name:
		return nil, diagnostic.Problemf(clusterv1.ReasonAddressInUse, "The requested address %s cannot be shared: another load balancer got it from pool %s, but the address now belongs to pool %s. Request another address, or wait until this address is released.", e.Address, e.Pool, pool.Name)
	case len(e.Holders) >= MaxHolders:
		return nil, diagnostic.Problemf(clusterv1.ReasonAddressInUse, "The requested address %s is already shared by the maximum of %d load balancers. Request another address.", e.Address, len(e.Holders))
	case e.ProxyPool != c.ProxyPool:
		return nil, diagnostic.Problemf(clusterv1.ReasonAddressInUse, "The requested address %s is in use by a load balancer whose class uses different proxies. Request another address, or use that load balancer's class.", e.Address)
	case pool.SharingPolicy == SharingNone || pool.SharingPolicy != SharingAny && foreign:
		return nil, diagnostic.Problemf(clusterv1.ReasonAddressInUse, "The requested address %s is held by %s, and address pool %s does not allow sharing it. Request another address, or remove the request.", e.Address, holder, pool.Name)
	}
	if p := c.checkConsent(pool, e); p != nil {
		return nil, p
	}
	if p := c.checkPorts(e, c.Ports, 0); p != nil {
		return nil, p
	}
	m := usageDelta{1, 1}
	if slices.ContainsFunc(e.Holders, func(h Holder) bool { return h.Namespace == c.Namespace }) {
		m = usageDelta{}
	}
	if p := c.checkQuota(pool, m); p != nil {
		return nil, p
	}
	if p := c.checkApplied(pool, e); p != nil {
		return nil, p
	}
	if p := c.checkFrozen(pool.Name); p != nil {
		return nil, p
	}
	c.addUsage(pool.Name, m)
	return []Step{{Update, e.With(c.Ref, c.Ports)}}, nil
}

// checkApplied returns a problem if the address e can be shared between tenants and some proxies
// have not applied the latest version of its Address object. Those proxies may still route a
// released port to its previous tenant, so no new port can be allocated on the address yet.
func (c *chooser) checkApplied(pool *poolState, e Entry) *diagnostic.Problem {
	if pool == nil || pool.SharingPolicy != SharingAny || c.applied == nil || c.applied(e) {
		return nil
	}
	return diagnostic.Problemf(clusterv1.ReasonPending, "Waiting for the proxies to apply a recent change to the shared address %s.", e.Address)
}

// checkPorts returns a problem if another LoadBalancer uses one of ports on the shared address e,
// or if the additional ports would exceed the tenant's quota.
func (c *chooser) checkPorts(e Entry, ports []Port, additional int) *diagnostic.Problem {
	for _, h := range e.Holders {
		if h.Ref == c.Ref {
			continue
		}
		if both := intersect(ports, h.Ports); len(both) > 0 {
			return diagnostic.Problemf(clusterv1.ReasonPortInUse, "Port %s of %s is held by %s. Use another port or address.", both[0], e.Address, c.holderName(h))
		}
	}
	u := c.usageOf(c.Namespace)
	if q := c.Owner.Quota.Ports; q != Unlimited && additional > 0 && u.Ports+u.moved.ports+additional > q {
		return c.quotaProblem("ports", u.Ports, q, 0, u.moved.ports, additional)
	}
	return nil
}

// usageDelta is the quota that an allocation would consume: the number of new IP addresses and of
// new pool entries. An entry is a whole address or, in a per-port pool, one port.
type usageDelta struct{ addresses, entries int }

// checkQuota returns a problem if the additional usage m would exceed the tenant's quota or the
// pool's per-tenant limit. Addresses and ports that were chosen earlier in the same request count
// as used.
func (c *chooser) checkQuota(pool *poolState, m usageDelta) *diagnostic.Problem {
	u, q := c.usageOf(c.Namespace), c.Owner.Quota
	newLoadBalancer := 1
	if len(c.allAllocated) > 0 {
		newLoadBalancer = 0 // A LoadBalancer that has an address already counts against the quota.
	}
	morePorts := len(c.Ports) - c.portsHeld
	addresses := m.addresses
	if addresses > 0 {
		addresses += c.newAddresses
	}
	switch {
	case newLoadBalancer > 0 && q.LoadBalancers != Unlimited && u.LoadBalancers+u.moved.entries+1 > q.LoadBalancers:
		return c.quotaProblem("loadBalancers", u.LoadBalancers, q.LoadBalancers, 0, u.moved.entries, 1)
	case morePorts > 0 && q.Ports != Unlimited && u.Ports+u.moved.ports+morePorts > q.Ports:
		return c.quotaProblem("ports", u.Ports, q.Ports, 0, u.moved.ports, morePorts)
	case addresses > 0 && q.Addresses != Unlimited && u.Addresses+u.moved.addresses+addresses > q.Addresses:
		c.awaitRelease(clusterv1.ReasonQuotaExceeded, Scope{Namespace: c.Namespace})
		return c.quotaProblem("addresses", u.Addresses, q.Addresses, u.Releasing, u.moved.addresses, addresses)
	}
	return c.checkMaxPerTenant(pool, m.entries)
}

// checkMaxPerTenant returns a problem if allocating newEntries more addresses or ports would exceed
// the pool's per-tenant limit. Ports that this request releases are not counted, so that a tenant
// at the limit can replace one port with another. Later requests do count them until the release is
// complete.
func (c *chooser) checkMaxPerTenant(pool *poolState, newEntries int) *diagnostic.Problem {
	u, resource, releasing := c.usageOf(c.Namespace), "addresses", 0
	held, moved := u.PerPool[pool.Name], u.moved.perPool[pool.Name]
	if pool.ByPort {
		resource = "ports"
	} else {
		releasing = u.Releasing
	}
	if newEntries > 0 && pool.MaxPerTenant != Unlimited && held+moved+c.newEntries[pool.Name]+newEntries-c.releasedPorts[pool.Name] > pool.MaxPerTenant {
		c.awaitRelease(clusterv1.ReasonQuotaExceeded, Scope{Namespace: c.Namespace})
		return diagnostic.Problemf(clusterv1.ReasonQuotaExceeded, "The tenant holds %d %s of pool %s%s, and the limit is %d. Delete an unused %s, or ask the hub administrator to raise the pool's maxPerTenant%s.",
			held+moved, resource, pool.Name, describeInactive(releasing, moved), pool.MaxPerTenant, c.deletableKinds(), movedFix(moved))
	}
	return nil
}

// quotaProblem returns the QuotaExceeded problem for one field of a Tenant's spec.quota.
func (c *chooser) quotaProblem(resource string, have, limit, releasing, moved, additional int) *diagnostic.Problem {
	return diagnostic.Problemf(clusterv1.ReasonQuotaExceeded, "The tenant has %d %s%s and needs %d more, but its quota is %d. Delete an unused %s, or ask the hub administrator to raise the tenant's spec.quota.%s%s.",
		have+moved, strings.Replace(resource, "loadBalancers", "load balancers", 1), describeInactive(releasing, moved), additional, limit, c.deletableKinds(), resource, movedFix(moved))
}

// describeInactive returns the part of a quota message that explains why unused allocations still
// count against the quota, or "" if there are none.
func describeInactive(releasing, moved int) string {
	switch {
	case releasing > 0 && moved > 0:
		return fmt.Sprintf(" (%d of them being released, %d still reserved for load balancers that an administrator moved to another hub cluster)", releasing, moved)
	case releasing > 0:
		return fmt.Sprintf(" (%d of them being released)", releasing)
	case moved > 0:
		return fmt.Sprintf(" (%d of them still reserved for load balancers that an administrator moved to another hub cluster)", moved)
	}
	return ""
}

func movedFix(moved int) string {
	if moved == 0 {
		return ""
	}
	return ". The administrator can also free quota by deleting the Address objects of the moved load balancers, once the other hub no longer uses those addresses"
}

func joinOrNone(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}
