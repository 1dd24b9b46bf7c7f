package translate

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tenancy"
)

// targetRules holds the inputs of the target rules that depend on the proxy's host or on other
// namespaces. The manager cannot evaluate these rules, so the proxy reports their results.
type targetRules struct {
	local lb.LocalAddresses
	// addresses maps the Address objects, also those of other pools, to their IPs. allocated counts them by IP.
	addresses map[string]netip.Addr
	allocated map[netip.Addr]int
	// otherRanges holds the address ranges of other proxy pools, whose Addresses the proxy may not receive.
	otherRanges []ipam.Range
	// aliasRanges holds the addresses that lead into tunnels. It is empty in a hub without tunnels.
	aliasRanges []netip.Prefix
	// users lists the namespaces that want to send traffic to each address.
	users map[netip.Addr][]*namespace
	// stale holds the namespaces that the next call to Config must check again.
	stale map[string]*namespace
}

// targetClaim is a namespace's use of a target address. It is zero if the namespace has no Tenant.
// All fields come from hub objects, so all proxies choose the same owner, also after a restart.
type targetClaim struct {
	tenant                   string
	firstSeen, tenantCreated int64
	shared                   bool
}

// excludes reports whether c keeps o from using the address.
func (c targetClaim) excludes(o targetClaim) bool {
	return c.tenant != "" && o.tenant != "" && (!c.shared || !o.shared) &&
		cmp.Or(cmp.Compare(c.firstSeen, o.firstSeen), cmp.Compare(c.tenantCreated, o.tenantCreated), strings.Compare(c.tenant, o.tenant)) < 0
}

func (rules *targetRules) touch(a netip.Addr) {
	for _, n := range rules.users[a] {
		rules.stale[n.name] = n
	}
}

// touchExcluded marks the namespaces whose right to use a changes when a claim on it changes.
func (rules *targetRules) touchExcluded(a netip.Addr, old, next targetClaim) {
	for _, n := range rules.users[a] {
		if c := n.claims[a]; old.excludes(c) != next.excludes(c) || n.name == v1alpha1.SystemNamespace { // See claimant.
			rules.stale[n.name] = n
		}
	}
}

// SetLocalAddresses sets the addresses that the proxy's host delivers to itself. They decide which targets are
// the proxy's own host, where tenants may reach only some ports. The namespaces that a change affects are
// checked again.
func (b *Builder) SetLocalAddresses(local lb.LocalAddresses) {
	for a := range b.targetRules.users {
		if old := b.targetRules.local; old.Contains(a) != local.Contains(a) || old.IPs[a] != local.IPs[a] {
			b.targetRules.touch(a)
		}
	}

	isAffected := func(f *lb.Frontend) bool {
		if local.EBPFServices != b.targetRules.local.EBPFServices {
			return true
		}
		// See exposesHostPort and canUseSockets.
		dependsOnAddress := f.Forwarding != lb.ForwardNAT || local.EBPFServices && f.Announce == ""
		return dependsOnAddress && b.targetRules.local.Contains(f.ID.Address) != local.Contains(f.ID.Address)
	}
	for _, n := range b.namespaces {
		if n.snapshot != nil && slices.ContainsFunc(n.snapshot.Frontends, isAffected) {
			b.targetRules.stale[n.name] = n
		}
	}
	b.targetRules.local = local
	b.setNodeIPs(local.NodeIPs)
}

// setAddress records the IP address of an Address object, or forgets it if o is nil. Load balancer addresses are
// forbidden as targets, so the namespaces with a target at that address are checked again.
func (rules *targetRules) setAddress(name string, o *v1alpha1.Address, hostAddrs []netip.Addr) {
	count := func(a netip.Addr, n int) {
		rules.allocated[a] += n
		if rules.allocated[a] == 0 {
			delete(rules.allocated, a)
		}
		for _, at := range listenAddresses(a, hostAddrs) {
			rules.touch(at)
		}
	}
	if a, ok := rules.addresses[name]; ok {
		delete(rules.addresses, name)
		count(a, -1)
	}
	if o == nil {
		return
	}
	if a, err := netip.ParseAddr(o.Spec.Address); err == nil {
		rules.addresses[name] = a.Unmap()
		count(a.Unmap(), 1)
	}
}

