package gateway

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// desired holds the LoadBalancers and Routes that the affected objects need.
type desired struct {
	loadBalancers map[graph.HubID]*clusterv1.LoadBalancer
	routes        map[graph.HubID]*v1alpha1.Route
	// origins holds the origins of the hub objects that each of them may refer to.
	origins map[client.Object][]string
	// postponed holds the objects that wait for a backend, unless they tighten access. The value is when
	// to check again, or 0.
	postponed map[client.Object]time.Duration
	// bindings holds the routes whose backends each object forwards to.
	bindings map[client.Object][]*graph.Binding
	// takeovers holds the objects that the previous cluster keeps serving, with the cause.
	takeovers map[client.Object]*diagnostic.Problem
	// opening holds the Routes in which a backend lacks targets until a probe ends, and when to check again.
	opening map[*v1alpha1.Route]time.Duration
	// inUse caches the results of isInUse.
	inUse map[*resolvedPort]bool
	// nodePortWait returns when to check a closed node port again, or 0.
	nodePortWait func(*syncer.NodePort) time.Duration
	ports        resolvedPorts
	// currentRoutes holds the Routes in the hub, by name.
	currentRoutes map[string]*v1alpha1.Route
	// earlier is from the previous reconciles.
	earlier postponements
}

// desired returns the LoadBalancers of all Gateways, and the hub Routes for their listeners and for the routes
// that have changed. A rejected Gateway keeps its LoadBalancer without ports. resolvePorts must have found the
// targets of the backends.
func (m *model) desired(ports resolvedPorts, nodePortWait func(*syncer.NodePort) time.Duration, earlier postponements) *desired {
	d := &desired{
		nodePortWait:  nodePortWait,
		ports:         ports,
		currentRoutes: m.hubState.routes,
		earlier:       earlier,
		loadBalancers: map[graph.HubID]*clusterv1.LoadBalancer{},
		routes:        map[graph.HubID]*v1alpha1.Route{},
		origins:       map[client.Object][]string{},
		postponed:     map[client.Object]time.Duration{},
		bindings:      map[client.Object][]*graph.Binding{},
		takeovers:     map[client.Object]*diagnostic.Problem{},
		opening:       map[*v1alpha1.Route]time.Duration{},
		inUse:         map[*resolvedPort]bool{},
	}
	for _, g := range m.Gateways {
		if g.Rejected == nil {
			d.addLoadBalancer(g)
			d.addListenerRoutes(g)
		} else if g.Current != nil {
			// A mistake must not cost the Gateway its address.
			d.loadBalancers[g.HubID()] = withoutPorts(g.Current)
		}
	}
	for _, r := range affectedAmong(m, m.Routes) {
		for _, b := range r.Bindings {
			if len(b.Hosts) > 0 {
				d.addBindingRoute(b, graph.FindOwn(m.hubState.routes, b.HubID()))
			}
		}
	}
	for _, next := range d.routes {
		for name := range routespec.Certificates(next) {
			if copied := m.Certificates[name]; copied != nil {
				d.allow(next, hubname.OriginOf(copied))
			}
		}
	}
	return d
}

// allow lets o refer to the hub objects of an origin.
func (d *desired) allow(o client.Object, origin string) { d.origins[o] = append(d.origins[o], origin) }

// withoutPorts returns the desired state for a LoadBalancer that must serve no traffic but keep its address,
// for example because its Gateway is invalid or missing. Deleting it would release the address.
func withoutPorts(current *clusterv1.LoadBalancer) *clusterv1.LoadBalancer {
	annotations := map[string]string{}
	for _, key := range []string{v1alpha1.AnnotationOrigin, v1alpha1.AnnotationOriginUID, v1alpha1.AnnotationClass} {
		if value := current.Annotations[key]; value != "" {
			annotations[key] = value
		}
	}
	spec := current.Spec
	spec.Ports = nil
	return syncer.LoadBalancer(current.Name, annotations, spec)
}

