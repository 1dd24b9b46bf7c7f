package translate

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/tenancy"
)

// allowlist holds the CIDRs that a namespace's targets may use.
type allowlist struct {
	// unrestricted is true for a namespace without a Tenant.
	unrestricted bool
	prefixes     []netip.Prefix
	// aliases is the Tenant's block, if it has a tunnel.
	aliases netip.Prefix
	// excluded holds ranges that a broader prefix does not allow.
	excluded []netip.Prefix
	// hubNodes holds the addresses that are exempt from excluded, so that joining a cluster in the
	// hub's subnet does not take the hub's Nodes from the hub's own Services.
	hubNodes []netip.Addr
	// hubControlPlane holds the addresses of the hub's API servers, on which only some ports are allowed.
	hubControlPlane []netip.Addr
	// maxDrain limits the drain timeouts of targets, unless it is 0.
	maxDrain time.Duration
}

// allowlistFor returns the addresses that a Tenant may use as targets, skipping invalid CIDRs. It keeps the
// tenant from sending the proxies' traffic into the hub or another cluster. A nil tenant is unrestricted.
func allowlistFor(tenant *v1alpha1.Tenant) allowlist {
	if tenant == nil {
		return allowlist{unrestricted: true}
	}
	return allowlist{
		prefixes:        parsePrefixes(tenant.Spec.TargetCIDRs),
		excluded:        parsePrefixes(tenant.Status.ExcludedTargetCIDRs),
		aliases:         tenancy.AliasBlock(tenant),
		hubNodes:        parseAddrs(tenant.Status.AllowedHubNodeAddresses),
		hubControlPlane: hubControlPlaneOf(tenant),
		maxDrain:        maxDrainTimeout(tenant),
	}
}

func parsePrefixes(cidrs []string) (out []netip.Prefix) {
	for _, s := range cidrs {
		if p, err := netip.ParsePrefix(s); err == nil {
			out = append(out, p.Masked())
		}
	}
	return out
}

func parseAddrs(texts []string) (out []netip.Addr) {
	for _, text := range texts {
		if a, err := netip.ParseAddr(text); err == nil {
			out = append(out, a)
		}
	}
	return out
}

// ValidateTenant returns the problems in a Tenant's spec.
func ValidateTenant(tenant *v1alpha1.Tenant) []lb.Problem {
	if tenant == nil {
		return nil
	}
	f := &validator{object: lb.ObjectRef{Kind: "Tenant", Name: tenant.Name}}
	for i, s := range tenant.Spec.TargetCIDRs {
		p, err := netip.ParsePrefix(s)
		if err != nil || p.Addr().Is4In6() {
			f.degrade(fmt.Sprintf("spec.targetCIDRs[%d]", i), clusterv1.ReasonInvalid, "%q is not a valid CIDR and is ignored; use a CIDR such as 10.1.0.0/16", s)
		}
	}
	return f.sorted()
}

func (r allowlist) allows(a netip.Addr) bool {
	if r.unrestricted || isTargetAlias(r.aliases, a) {
		return true
	}
	return slices.ContainsFunc(r.prefixes, func(p netip.Prefix) bool {
		return p.Contains(a) && (!lb.IsSensitive(a) || lb.IsSensitive(p.Addr())) && !r.excludes(p, a)
	})
}

// excludes reports whether a is in an excluded range that is narrower than allowed.
func (r allowlist) excludes(allowed netip.Prefix, a netip.Addr) bool {
	narrower := func(p netip.Prefix) bool { return p.Bits() > allowed.Bits() && p.Contains(a) }
	return slices.ContainsFunc(r.excluded, narrower) && !slices.Contains(r.hubNodes, a)
}

// contains reports whether a is in one of the CIDRs. Unlike allows, it makes no exceptions.
func (r allowlist) contains(a netip.Addr) bool {
	return slices.ContainsFunc(r.prefixes, func(p netip.Prefix) bool { return p.Contains(a) })
}

func (r allowlist) hasFamily(f family) bool {
	return slices.ContainsFunc(r.prefixes, func(p netip.Prefix) bool { return familyOf(p.Addr()) == f })
}

func (r allowlist) equal(o allowlist) bool {
	return r.unrestricted == o.unrestricted && r.maxDrain == o.maxDrain && slices.Equal(r.prefixes, o.prefixes) &&
		slices.Equal(r.excluded, o.excluded) && slices.Equal(r.hubNodes, o.hubNodes) &&
		slices.Equal(r.hubControlPlane, o.hubControlPlane) && r.aliases == o.aliases
}

