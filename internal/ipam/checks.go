package ipam

import (
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/diag"
)

// checkPool returns a problem if the LoadBalancer cannot use the pool at all.
func (c *chooser) checkPool(pool *poolState) *diag.Problem {
	switch {
	case pool.Unusable != "":
		return diag.Problemf(clusterv1.ReasonNotSupported, "Address pool %s is misconfigured and must be fixed by the Fairlead administrator: %s", pool.Name, pool.Unusable)
	case pool.Hosts != "" && pool.Hosts != c.ProxyPool:
		return diag.Problemf(clusterv1.ReasonNotSupported, "Address pool %s uses the host addresses of proxy pool %s, but the load balancer class uses proxy pool %s. Ask the Fairlead administrator to remove the address pool from the class.", pool.Name, pool.Hosts, c.ProxyPool)
	case !pool.Admits(c.Owner):
		return diag.Problemf(clusterv1.ReasonPoolNotAllowed, "Address pool %s is not available to hub namespace %s. Ask the Fairlead administrator to allow it in the pool's spec.allowedConsumers.", pool.Name, c.Namespace)
	}
	return nil
}

// checkNewAllocation returns a problem if the LoadBalancer may not get a new address from the pool.
// It does not check whether the pool has a free address.
func (c *chooser) checkFresh(pool *poolState) *diag.Problem {
	if p := c.checkPool(pool); p != nil {
		return p
	}
	if p := c.checkFamily(pool); p != nil {
		return p
	}
	if p := c.checkQuota(pool, more{1, 1}); p != nil {
		return p
	}
	if p := c.checkFrozen(pool.Name); p != nil {
		return p
	}
	return checkRestoring(pool)
}

func (c *chooser) checkFamily(pool *poolState) *diag.Problem {
	switch {
	case c.family == AnyFamily:
	case pool.Hosts != "" && !c.hostsHave(pool.Hosts, c.family):
		return diag.Problemf(clusterv1.ReasonFamilyNotInPool, "The proxy hosts of address pool %s have no %s addresses. %s", pool.Name, c.family, familyFix(c.family))
	case pool.Hosts == "" && pool.sizeOf(c.family) == 0:
		return diag.Problemf(clusterv1.ReasonFamilyNotInPool, "Address pool %s has no %s addresses. %s", pool.Name, c.family, familyFix(c.family))
	}
	return nil
}

func checkRestoring(pool *poolState) *diag.Problem {
	if !pool.Restoring {
		return nil
	}
	return diag.Problemf(clusterv1.ReasonPending, "Address pool %s is not allocating new addresses while Fairlead is being restored. Wait, or explicitly request the previous address.", pool.Name)
}

func familyFix(f Family) string {
	return fmt.Sprintf("Remove %s from ipFamilies, or ask the Fairlead administrator to add addresses of that family.", f)
}

// tryShare tries to add the LoadBalancer to the existing holders of e.
func (c *chooser) tryJoin(pool *poolState, e Entry) ([]Step, *diag.Problem) {
	foreign := slices.ContainsFunc(e.Holders, func(h Holder) bool { return h.Namespace != c.Namespace })
	whose := "another tenant"
	if !foreign {
		whose = "another of your load balancers"
	}
	switch {
	case e.Phase == Moved:
		return nil, diag.Problemf(clusterv1.ReasonAddressInUse, "The requested address %s is reserved for a load balancer that moved to another hub cluster. Request another address, or ask the Fairlead administrator to delete Address %s once it is unused.", e.Address, e.Name)
	case e.Phase != Granted:
		return nil, diag.Problemf(clusterv1.ReasonAddressInUse, "The requested address %s is still being released by %s. It will be allocated once all proxies have stopped serving it.", e.Address, whose)
	case e.Pool != pool.Name:
		return nil, diag.Problemf(clusterv1.ReasonAddressInUse, "The requested address %s cannot be shared because it was allocated from pool %s before its range moved to pool %s. Request another address, or wait until it is released.", e.Address, e.Pool, pool.Name)
	case len(e.Holders) >= MaxHolders:
		return nil, diag.Problemf(clusterv1.ReasonAddressInUse, "The requested address %s is already shared by the maximum of %d load balancers. Request another address.", e.Address, len(e.Holders))
	case e.ProxyPool != c.ProxyPool:
		return nil, diag.Problemf(clusterv1.ReasonAddressInUse, "The requested address %s is in use by a load balancer whose class uses different proxies. Request another address, or use the same class.", e.Address)
	case pool.Share == ShareNone || pool.Share != ShareAny && foreign:
		return nil, diag.Problemf(clusterv1.ReasonAddressInUse, "The requested address %s is held by %s, and address pool %s does not allow sharing it. Request another address, or remove the request.", e.Address, whose, pool.Name)
	}
	if p := c.checkPorts(e, c.Ports, 0); p != nil {
		return nil, p
	}
	m := more{1, 1}
	if slices.ContainsFunc(e.Holders, func(h Holder) bool { return h.Namespace == c.Namespace }) {
		m = more{}
	}
	if p := c.checkQuota(pool, m); p != nil {
		return nil, p
	}
	if p := c.checkSettled(pool, e); p != nil {
		return nil, p
	}
	if p := c.checkFrozen(pool.Name); p != nil {
		return nil, p
	}
	c.claim(pool.Name, m)
	return []Step{{Change, e.With(c.Ref, c.Ports)}}, nil
}

