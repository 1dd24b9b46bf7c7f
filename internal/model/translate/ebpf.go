package translate

// A network plugin that replaces kube-proxy with eBPF affects the proxy on its host in three ways:
//
//   - It can route the packets of Pods past netfilter, unless the host has their destination address.
//   - It translates node ports on NICs and in sockets, so a packet that netfilter sends to one is refused.
//   - It takes the packets for its own cluster's direct Services, and refuses them if the host has no Pod.
//     With a Pod, they bypass the proxy's source ranges, limits and counters.

import (
	"cmp"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// EBPFNode is part of the message for a LoadBalancer whose direct forwarding eBPF prevents.
	EBPFNode = "a Node that handles Services with eBPF"

	causeEBPFServices = "a proxy runs on " + EBPFNode + ", before the proxy sees them; " +
		"use the PROXY protocol, or a class with proxies outside this cluster"
	causeLocalNodePort = "belongs to a proxy host that serves node ports with eBPF; " +
		"use Pod targets, or for TCP and UDP, a class with spec.proxy.assignAddresses"
	causeSourceNotPreserved = "client IPs are hidden because a target is a proxy host that serves node ports with eBPF; " +
		"use the PROXY protocol, or a class with proxies outside this cluster"
)

// usesNodePort reports whether the port of p may be a node port. A Tenant's cluster can have any range.
func (n *namespace) usesNodePort(p *lb.Pool) bool {
	return p.Port != lb.DiscardPort && (n.tenant != nil || defaultNodePorts.Contains(int32(p.Port)))
}

// canUseSockets reports whether the proxy can serve f in user space. It does not add an unannounced address
// for that, because the host would answer ARP requests for an address that another program manages.
func (b *Builder) canUseSockets(f *lb.Frontend) bool {
	a := f.ID.Address
	hasAddress := f.AssignAddress || f.Announce != "" || len(f.External) > 0 || b.isOwnAddress(a) || b.targetRules.local.Contains(a)
	return hasAddress && f.ID.Protocol != lb.SCTP
}

// missesLocalNodePort reports whether f has no way to reach the port of p on this host.
func (b *Builder) missesLocalNodePort(n *namespace, f *lb.Frontend, p *lb.Pool) bool {
	forwardsWithNAT := f.Forwarding == lb.ForwardNAT && !b.opts.BindsSockets
	return b.targetRules.local.EBPFServices && forwardsWithNAT && n.usesNodePort(p) && !b.canUseSockets(f)
}

// socketsBypassNodes returns lb.Fallback.BypassesNodes for the Nodes in g. If this host is one of them, its
// clients are served through sockets too.
func (b *Builder) socketsBypassNodes(n *namespace, g *lb.Group) bool {
	isOwn := func(t lb.Target) bool { return b.isOwnAddress(t.Address) }
	return b.targetRules.local.EBPFServices && n.isHubCluster() && !slices.ContainsFunc(g.Targets, isOwn)
}

// adaptToEBPF returns s, which may be nil, adapted to a host whose network plugin implements Services with eBPF in
// place of kube-proxy. On other hosts it returns s unchanged. See ebpfAdapter.adapt for the changes.
func (b *Builder) adaptToEBPF(n *namespace, s *lb.Snapshot) *lb.Snapshot {
	if s == nil || !b.targetRules.local.EBPFServices {
		return s
	}

	adapter := ebpfAdapter{builder: b, namespace: n, snapshot: s, hasLocal: map[lb.GroupID]bool{}}
	previous := cmp.Or(n.served, s).Frontends
	next := *s
	next.Frontends = slices.Clone(s.Frontends)
	for i, f := range s.Frontends {
		next.Frontends[i] = reuseFrontend(adapter.adapt(*f), previous)
	}

	problems := slices.Concat(s.Rejected, adapter.problems)
	slices.SortFunc(problems, lb.Problem.Compare)
	next.Rejected = slices.Compact(problems)
	return reuseSnapshot(n.served, &next)
}

// ebpfAdapter holds the state of one call to adaptToEBPF.
type ebpfAdapter struct {
	builder   *Builder
	namespace *namespace
	snapshot  *lb.Snapshot
	hasLocal  map[lb.GroupID]bool
	problems  []lb.Problem
}

func (a *ebpfAdapter) hasLocalTarget(p *lb.Pool) bool {
	found, isKnown := a.hasLocal[p.Group]
	if !isKnown {
		isLocal := func(t lb.Target) bool { return a.builder.isOwnAddress(t.Address) }
		found = slices.ContainsFunc(a.snapshot.Groups[p.Group].Targets, isLocal)
		a.hasLocal[p.Group] = found
	}
	return found
}

// adapt returns a copy of f that works on a host whose network plugin implements Services with eBPF. Direct
// forwarding to the host's own cluster becomes NAT. If a target is a node port of this host, the frontend uses a
// listening socket instead of kernel forwarding, where possible. Settings that are lost this way are reported as
// Problems.
func (a *ebpfAdapter) adapt(f lb.Frontend) *lb.Frontend {
	n := a.namespace
	for _, p := range a.snapshot.PoolsOf(&f) {
		isTarget := a.hasLocalTarget(p)
		isOwnCluster := isTarget || n.isHubCluster()
		if f.Forwarding != lb.ForwardNAT && isOwnCluster {
			a.degrade(&f, forwardingField, clusterv1.ReasonDirectForwardingBlocked, causeEBPFServices)
			f.Forwarding = lb.ForwardNAT
		}

		if isTarget && n.usesNodePort(p) && a.builder.canUseSockets(&f) {
			f.NeedsSockets = true
			if p.PreserveSourceIP && f.ProxyProtocol == 0 {
				a.degrade(&f, "spec.proxy.sourceIP", clusterv1.ReasonNotSupported, causeSourceNotPreserved)
			}
		}
	}

	f.AssignAddress = f.AssignAddress || f.Announce != "" || f.NeedsSockets && len(f.External) > 0
	return &f
}

func (a *ebpfAdapter) degrade(f *lb.Frontend, field, reason, message string) {
	object := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: a.namespace.name, Name: f.ID.LoadBalancer}
	a.problems = append(a.problems, lb.Problem{Object: object, Field: field, Effect: lb.Degraded, Reason: reason, Message: message})
}