// tunneledAddress is valid exactly if a is an alias, so a tenant cannot disguise a routed target in logs.
func (r allowlist) tunneledAddress(t *v1alpha1.Target, a netip.Addr) netip.Addr {
	if !isTargetAlias(r.aliases, a) {
		return netip.Addr{}
	}
	if address, err := netip.ParseAddr(t.TunneledAddress); err == nil {
		return address
	}
	return a
}

// targetGroup is a parsed TargetGroup. It is immutable.
type targetGroup struct {
	object *v1alpha1.TargetGroup
	// targets holds the allowed targets, sorted by key and without duplicates.
	targets byFamily[[]lb.Target]
	// usableCount is the number of targets with an allowed address or a DNS name.
	usableCount int
	// names holds the sorted, unique DNS names of targets without an IP address.
	names []string
	// unresolved lists the targets whose DNS name resolves to no usable address, or to a mix of
	// usable and unusable addresses.
	unresolved []lb.UnresolvedTarget
	// holders maps each address in the targets' virtualIPs to the name of one of those targets.
	holders  map[netip.Addr]string
	check    *clusterv1.HealthCheck
	problems []lb.Problem
}

// equivalent reports whether g and o have the same targets, virtual IPs and health check.
func (g *targetGroup) equivalent(o *targetGroup) bool {
	for f := range families {
		if !slices.Equal(g.targets[f], o.targets[f]) {
			return false
		}
	}
	return equalCheck(g.check, o.check) && maps.Equal(g.holders, o.holders) && skew.SameEffect(g.object, o.object)
}

func equalCheck(a, b *clusterv1.HealthCheck) bool {
	if a == nil || b == nil {
		return a == b
	}
	return toCheck(a, 0) == toCheck(b, 0)
}

// ValidateTargetGroup returns the problems of a TargetGroup. Each affects only one target or field.
// The Admission identifies the targets that exceed the Tenant's quota. The tenant may be nil.
func ValidateTargetGroup(g *v1alpha1.TargetGroup, tenant *v1alpha1.Tenant, a Admission) []lb.Problem {
	if g == nil {
		return nil
	}
	return parseTargetGroup(g, allowlistFor(tenant), a, nil).problems
}

// CountUsableTargets returns the number of targets that pass validation. It assumes that DNS names
// resolve to allowed addresses.
func CountUsableTargets(g *v1alpha1.TargetGroup, tenant *v1alpha1.Tenant, a Admission) int {
	return parseTargetGroup(g, allowlistFor(tenant), a, nil).usableCount
}

// parseTargetGroup validates a TargetGroup against the Tenant's allowed CIDRs and target quota.
// names maps the DNS names of targets to their resolved addresses.
func parseTargetGroup(g *v1alpha1.TargetGroup, r allowlist, quota Admission, names map[string][]netip.Addr) *targetGroup {
	f := targetValidator(g)
	f.validateHealthCheck("spec.healthCheck", g.Spec.HealthCheck)
	out := &targetGroup{object: g, check: validOrNil(g.Spec.HealthCheck)}
	if r.unrestricted && g.Status.Tenant != "" {
		f.degrade("spec.targets", clusterv1.ReasonTargetNotAllowed, "all targets are ignored because Tenant %q no longer exists; recreate the Tenant, or delete this TargetGroup", g.Status.Tenant)
		out.problems = f.sorted()
		return out
	}
	if u := skew.UnknownOf(g); u.Required != "" {
		f.degrade(u.Required, clusterv1.ReasonNotSupported,
			"%s ignores all targets because its version lacks the setting %s; ask the hub administrator to upgrade it", u.Reader, u.Required)
		out.problems = f.sorted()
		return out
	}
	out.holders = f.parseVirtualIPs(g.Spec.Targets)
	seen := make(map[lb.TargetKey]bool, len(g.Spec.Targets))
	for i := range g.Spec.Targets {
		t := &g.Spec.Targets[i]
		m, ok := f.parseTarget(i, t)
		if !ok {
			continue
		}
		if quota.Excludes(g, i) {
			f.degrade(fmt.Sprintf("spec.targets[%d]", i), clusterv1.ReasonQuotaExceeded,
				"%s is ignored because %s; remove other targets, or ask the hub administrator to raise the Tenant's spec.quota.targets",
				f.target(t.Name), quota.cause(g, i))
			continue
		}
		m.TargetGroup, m.GroupUID = g.Name, string(g.UID)
		m.IsPod = f.targetNoun == podTarget
		m.IsMachine = g.Labels[v1alpha1.LabelGeneratedFrom] == string(targetstate.Machines)
		m.Draining, m.DrainTimeout = g.IsDraining(i), capDrain(m.DrainTimeout, r.maxDrain)
		addrs, name := f.parseAddresses(i, t)
		addresses := f.filterAllowed(i, t, addrs, r)
		if name != "" {
			out.names = append(out.names, name)
			a := lb.UnresolvedTarget{TargetGroup: g.Name, GroupUID: string(g.UID), UID: m.UID, Target: m.Name, Name: name}
			addresses, a.Disallowed, a.OverLimit = filterResolved(names[name], r)
			a.Used = len(addresses)
			if (a.Used == 0 || a.Disallowed+a.OverLimit > 0) && !m.Draining {
				out.unresolved = append(out.unresolved, a)
			}
		}
		if len(addresses) > 0 || name != "" {
			out.usableCount++
		}
		for _, a := range addresses {
			m.Address = a
			m.TunneledAddress = r.tunneledAddress(t, a)
			if seen[m.Key()] {
				f.degrade(targetField(i, "uid"), clusterv1.ReasonInvalid, "%s is ignored because an earlier target has the same UID and address; remove the duplicate", f.target(m.Name))
				continue
			}
			seen[m.Key()] = true
			out.targets[familyOf(a)] = append(out.targets[familyOf(a)], m)
		}
	}
	for _, ms := range out.targets {
		slices.SortFunc(ms, func(a, b lb.Target) int { return a.Key().Compare(b.Key()) })
	}
	slices.Sort(out.names)
	out.names = slices.Compact(out.names)
	out.problems = f.sorted()
	return out
}