// addLoadBalancer adds the LoadBalancer for an accepted Gateway. It has one port for each distinct protocol and port
// number among the listeners of the Gateway and its ListenerSets.
func (d *desired) addLoadBalancer(g *graph.Gateway) {
	next := syncer.LoadBalancer(g.HubName(), originAnnotations(graph.KindGateway, g), g.LoadBalancer)
	next.Spec.ClassName = g.Class.Class
	next.Spec.PublishedAddresses = g.PublishedAddresses()
	g.Class.Annotate(next.Annotations, lbclass.CurrentOf(g.Current))
	d.loadBalancers[g.HubID()] = next

	added := sets.New[graph.Socket]()
	for _, p := range g.AllParents() {
		for _, l := range p.Listeners {
			at := l.Socket()
			if !l.HasPort() || added.Has(at) {
				continue
			}
			added.Insert(at)

			name := strings.ToLower(fmt.Sprintf("%s-%d", at.Protocol, at.Port))
			port := clusterv1.Port{Name: name, Protocol: at.Protocol, Port: at.Port, Mode: l.Mode}
			if l.IsLayer4() {
				port.Backends = d.portBackends(next, l)
			}
			next.Spec.Ports = append(next.Spec.Ports, port)
		}
	}
}

// portBackends returns the backends of a TCP or UDP listener of next. The oldest route gets all traffic.
// A backend without a selector refuses its share.
func (d *desired) portBackends(next *clusterv1.LoadBalancer, l *graph.Listener) (backends []clusterv1.PortBackend) {
	if len(l.Routes) == 0 || l.Invalid != nil || l.Closed != nil {
		return []clusterv1.PortBackend{{Weight: 1}}
	}
	g := l.Parent.Gateway
	b := l.Routes[0].BindingTo(g)
	d.bindings[next] = append(d.bindings[next], b)
	for _, share := range b.Shares {
		out := clusterv1.PortBackend{Weight: share.Weight}
		if used, valid := b.Backends[share.Backend]; valid {
			port := d.ports.of(used.Port)
			d.allow(next, port.origin())
			targets := port.routeBackend()
			out.Selector = targets.Selector
			out.Port = targets.Port
			d.postponeUntilReady(next, port, loadBalancerTargetPorts(g.Current))
		}
		backends = append(backends, out)
	}
	return backends
}

// addListenerRoutes adds a hub Route without rules for the Gateway and for each of its ListenerSets. It tells
// the proxies the hostnames, certificates and TLS settings of their HTTP, HTTPS and TLS listeners, to which the
// Routes with rules refer.
func (d *desired) addListenerRoutes(g *graph.Gateway) {
	for _, p := range g.AllParents() {
		var listeners []v1alpha1.RouteListener
		for _, l := range p.Listeners {
			if l.HasPort() && !l.IsLayer4() {
				listeners = append(listeners, l.Declared)
			}
		}
		if len(listeners) > 0 {
			next := d.addRoute(p.HubName(), p.Kind, p, g)
			next.Spec.Listeners = listeners
		}
	}
}

// addBindingRoute adds the hub Route that serves one HTTPRoute, GRPCRoute or TLSRoute on one Gateway. It also records
// whether the write must wait for a backend, such as a node port that is not open yet. current is the Route in the
// hub, or nil.
func (d *desired) addBindingRoute(b *graph.Binding, current *v1alpha1.Route) {
	next := d.addRoute(b.HubName(), b.Route.Kind, b.Route, b.Gateway)
	next.Spec.VirtualHosts = b.Hosts
	d.bindings[next] = []*graph.Binding{b}
	d.addOverflowRoutes(b, next)
	// An empty value withdraws the consent.
	next.Annotations[v1alpha1.AnnotationMultiCluster] = b.Route.GetAnnotations()[v1alpha1.AnnotationMultiCluster]

	portsInUse := routeTargetPorts(current)
	for _, name := range slices.Sorted(maps.Keys(b.Backends)) {
		used := b.Backends[name]
		port := d.ports.of(used.Port)
		d.allow(next, port.origin())
		out := routespec.NewBackend(name, used.Settings, port.routeBackend())
		if b.Route.Kind == graph.KindGRPCRoute && !used.OfPolicy {
			out.Protocol = graph.GRPCProtocol(out.Protocol)
		}

		// A probe can end at any time. In this order, that cannot cause a needless write without targets.
		d.postponeUntilReady(next, port, portsInUse)
		gate := routing.NodePortGate{
			Current: current,
			Wait:    d.nodePortWait,
			InUse:   func(int32) bool { return d.isInUse(port) },
		}
		if wait := gate.Apply(&out, port.NodePort); wait > 0 {
			d.opening[next] = syncer.Soonest(d.opening[next], wait)
		}
		next.Spec.Backends = append(next.Spec.Backends, out)
	}
	if b.Route.Kind == graph.KindGRPCRoute {
		next.Spec = *next.Spec.DeepCopy() // The rules belong to the model.
		graph.AdaptToGRPC(&next.Spec)
	}
}

