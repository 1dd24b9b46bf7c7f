package translate

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"k8s.io/apimachinery/pkg/labels"
)

// These apply if neither the LoadBalancer nor its class sets a drain timeout.
const (
	defaultDrainTimeout = 5 * time.Minute
	// controlPlaneDrainTimeout is the default for control planes that proxies serve. Kubelets never close their
	// connections, so every drain takes this long. It exceeds kube-apiserver's default --request-timeout of 60s.
	controlPlaneDrainTimeout = 70 * time.Second
)

// inputs holds everything that the translation of one LoadBalancer depends on.
type inputs struct {
	object *clusterv1.LoadBalancer
	class  *v1alpha1.LoadBalancerClass
	// tenant is nil if the namespace has no Tenant.
	tenant  *v1alpha1.Tenant
	sockets []allocatedSocket
	proxy   *Options
	// maxDrain is the Tenant's limit on drain timeouts, or 0 for none.
	maxDrain time.Duration
	// selected holds the targets of spec.selector. It is nil if the LoadBalancer is rejected.
	selected     *targetSelection
	selectionFor func(labels.Selector) *targetSelection
}

// outputs is the result of translating one LoadBalancer.
type outputs struct {
	// frontends and httpFrontends are sorted by ID.
	frontends, httpFrontends []*lb.Frontend
	// pools holds the targets and forwarding settings that the frontends refer to, without
	// duplicates.
	pools              []*lb.Pool
	uses               usedSelections
	problems, rejected []lb.Problem
}

// belongsToPool reports whether the proxies in the named pool are responsible for l. If the class
// is missing or has no backend, it returns true for every pool.
func belongsToPool(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass, pool string) bool {
	if l.DeletionTimestamp != nil || BackendOf(l, class).Delegated {
		return false
	}
	return class == nil || class.Spec.Proxy == nil || class.Spec.Proxy.Pool == pool
}

// translateLoadBalancer builds the frontends and target pools of one LoadBalancer. problems is the
// result of Validate.
func translateLoadBalancer(in inputs, problems []lb.Problem) outputs {
	out := outputs{problems: problems}
	l := in.object
	f := &validator{object: lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: l.Namespace, Name: l.Name}}
	out.rejected = unknownSettings(f.object, l, in.class, in.tenant)
	if _, rejected := Rejection(problems); rejected || in.selected == nil {
		return out
	}
	out.uses = usedSelections{{selection: in.selected}}
	if in.selected.empty && NeedsTargets(l) {
		f.degrade("spec.selector", clusterv1.ReasonNoTargets,
			"no TargetGroup matches the selector, so connections are refused; label a TargetGroup, or correct the selector")
	}
	out.problems = append(slices.Clip(problems), f.problems...)

	if l.Spec.TrafficDistribution == clusterv1.PreferSameZone && in.proxy.Zone == "" {
		own := &validator{object: f.object}
		own.degrade("spec.trafficDistribution", clusterv1.ReasonNotSupported,
			"a proxy has no zone configured, so it sends traffic to all zones; ask the hub administrator to start the proxy with --zone")
		out.rejected = append(out.rejected, own.problems...)
	}
	out.rejected = append(out.rejected, in.externalProblems(f.object)...)

	sources, _ := parseSources(l.Spec.SourceRanges)
	for i, p := range Ports(l) {
		if _, rejected := PortRejection(problems, p); rejected {
			continue
		}
		x := f.forPort(p)
		for _, g := range in.sockets {
			if g.socket.Protocol != protocol(p) || g.socket.Port != portNumber(p.Port) {
				continue
			}
			switch {
			case g.socket.Address.IsUnspecified():
				x.reject(fmt.Sprintf("spec.ports[%d]", i), clusterv1.ReasonAddressNotLocal,
					"a proxy has no host address configured; ask the hub administrator to start the proxy with --address")
				continue
			case !g.won:
				x.reject(fmt.Sprintf("spec.ports[%d]", i), clusterv1.ReasonPortInUse,
					"%s is in use by another load balancer; use a different port or address", g.socket)
				continue
			}
			frontend := in.frontend(p, g, sources.forAddress(g.socket.Address))
			if g.arrivals != nil {
				in.receiveExternal(frontend, g.arrivals, x)
			}
			if httpMode(p) != "" {
				frontend.Shared = frontend.ID.Tenant == v1alpha1.SystemNamespace
				frontend.AllowUnderscoresInHeaders = allowsUnderscoresInHeaders(in.class)
				in.trustProxies(frontend, sources)
				out.httpFrontends = append(out.httpFrontends, frontend)
				continue
			}
			out.addPools(&in, p, frontend)
			out.frontends = append(out.frontends, frontend)
		}
		out.rejected = append(out.rejected, x.problems...)
	}
	out.rejected = append(out.rejected, out.uses.unknownSettings(f.object)...)
	for _, frontends := range [][]*lb.Frontend{out.frontends, out.httpFrontends} {
		slices.SortFunc(frontends, func(a, b *lb.Frontend) int { return a.ID.Compare(b.ID) })
	}
	return out
}