// parseVirtualIPs maps each virtual IP to the first target that lists it. It includes draining and rejected
// targets, because their hosts can claim the address all the same. The result is nil if there is none.
func (f *validator) parseVirtualIPs(targets []v1alpha1.Target) (holders map[netip.Addr]string) {
	for i, t := range slices.Backward(targets) {
		for _, text := range t.VirtualIPs {
			address, err := netip.ParseAddr(text)
			if err != nil {
				f.degrade(targetField(i, "virtualIPs"), clusterv1.ReasonInvalid,
					"the virtual IP %q of %s is ignored; use an IP address without a prefix length or port", text, f.target(t.Name))
				continue
			}
			if holders == nil {
				holders = map[netip.Addr]string{}
			}
			holders[address.Unmap()] = t.Name
		}
	}
	return holders
}

func targetField(i int, field string) string { return fmt.Sprintf("spec.targets[%d].%s", i, field) }

// parseTarget converts all fields of a target except its addresses. If the target is unusable, it
// records a problem and returns false.
func (f *validator) parseTarget(i int, t *v1alpha1.Target) (lb.Target, bool) {
	m := lb.Target{UID: t.UID, Name: t.Name, Zone: t.Zone, Weight: int(t.EffectiveWeight()), Ready: t.Ready == nil || *t.Ready, DrainTimeout: lb.DrainUnset}
	if t.UID == "" {
		f.degrade(targetField(i, "uid"), clusterv1.ReasonInvalid, "%s is ignored because it has no UID; set one", f.target(t.Name))
		return m, false
	}
	switch t.State {
	case "", v1alpha1.TargetServing, v1alpha1.TargetDraining:
	default:
		f.degrade(targetField(i, "state"), clusterv1.ReasonInvalid, "unknown state %q, so %s is ignored; use Serving or Draining", t.State, f.target(t.Name))
		return m, false
	}
	if w := t.Weight; w != nil && int(*w) != m.Weight {
		f.degrade(targetField(i, "weight"), clusterv1.ReasonInvalid, "weight %d of %s is out of range, so 1 is used; use 0 to 256", *w, f.target(t.Name))
	}
	if d := t.DrainTimeout; d != nil {
		f.validateDuration(targetField(i, "drainTimeout"), d, 0, maxDuration)
		if inRange(d, 0, maxDuration) {
			m.DrainTimeout = d.Duration
		}
	}
	return m, true
}

// TargetFilter returns a function that reports whether the Tenant's targetCIDRs allow an address.
// It is for backends other than the proxy. A nil tenant allows every address.
func TargetFilter(tenant *v1alpha1.Tenant) func(netip.Addr) bool {
	return allowlistFor(tenant).allows
}