// checkApplied returns a problem if tenants may share e and some proxies have not applied its
// latest version. Those proxies may still route a released port to its previous tenant, so no new
// port can be allocated on e yet.
func (c *chooser) checkSettled(pool *poolState, e Entry) *diag.Problem {
	if pool == nil || pool.Share != ShareAny || c.settled == nil || c.settled(e) {
		return nil
	}
	return diag.Problemf(clusterv1.ReasonPending, "Waiting for the proxies to apply a recent change to the shared address %s.", e.Address)
}

// checkPorts returns a problem if another holder of e uses one of the ports, or if the given number
// of additional ports would exceed the tenant's quota.
func (c *chooser) checkPorts(e Entry, ports []Port, more int) *diag.Problem {
	for _, h := range e.Holders {
		if h.Ref == c.Ref {
			continue
		}
		if both := intersect(ports, h.Ports); len(both) > 0 {
			whose := "another tenant"
			if h.Namespace == c.Namespace {
				whose = "LoadBalancer " + h.Name
			}
			return diag.Problemf(clusterv1.ReasonPortInUse, "Port %s of %s is held by %s. Use another port or address.", both[0], e.Address, whose)
		}
	}
	u := c.usageOf(c.Namespace)
	if q := c.Owner.Quota.Ports; q != Unbounded && more > 0 && u.Ports+u.moved.ports+more > q {
		return quotaProblem("ports", u.Ports, q, 0, u.moved.ports, more)
	}
	return nil
}

// usageDelta is the quota that an allocation would consume: the number of new IP addresses and of
// new pool entries. An entry is a whole address or, in a per-port pool, one port.
type more struct{ addresses, grants int }

// checkQuota returns a problem if m, added to what this decision has already allocated, would
// exceed the tenant's quota or the pool's per-tenant limit.
func (c *chooser) checkQuota(pool *poolState, m more) *diag.Problem {
	u, q := c.usageOf(c.Namespace), c.Owner.Quota
	newLoadBalancer := 1
	if len(c.allGranted) > 0 {
		newLoadBalancer = 0 // A LoadBalancer that holds an address is already counted.
	}
	morePorts := len(c.Ports) - c.portsHeld
	addresses := m.addresses
	if addresses > 0 {
		addresses += c.claimed
	}
	switch {
	case newLoadBalancer > 0 && q.LoadBalancers != Unbounded && u.LoadBalancers+u.moved.entries+1 > q.LoadBalancers:
		return quotaProblem("loadBalancers", u.LoadBalancers, q.LoadBalancers, 0, u.moved.entries, 1)
	case morePorts > 0 && q.Ports != Unbounded && u.Ports+u.moved.ports+morePorts > q.Ports:
		return quotaProblem("ports", u.Ports, q.Ports, 0, u.moved.ports, morePorts)
	case addresses > 0 && q.Addresses != Unbounded && u.Addresses+u.moved.addresses+addresses > q.Addresses:
		return quotaProblem("addresses", u.Addresses, q.Addresses, u.Releasing, u.moved.addresses, addresses)
	}
	return c.checkPerTenant(pool, m.grants)
}

// checkMaxPerTenant returns a problem if the new entries would exceed the pool's per-tenant limit.
// It ignores ports that this decision releases, so that a tenant at the limit can change ports.
// Later decisions count those ports until they are freed.
func (c *chooser) checkPerTenant(pool *poolState, grants int) *diag.Problem {
	u, what, releasing := c.usageOf(c.Namespace), "addresses", 0
	held, moved := u.PerPool[pool.Name], u.moved.perPool[pool.Name]
	if pool.ByPort {
		what = "ports"
	} else {
		releasing = u.Releasing
	}
	if grants > 0 && pool.PerTenant != Unbounded && held+moved+c.claimedOf[pool.Name]+grants-c.leaving[pool.Name] > pool.PerTenant {
		return diag.Problemf(clusterv1.ReasonQuotaExceeded, "The tenant holds %d %s of pool %s%s, and the limit is %d. Delete an unused load balancer, or ask the Fairlead administrator to raise the pool's maxPerTenant%s.",
			held+moved, what, pool.Name, leftBehind(releasing, moved), pool.PerTenant, movedFix(moved))
	}
	return nil
}

// quotaProblem returns the QuotaExceeded problem for one field of a Tenant's spec.quota.
func quotaProblem(what string, have, bound, releasing, moved, more int) *diag.Problem {
	return diag.Problemf(clusterv1.ReasonQuotaExceeded, "The tenant has %d %s%s and needs %d more, but its quota is %d. Delete an unused load balancer, or ask the Fairlead administrator to raise the tenant's spec.quota.%s%s.",
		have+moved, strings.ToLower(what), leftBehind(releasing, moved), more, bound, what, movedFix(moved))
}

// describeInactive returns a note for quota messages about allocations that count against the quota
// although the tenant no longer uses them, or "" if there are none.
func leftBehind(releasing, moved int) string {
	switch {
	case releasing > 0 && moved > 0:
		return fmt.Sprintf(" (%d of them being released, %d moved to another hub cluster)", releasing, moved)
	case releasing > 0:
		return fmt.Sprintf(" (%d of them being released)", releasing)
	case moved > 0:
		return fmt.Sprintf(" (%d of them moved to another hub cluster)", moved)
	}
	return ""
}

func movedFix(moved int) string {
	if moved == 0 {
		return ""
	}
	return " or to delete the Addresses that moved once they are unused"
}

func list(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}