// addPools sets the Pool or Split of the frontend of port p, and adds the pools to o. A port without backends
// forwards to the targets that the LoadBalancer selects. A port with backends gets one pool for each, and
// splits its connections by weight and priority.
func (o *outputs) addPools(in *inputs, p clusterv1.Port, frontend *lb.Frontend) {
	f := familyOf(frontend.ID.Address)
	add := func(c *targetSelection, pool *lb.Pool) lb.PoolID {
		if !slices.ContainsFunc(o.pools, func(x *lb.Pool) bool { return x.ID == pool.ID }) {
			o.pools = append(o.pools, pool)
			o.uses.add(c, f)
		}
		return pool.ID
	}
	if len(p.Backends) == 0 {
		frontend.Pool = add(in.selected, in.pool(p, f, in.selected, p.TargetPort))
	}
	for _, b := range p.Backends {
		c := in.selectionFor(backendSelector(b))
		pool := in.pool(p, f, c, b.Port)
		// The ID does not depend on the backend's position, so that reordering keeps its connections.
		pool.ID += lb.PoolID(fmt.Sprintf("/%s/%d", c.key, pool.Port))
		pool.FailOpen = pool.FailOpen && b.Priority == 0
		frontend.Split = append(frontend.Split, lb.Share{
			Backend:  lb.BackendID{Tenant: frontend.ID.Tenant, Pool: add(c, pool)},
			Weight:   int(b.Weight),
			Priority: int(b.Priority),
		})
	}
}

// frontend builds the lb.Frontend for port p of the LoadBalancer on one allocated address. It also decides whether
// the proxy announces the address and adds it to the host. addPools sets the targets afterward.
func (in *inputs) frontend(p clusterv1.Port, g allocatedSocket, sources []netip.Prefix) *lb.Frontend {
	l := in.object
	var announce lb.AnnounceMode
	if in.proxy.Announce && !g.onHost {
		announce = AnnounceMode(in.class)
	}
	// Neighbors confirm an IPv6 address with unicast solicitations, which the host delivers only if
	// it has the address.
	needsAddress := announce != "" && (in.proxy.BindsSockets || httpMode(p) != "" || PortProxyProtocol(l, p) != 0) ||
		announce == lb.AnnounceLayer2 && g.socket.Address.Is6()
	return &lb.Frontend{
		ID: lb.FrontendID{
			Tenant: lb.TenantID(l.Namespace), LoadBalancer: l.Name,
			Address: g.socket.Address, Protocol: g.socket.Protocol, Port: g.socket.Port,
		},
		Name: p.Name, Mode: httpMode(p), Class: in.class.Name, Sources: sources,
		IdleTimeout:   firstDuration(0, l.Spec.IdleTimeout),
		ProxyProtocol: PortProxyProtocol(l, p),
		Forwarding:    in.forwarding(p, g),
		AssignAddress: in.class.Spec.Proxy.AssignAddresses && !g.onHost || needsAddress,
		Announce:      announce,
		TunnelEntry:   tenancy.IsTunnelEntry(l),
		ControlPlane:  l.Spec.Role == clusterv1.RoleControlPlane,

		PreviousHolder: in.selected.holders[g.socket.Address],
	}
}

// AnnounceMode returns how proxies announce the addresses of a class, which may be nil.
func AnnounceMode(class *v1alpha1.LoadBalancerClass) lb.AnnounceMode {
	switch {
	case class == nil || class.Spec.Proxy == nil || class.Spec.Proxy.Announce == v1alpha1.AnnounceNone:
		return ""
	case class.Spec.Proxy.Announce == v1alpha1.AnnounceBGP:
		return lb.AnnounceBGP
	}
	return lb.AnnounceLayer2
}