// updateOtherRanges collects the address ranges of the classes that other proxy pools serve. This proxy may not
// receive their Addresses, so it needs the ranges to refuse those load balancers as targets. Call it when the
// address ranges or the pool of a class have changed.
func (b *Builder) updateOtherRanges() {
	var ranges []ipam.Range
	for _, name := range slices.Sorted(maps.Keys(b.classes)) {
		class := b.classes[name]
		if class.Spec.Proxy == nil || class.Spec.Proxy.Pool == b.opts.ProxyPool {
			continue
		}
		for _, text := range class.Status.AddressRanges {
			if r, err := ipam.ParseRange(text); err == nil {
				ranges = append(ranges, r)
			}
		}
	}

	if !slices.Equal(ranges, b.targetRules.otherRanges) {
		b.targetRules.otherRanges = ranges
		maps.Copy(b.targetRules.stale, b.namespaces)
	}
}

// isLoadBalancerAddress reports whether a is allocated, or is reserved for another proxy pool.
func (rules *targetRules) isLoadBalancerAddress(a netip.Addr) bool {
	return rules.allocated[a] > 0 || slices.ContainsFunc(rules.otherRanges, func(r ipam.Range) bool { return r.Contains(a) })
}

// updateClaims records which target addresses n.snapshot uses, and since when. If two Tenants list the same address,
// the earlier claim excludes the later one, unless sharing is allowed. The namespaces that a changed claim affects
// are marked to be checked again.
func (rules *targetRules) updateClaims(n *namespace) {
	next := make(map[netip.Addr]targetClaim, len(n.claims))
	for _, group := range cmp.Or(n.snapshot, &lb.Snapshot{}).Groups {
		for _, m := range group.Targets {
			var c targetClaim
			if t := n.tenant; t != nil {
				seen := n.targetGroups[m.TargetGroup].object.Status.FirstSeen[m.Address.String()]
				c = targetClaim{t.Name, cmp.Or(seen, math.MaxInt64), t.CreationTimestamp.Unix(), t.Spec.ShareTargets}
			}
			if other, ok := next[m.Address]; !ok || c.firstSeen < other.firstSeen {
				next[m.Address] = c
			}
		}
	}
	for a, old := range n.claims {
		if _, ok := next[a]; ok {
			continue
		}
		rules.users[a] = slices.DeleteFunc(rules.users[a], func(o *namespace) bool { return o == n })
		if len(rules.users[a]) == 0 {
			delete(rules.users, a)
		}
		rules.touchExcluded(a, old, targetClaim{})
	}
	for a, c := range next {
		old, ok := n.claims[a]
		if !ok {
			rules.users[a] = append(rules.users[a], n)
		}
		if old != c {
			rules.touchExcluded(a, old, c)
		}
	}
	n.claims, rules.stale[n.name] = next, n
}

// classAllowlist returns the ranges that a class gives to a namespace without a Tenant.
func classAllowlist(class *v1alpha1.LoadBalancerClass, namespace string) allowlist {
	r := allowlist{unrestricted: len(class.Spec.Proxy.TargetRanges) == 0}
	for _, x := range class.Spec.Proxy.TargetRanges {
		if len(x.Namespaces) == 0 || slices.Contains(x.Namespaces, namespace) {
			r.prefixes = append(r.prefixes, parsePrefixes(x.CIDRs)...)
		}
	}
	return r
}

// copiedFrom returns the Tenant's namespace from which the manager copied a target of n for a
// MultiClusterService, or "". The manager has applied that Tenant's targetCIDRs.
func (n *namespace) copiedFrom(m lb.Target) string {
	if n.name != v1alpha1.SystemNamespace {
		return ""
	}
	return n.targetGroups[m.TargetGroup].object.Labels[v1alpha1.LabelCopiedFromNamespace]
}

// claimant returns the namespace on whose behalf n uses a target, and that namespace's claim, which decides
// who gets an address that several Tenants list. The namespace differs from n only if the manager has copied a
// Tenant's target for a MultiClusterService. Such a copy has no more rights to its address than the original.
func (b *Builder) claimant(n *namespace, m lb.Target) (string, targetClaim) {
	from := n.copiedFrom(m)
	if from == "" {
		return n.name, n.claims[m.Address]
	}
	if o := b.namespaces[from]; o != nil && o.claims[m.Address].tenant != "" {
		return from, o.claims[m.Address]
	}
	return from, targetClaim{tenant: from, firstSeen: math.MaxInt64, tenantCreated: math.MaxInt64}
}

// isOwnAddress reports whether a identifies the proxy's host, even if it is also in an AddressPool.
func (b *Builder) isOwnAddress(a netip.Addr) bool {
	return b.targetRules.local.IPs[a] || slices.Contains(b.opts.Addresses, a)
}