// isInUse reports whether a Route in the hub already sends requests to the node port of port. Another Route then need
// not wait for that node port to open. The result is cached for the reconcile.
func (d *desired) isInUse(port *resolvedPort) bool {
	if inUse, known := d.inUse[port]; known {
		return inUse
	}

	usesPort := func(b *graph.Binding) bool {
		return routing.UsesNodePort(graph.FindOwn(d.currentRoutes, b.HubID()), port.Backend.Port)
	}
	d.inUse[port] = slices.ContainsFunc(port.Routes.UnsortedList(), func(r *graph.Route) bool {
		return slices.ContainsFunc(r.Bindings, usesPort)
	})
	return d.inUse[port]
}

// addRoute adds an empty Route on the LoadBalancer of g, for a tenant object of the given kind.
func (d *desired) addRoute(name, kind string, origin client.Object, g *graph.Gateway) *v1alpha1.Route {
	next := &v1alpha1.Route{
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: originAnnotations(kind, origin)},
		Spec: v1alpha1.RouteSpec{
			ClassName:    g.Class.Class,
			LoadBalancer: g.HubName(),
			Precedence:   routespec.Precedence(origin),
		},
	}
	d.routes[graph.HubIDOf(next)] = next
	d.allow(next, g.HubID().Origin)
	return next
}

// postponeUntilReady postpones the write of o while port is unresolved, or is a new node port that may
// still be closed. portsInUse holds the target ports of o in the hub, for which waiting gains nothing.
func (d *desired) postponeUntilReady(o client.Object, port *resolvedPort, portsInUse []int32) {
	var wait time.Duration
	if !slices.Contains(portsInUse, port.routeBackend().Port) && !d.earlier.isOverdue(o) {
		wait = d.nodePortWait(port.NodePort)
	}
	if !port.resolved || wait > 0 {
		d.postponed[o] = syncer.Soonest(d.postponed[o], wait)
	}
}

func (d *desired) isPostponed(o client.Object) bool {
	_, postponed := d.postponed[o]
	return postponed
}

// loadBalancerTargetPorts returns the backend ports that a Gateway's LoadBalancer already uses in the hub. The
// agent delays a write while a new node port may still be closed, but need not wait for these. l may be nil.
func loadBalancerTargetPorts(l *clusterv1.LoadBalancer) (ports []int32) {
	if l == nil {
		return nil
	}
	for _, port := range l.Spec.Ports {
		for _, backend := range port.Backends {
			ports = append(ports, backend.Port)
		}
	}
	return ports
}

func routeTargetPorts(r *v1alpha1.Route) (ports []int32) {
	if r == nil {
		return nil
	}
	for _, backend := range r.Spec.Backends {
		ports = append(ports, backend.Port)
	}
	return ports
}

// addOverflowRoutes moves the virtual hosts that exceed the schema's limit from first to further Routes.
// Only the denials of an oversized route can be so many.
func (d *desired) addOverflowRoutes(b *graph.Binding, first *v1alpha1.Route) {
	chunks := slices.Collect(slices.Chunk(first.Spec.VirtualHosts, routespec.MaxVirtualHosts))
	first.Spec.VirtualHosts = chunks[0]
	for i, hosts := range chunks[1:] {
		name := hubname.Hashed(b.Route.GetName(), first.Name, i)
		d.addRoute(name, b.Route.Kind, b.Route, b.Gateway).Spec.VirtualHosts = hosts
	}
}