// DrainTimeout returns how long connections to a draining target may stay open. Zero means no
// limit.
func DrainTimeout(l *clusterv1.LoadBalancer, class *v1alpha1.LoadBalancerClass) time.Duration {
	fallback := defaultDrainTimeout
	if l.Spec.Role == clusterv1.RoleControlPlane && class != nil && class.Spec.Proxy != nil {
		fallback = controlPlaneDrainTimeout
	}
	return firstDuration(fallback, l.Spec.DrainTimeout, defaultsOf(class).DrainTimeout)
}

// defaultsOf returns class.Spec.Defaults, or the zero value if the class or its defaults are nil.
func defaultsOf(class *v1alpha1.LoadBalancerClass) v1alpha1.ClassDefaults {
	if class == nil || class.Spec.Defaults == nil {
		return v1alpha1.ClassDefaults{}
	}
	return *class.Spec.Defaults
}

// pool returns the targets and forwarding settings for a port and an IP family.
func (in *inputs) pool(p clusterv1.Port, f family, c *targetSelection, targetPort int32) *lb.Pool {
	l := in.object
	out := &lb.Pool{
		ID:    lb.PoolID(fmt.Sprintf("%s/%s/%d/%s", l.Name, protocol(p), p.Port, f.name())),
		Group: groupID(f, c.key), Port: portNumber(cmp.Or(targetPort, p.Port)), Hash: lb.HashFlow,
		FailOpen:         l.Spec.FailOpen == nil || *l.Spec.FailOpen,
		PreserveSourceIP: in.class.Spec.Proxy.SourceIP == v1alpha1.SourceIPPreserve && !in.isExternal() && !tenancy.IsTunnelEntry(l),
		DrainTimeout:     capDrain(DrainTimeout(l, in.class), in.maxDrain),
	}
	if l.Spec.SessionAffinity == clusterv1.SessionAffinityClientIP {
		out.Hash = lb.HashClientIP
	}
	if l.Spec.TrafficDistribution == clusterv1.PreferSameZone {
		out.Zone = in.proxy.Zone
	}
	out.Check = effectiveCheck(protocol(p), out.Port, apiServerPort(l),
		validOrNil(l.Spec.HealthCheck), c.check, validOrNil(defaultsOf(in.class).HealthCheck))
	out.Check = forTenant(out.Check, l.Namespace)
	if ProbesDisabled(l) {
		skipProbes(out, validOrNil(l.Spec.HealthCheck))
	}
	if out.Check.Kind != lb.CheckNone {
		out.Check.ProxyProtocol = checkProxyProtocol(l, out.Check.Port)
	}
	return out
}

// reuse replaces unchanged frontends and pools with the pointers from old. It reports whether the frontends,
// pools and problems changed. Unchanged parts must keep their pointers, so that comparing two configurations
// stays cheap.
func (o *outputs) reuse(old *outputs) (frontends, pools, problems bool) {
	kept := 0
	for i, f := range o.frontends {
		at, found := slices.BinarySearchFunc(old.frontends, f, func(a, b *lb.Frontend) int { return a.ID.Compare(b.ID) })
		if found && old.frontends[at].Equal(f) {
			o.frontends[i] = old.frontends[at]
			kept++
		}
	}
	frontends = kept != len(o.frontends) || kept != len(old.frontends)
	kept = 0
	for i, p := range o.pools {
		at := slices.IndexFunc(old.pools, func(x *lb.Pool) bool { return x.ID == p.ID })
		if at >= 0 && old.pools[at].Equal(p) {
			o.pools[i] = old.pools[at]
			kept++
		}
	}
	pools = kept != len(o.pools) || kept != len(old.pools)
	problems = !slices.Equal(o.problems, old.problems) || !slices.Equal(o.rejected, old.rejected)
	return frontends, pools, problems
}

func allowsUnderscoresInHeaders(class *v1alpha1.LoadBalancerClass) bool {
	return class != nil && class.Spec.Ingress != nil && class.Spec.Ingress.AllowUnderscoresInHeaders
}