// isHostPortAllowed reports whether a port of the proxy's host may receive traffic or health checks. It keeps
// a tenant that lists the host as a target from reaching the host's daemons. addresses are the targets in
// question.
func (b *Builder) isHostPortAllowed(forTenant bool, protocol lb.Protocol, port uint16, addresses []netip.Addr) bool {
	allowed := b.opts.HostTargetPorts
	if allowed == nil {
		allowed = defaultHostTargetPorts(forTenant)
	}
	return slices.ContainsFunc(allowed, func(r ipam.PortRange) bool { return r.Contains(int32(port)) }) &&
		!slices.ContainsFunc(addresses, func(a netip.Addr) bool { // Forwarding to a frontend could loop.
			return len(b.allocations.claims[lb.Socket{Address: a, Protocol: protocol, Port: port}]) > 0
		})
}

var defaultNodePorts = ipam.PortRange{First: 30000, Last: 32767}

// defaultHostTargetPorts returns the port of kube-proxy's health endpoint and the node ports. A
// namespace without a Tenant can also use the API server's port.
func defaultHostTargetPorts(forTenant bool) []ipam.PortRange {
	ports := []ipam.PortRange{{First: kubeProxyHealthPort, Last: kubeProxyHealthPort}, defaultNodePorts}
	if !forTenant {
		ports = append(ports, ipam.PortRange{First: 6443, Last: 6443})
	}
	return ports
}

// checkedGroup holds the permitted targets of a Group.
type checkedGroup struct {
	group *lb.Group
	// onHost lists the permitted addresses that belong to the proxy's host or the hub's control plane.
	onHost []netip.Addr
	// removed lists the other targets.
	removed []lb.ForbiddenTarget
	// hubNodes lists the addresses of the proxy's host and of the hub's Nodes, permitted or not.
	hubNodes []netip.Addr
}

// groupUse holds the properties of a pool that determine which targets of its group are permitted.
type groupUse struct {
	group lb.GroupID
	class string
	// allowHost is true if the pool's ports are allowed on the proxy's host and the hub's control plane.
	allowHost bool
	// kubelet is true if the pool connects to a port of the kubelet.
	kubelet bool
	// remoteOnly is the result of missesLocalNodePort.
	remoteOnly bool
	// publicPort is the result of publicSockets.reachedBy.
	publicPort bool
	// wireGuard is the result of reachesOnlyWireGuard.
	wireGuard bool
}

// narrowedID returns the ID of the group without its forbidden targets. The forbidden targets depend on how the
// group is used, so each kind of use gets its own ID.
func (u groupUse) narrowedID() lb.GroupID {
	id := fmt.Sprintf("%s|%s|%t", u.group, u.class, u.allowHost)
	if u.kubelet {
		id += "|kubelet"
	}
	if u.remoteOnly {
		id += "|remote"
	}
	if u.publicPort {
		id += "|public"
	}
	if u.wireGuard {
		id += "|wireguard"
	}
	return lb.GroupID(id)
}

