package translate

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/apimachinery/pkg/util/sets"
)

const kubeProxyHealthPort = 10256

// Fallbacks returns the evidence with which the health checker decides about a Node or API server whose check
// is inconclusive. For example, a Node's node ports can show that it is alive although a firewall blocks its
// health port. s is a tenant's part of a Config. The result combines a port only with the targets for which s
// permits it.
func (b *Builder) Fallbacks(id lb.TenantID, s *lb.Snapshot) lb.Fallbacks {
	n := b.namespaces[string(id)]
	if n == nil {
		return nil
	}

	c := fallbackCollector{
		builder:   b,
		namespace: n,
		snapshot:  s,
		byKey:     map[fallbackKey]*lb.Fallback{},
		portLists: map[portListKey]int{},
		result:    lb.Fallbacks{},
	}
	for _, f := range s.Frontends {
		l := n.loadBalancers[f.ID.LoadBalancer]
		if l == nil || l.object == nil {
			continue
		}
		for _, p := range s.PoolsOf(f) {
			c.add(p, f.ID.Protocol, v1alpha1.OriginOf(l.object), l.object)
		}
	}
	for _, r := range s.Routes {
		var origin v1alpha1.Origin
		if source := n.routes[routeKey(r.Name)]; source != nil && source.object != nil {
			origin = v1alpha1.OriginOf(source.object)
		}
		for _, pool := range slices.Sorted(maps.Keys(r.Backends)) {
			c.add(s.Pools[pool], lb.TCP, origin, nil)
		}
	}
	return c.result
}

type fallbackKey struct {
	group lb.GroupID
	check lb.Check
}

type portListKey struct {
	fallback        *lb.Fallback
	originNamespace string
}

type fallbackCollector struct {
	builder   *Builder
	namespace *namespace
	snapshot  *lb.Snapshot
	byKey     map[fallbackKey]*lb.Fallback
	// portLists holds indexes into Fallback.TCPPorts.
	portLists map[portListKey]int
	result    lb.Fallbacks
}

// add collects from pool p the evidence that decides an inconclusive health check (see lb.Fallback): its node
// port if the targets are Nodes, and their readiness if they are API servers. l is nil for the pool of a
// Route.
func (c *fallbackCollector) add(p *lb.Pool, protocol lb.Protocol, origin v1alpha1.Origin, l *clusterv1.LoadBalancer) {
	if p != nil && p.Check.Lenient {
		c.addAPIServers(p)
		return
	}
	if p == nil || !c.checksNodes(p) {
		return
	}

	key := fallbackKey{p.Group, p.Check}
	f := c.byKey[key]
	if f == nil {
		f = newFallback(c.snapshot.Groups[p.Group], l)
		f.BypassesNodes = c.builder.socketsBypassNodes(c.namespace, c.snapshot.Groups[p.Group])
		c.byKey[key] = f
		c.result[p.Check] = append(c.result[p.Check], f)
	}

	switch {
	case p.Port == lb.DiscardPort: // The Service has no node ports.
	case protocol == lb.TCP:
		c.addTCPPort(f, origin, p.Port)
	default:
		f.OtherPort = p.Port
	}
}

// addAPIServers records which API servers of pool p Cluster API does not report as ready. The health checker uses
// that when an API server's answer to a check is inconclusive (see lb.Fallback).
func (c *fallbackCollector) addAPIServers(p *lb.Pool) {
	key, group := fallbackKey{p.Group, p.Check}, c.snapshot.Groups[p.Group]
	if c.byKey[key] != nil || group == nil {
		return
	}

	f := newFallback(group, nil)
	for i := range group.Targets {
		if t := &group.Targets[i]; !t.Draining && !t.Ready {
			f.NotReady = append(f.NotReady, t.Address)
		}
	}
	if !p.FailOpen && len(f.NotReady) == len(f.Nodes) {
		f.NotReady = nil // Otherwise, a first Machine could never get the traffic that makes it ready.
	}
	c.byKey[key] = f
	c.result[p.Check] = append(c.result[p.Check], f)
}

// addTCPPort records a node port that can show whether a Node is alive when its health port is unreachable. The
// ports are grouped by the namespace of their origin in the tenant cluster.
func (c *fallbackCollector) addTCPPort(f *lb.Fallback, origin v1alpha1.Origin, port uint16) {
	key := portListKey{f, origin.Namespace}
	i, exists := c.portLists[key]
	if !exists {
		i = len(f.TCPPorts)
		c.portLists[key] = i
		f.TCPPorts = append(f.TCPPorts, nil)
	}
	f.TCPPorts[i] = append(f.TCPPorts[i], port)
}

// checksNodes reports whether the targets of p are Nodes with an HTTP health check, which kube-proxy or its
// replacement answers. It returns false for a pool without targets.
func (c *fallbackCollector) checksNodes(p *lb.Pool) bool {
	group := c.snapshot.Groups[p.Group]
	if p.Check.Kind != lb.CheckHTTP || group == nil || len(group.Targets) == 0 {
		return false
	}
	if p.Check.Port == kubeProxyHealthPort { // The copies for a MultiClusterService lack the label.
		return true
	}
	g := c.namespace.targetGroups[group.Targets[0].TargetGroup]
	return g != nil && v1alpha1.NamesNodes(g.object.Labels)
}

// newFallback starts the evidence for inconclusive health checks of g. It lists the targets that are not draining.
// If l, which may be nil, has its own health check, as with externalTrafficPolicy Local, it lists only the Nodes
// with a ready Pod. The caller adds the ports.
func newFallback(g *lb.Group, l *clusterv1.LoadBalancer) *lb.Fallback {
	f := &lb.Fallback{}
	ready := sets.New[string]()
	if l != nil && l.Spec.HealthCheck != nil {
		f.Local = true
		ready.Insert(strings.Split(l.Annotations[v1alpha1.AnnotationReadyTargets], ",")...)
	}

	for i := range g.Targets {
		if t := &g.Targets[i]; !t.Draining && (!f.Local || ready.Has(t.Name)) {
			f.Nodes = append(f.Nodes, t.Address)
		}
	}
	slices.SortFunc(f.Nodes, netip.Addr.Compare)
	return f
}