// checkGroup decides which targets of g this proxy may connect to. Tenants choose their target addresses, and could
// otherwise reach another tenant's Nodes, a load balancer, the proxy's host or the hub's control plane. The result
// has g itself, or a copy without the forbidden targets and a message for each of them.
func (b *Builder) checkGroup(n *namespace, g *lb.Group, use groupUse) checkedGroup {
	out, ranges := checkedGroup{group: g}, classAllowlist(b.classes[use.class], n.name)
	isHubNode := b.hubNodeFinder()
	for i, m := range g.Targets {
		a, reason, why := m.Address, clusterv1.ReasonTargetNotAllowed, ""
		user, claim := b.claimant(n, m)
		forTenant := n.tenant != nil || user != n.name
		isLocal := b.isOwnAddress(a) || b.targetRules.local.Contains(a)
		onHub := b.isOwnAddress(a) || isHubNode(user, a)
		if onHub {
			out.hubNodes = append(out.hubNodes, a)
		}
		switch {
		case b.targetRules.isAlias(a): // Neither an earlier claim nor an allowed range changes who owns an alias.
			if !b.ownsAlias(user, a) {
				why = "is reserved for tunnels; use another address, or ask the hub administrator to change --tunnel-alias-range"
			}
		case use.wireGuard && !forTenant && tenancy.IsTunnelEntry(n.targetGroups[m.TargetGroup].object):
		case !forTenant && !ranges.allows(a):
			why = "is outside the ranges allowed for this namespace; ask the hub administrator to add it to the class's spec.proxy.targetRanges"
		case slices.ContainsFunc(b.targetRules.users[a], func(o *namespace) bool { return o.name != user && o.claims[a].excludes(claim) }):
			reason, why = clusterv1.ReasonTargetInUse, "is already used by another cluster; give each cluster its own Node and Pod ranges, or ask the hub administrator to allow sharing (spec.shareTargets)"
		case use.remoteOnly && b.isOwnAddress(a):
			reason, why = clusterv1.ReasonNotSupported, causeLocalNodePort
		case slices.ContainsFunc(b.opts.AllowTargets, func(p netip.Prefix) bool { return p.Contains(a) }):
		case onHub && use.publicPort:
			why = "belongs to a Node of the hub, where this target port or health check port leads to a load balancer; use another port"
		case b.targetRules.isLoadBalancerAddress(a) && !b.isOwnAddress(a), b.public.hasAddress(a) && !onHub:
			why = "belongs to a load balancer; use another address, or ask the hub administrator to allow it (--allow-targets)"
		case lb.IsSensitive(a):
			if !forTenant && ranges.unrestricted { // Otherwise, an allowed range names it explicitly.
				why = "is a loopback, link-local or cloud metadata address; use another address, or ask the hub administrator to add it to the class's spec.proxy.targetRanges"
			}
		case forTenant && use.kubelet:
			why = "is used with a target port or health check port of the kubelet; " +
				"use another port, or ask the hub administrator to allow the address (--allow-targets)"
		case !isLocal && !b.isHubControlPlane(user, a):
		case use.allowHost:
			out.onHost = append(out.onHost, a)
		case !isLocal:
			why = "belongs to the hub's control plane, which does not allow this target port or health check port; " +
				"ask the hub administrator to add the port to the proxy's --host-target-ports"
		default:
			why = "belongs to a load balancer host, which does not allow this target or health check port; ask the hub administrator to add the port to the proxy's --host-target-ports, or use a listed port that no load balancer listens on"
		}
		switch {
		case why != "" && out.removed == nil:
			out.group = &lb.Group{ID: use.narrowedID(), Targets: slices.Clone(g.Targets[:i])}
		case why == "" && out.removed != nil:
			out.group.Targets = append(out.group.Targets, m)
		}
		if why != "" {
			noun := genericTarget
			if source := n.targetGroups[m.TargetGroup]; source != nil {
				noun = targetNoun(source.object)
			}
			message := fmt.Sprintf("%s %q gets no traffic because its address %s", noun, m.Name, why)
			out.removed = append(out.removed, lb.ForbiddenTarget{Target: m, Reason: reason, Message: message})
		}
	}
	return out
}

// withAllTargets returns p as it was before permitted removed forbidden targets from its group.
func withAllTargets(p *lb.Pool) *lb.Pool {
	group, _, narrowed := strings.Cut(string(p.Group), "|")
	if !narrowed {
		return p
	}
	all := *p
	all.Group = lb.GroupID(group)
	return &all
}

// permitted returns n.snapshot without the targets that this proxy must not connect to. It applies checkGroup to the
// pools of every frontend and Route, and reports removed targets as Problems. It also switches a frontend to NAT if
// direct forwarding would expose a port of the host or go through a tunnel.
func (b *Builder) permitted(n *namespace) *lb.Snapshot {
	delete(b.public.hubUsers, n.name)
	s, old := n.snapshot, cmp.Or(n.served, &lb.Snapshot{})
	if s == nil {
		return nil
	}
	var removed []lb.ForbiddenTarget
	checked := map[groupUse]checkedGroup{}
	check := func(k groupUse) checkedGroup {
		c, ok := checked[k]
		if !ok {
			c = b.checkGroup(n, s.Groups[k.group], k)
			if previous := old.Groups[c.group.ID]; c.removed != nil && c.group.Equal(previous) {
				c.group = previous
			}
			checked[k], removed = c, append(removed, c.removed...)
		}
		return c
	}
	var problems []lb.Problem
	pools, groups := map[lb.PoolID]*lb.Pool{}, map[lb.GroupID]*lb.Group{}
	// narrow checks the pool of an object. whole, if set, is the port that is rejected if no target is left.
	// It returns the permitted targets that belong to the proxy's host or the hub's control plane.
	narrow := func(p *lb.Pool, class string, protocol lb.Protocol, object, whole lb.ObjectRef, remoteOnly bool) (onHost []netip.Addr) {
		use := groupUse{group: p.Group, class: class, allowHost: true, kubelet: reachesKubelet(p, protocol), remoteOnly: remoteOnly}
		use.wireGuard = reachesOnlyWireGuard(p, protocol)
		c := check(use)
		if len(c.hubNodes) > 0 {
			b.public.hubUsers[n.name] = n
			use.publicPort = b.public.reachedBy(p, protocol, c.hubNodes)
			c = check(use)
		}
		if len(c.onHost) > 0 {
			forTenant := n.tenant != nil || slices.ContainsFunc(c.group.Targets, func(m lb.Target) bool { return n.copiedFrom(m) != "" })
			discards := p.Port == lb.DiscardPort && n.isHubCluster()
			if !discards && !b.isHostPortAllowed(forTenant, protocol, p.Port, c.onHost) || p.Check.Port != 0 && !b.isHostPortAllowed(forTenant, lb.TCP, p.Check.Port, c.onHost) {
				use.allowHost = false
				c = check(use)
			}
		}
		groups[c.group.ID] = c.group
		if c.removed == nil {
			return c.onHost
		}
		narrowed := *p
		narrowed.Group = c.group.ID
		pools[p.ID] = &narrowed
		if previous := old.Pools[p.ID]; previous != nil && previous.Equal(&narrowed) {
			pools[p.ID] = previous
		}
		problem := lb.Problem{Object: object, Field: "spec.selector", Effect: lb.Degraded, Reason: c.removed[0].Reason, Message: c.removed[0].Message}
		if len(c.group.Targets) == 0 && whole.Name != "" {
			problem.Effect, problem.Object = lb.Rejected, whole
		}
		problems = append(problems, problem)
		return c.onHost
	}
	withNAT := map[int]*lb.Frontend{} // by index in s.Frontends
	for i, f := range s.Frontends {
		object := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: n.name, Name: f.ID.LoadBalancer}
		port := object
		port.Port, port.Protocol = f.ID.Port, f.ID.Protocol
		if len(f.Split) > 0 { // One backend does not affect the others.
			port = lb.ObjectRef{}
		}
		for _, p := range s.PoolsOf(f) {
			class := n.loadBalancers[f.ID.LoadBalancer].object.Spec.ClassName
			onHost := narrow(p, class, f.ID.Protocol, object, port, b.missesLocalNodePort(n, f, p))
			if b.exposesHostPort(n, f, p, onHost) {
				withNAT[i] = natFrontend(f, old.Frontends)
				problems = append(problems, b.hostPortProblem(n, object, f))
			} else if f.Forwarding != lb.ForwardNAT && b.targetRules.hasAliases(s.Groups[p.Group]) {
				withNAT[i] = natFrontend(f, old.Frontends)
				problems = append(problems, directThroughTunnel(object))
			}
		}
	}
	for _, r := range s.Routes {
		for _, id := range slices.Sorted(maps.Keys(r.Backends)) {
			narrow(s.Pools[id], r.Class, lb.TCP, lb.ObjectRef{Kind: lb.KindRoute, Namespace: n.name, Name: r.Name}, lb.ObjectRef{}, false)
		}
	}
	if len(problems) == 0 {
		return s
	}
	next := *s
	next.Pools, next.Groups = maps.Clone(s.Pools), groups
	maps.Copy(next.Pools, pools)
	if len(withNAT) > 0 {
		next.Frontends = slices.Clone(s.Frontends)
		for i, f := range withNAT {
			next.Frontends[i] = f
		}
	}
	problems = append(problems, s.Rejected...)
	slices.SortFunc(problems, lb.Problem.Compare)
	next.Rejected, next.Forbidden = slices.Compact(problems), unserved(removed, groups)
	return reuseSnapshot(n.served, &next)
}

// unserved returns the forbidden targets that the proxy uses for no frontend or Route at all, which it reports
// to the hub. A target that is forbidden for one port can still be in the group of another.
func unserved(removed []lb.ForbiddenTarget, groups map[lb.GroupID]*lb.Group) []lb.ForbiddenTarget {
	served := map[netip.Addr]bool{}
	for _, g := range groups {
		for _, m := range g.Targets {
			served[m.Address] = true
		}
	}
	return slices.DeleteFunc(removed, func(m lb.ForbiddenTarget) bool { return served[m.Address] })
}
