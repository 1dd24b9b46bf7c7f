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
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/lbaddress"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// desired holds the LoadBalancers and Routes that the subjects of a pass need.
type desired struct {
	loadBalancers map[hubID]*clusterv1.LoadBalancer
	routes        map[hubID]*v1alpha1.Route
	// origins holds the origins of the hub objects that each of them may refer to.
	origins map[client.Object][]string
	// postponed holds the objects that wait for a backend, unless they tighten access. The value is when
	// to check again, or 0.
	postponed map[client.Object]time.Duration
	// opening holds the Routes in which a backend lacks targets until a probe ends, and when to check again.
	opening map[*v1alpha1.Route]time.Duration
	// inUse caches the results of isInUse.
	inUse map[*servicePort]bool
	// nodePortWait returns when to check a closed node port again, or 0.
	nodePortWait func(*syncer.NodePort) time.Duration
	// earlier is from the previous passes.
	earlier postponements
}

// desired returns the LoadBalancers of all Gateways, and the hub Routes for their listeners and for the routes
// that have changed. A rejected Gateway keeps its LoadBalancer without ports. resolvePorts must have found the
// targets of the backends.
func (m *model) desired(nodePortWait func(*syncer.NodePort) time.Duration, earlier postponements) *desired {
	d := &desired{
		nodePortWait:  nodePortWait,
		earlier:       earlier,
		loadBalancers: map[hubID]*clusterv1.LoadBalancer{},
		routes:        map[hubID]*v1alpha1.Route{},
		origins:       map[client.Object][]string{},
		postponed:     map[client.Object]time.Duration{},
		opening:       map[*v1alpha1.Route]time.Duration{},
		inUse:         map[*servicePort]bool{},
	}
	for _, g := range m.gateways {
		if g.rejected == nil {
			d.addLoadBalancer(g)
			d.addListenerRoutes(g)
		} else if g.current != nil {
			// A mistake must not cost the Gateway its address.
			d.loadBalancers[g.hubID()] = withoutPorts(g.current)
		}
	}
	for _, r := range affectedAmong(m, m.routes) {
		for _, b := range r.bindings {
			if len(b.hosts) > 0 {
				d.addBindingRoute(b, findOwn(m.hub.routes, b.hubID()))
			}
		}
	}
	for _, next := range d.routes {
		for name := range routespec.Certificates(next) {
			if copied := m.certificates[name]; copied != nil {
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
func (d *desired) addLoadBalancer(g *gateway) {
	next := syncer.LoadBalancer(g.hubName(), originAnnotations(kindGateway, g), g.loadBalancer)
	next.Spec.ClassName = g.class.Class
	next.Spec.PublishedAddresses = g.publishedAddresses()
	g.class.Annotate(next.Annotations, lbclass.CurrentOf(g.current))
	d.loadBalancers[g.hubID()] = next

	added := sets.New[socket]()
	for _, p := range g.allParents() {
		for _, l := range p.listeners {
			at := l.socket()
			if !l.hasPort() || added.Has(at) {
				continue
			}
			added.Insert(at)

			name := strings.ToLower(fmt.Sprintf("%s-%d", at.protocol, at.port))
			port := clusterv1.Port{Name: name, Protocol: at.protocol, Port: at.port, Mode: l.mode}
			if l.isLayer4() {
				port.Backends = d.portBackends(next, l)
			}
			next.Spec.Ports = append(next.Spec.Ports, port)
		}
	}
}

// publishedAddresses returns spec.publishedAddresses for the Gateway's LoadBalancer. A new LoadBalancer gets
// the IP addresses in the Gateway's status, so that one that was lost in a hub restore gets them back. An
// existing one keeps its value.
func (g *gateway) publishedAddresses() (addresses []string) {
	if g.current != nil {
		return g.current.Spec.PublishedAddresses
	}
	for _, address := range g.status.Addresses {
		if ip, err := lbaddress.Parse(address.Value); err == nil { // Another implementation may have left a hostname.
			addresses = append(addresses, ip.String())
		}
	}
	return addresses[:min(len(addresses), lbaddress.MaxRequests)]
}

// portBackends returns the backends of a TCP or UDP listener of next. The oldest route gets all traffic.
// A backend without a selector refuses its share.
func (d *desired) portBackends(next *clusterv1.LoadBalancer, l *listener) (backends []clusterv1.PortBackend) {
	if len(l.routes) == 0 || l.invalid != nil || l.closed != nil {
		return []clusterv1.PortBackend{{Weight: 1}}
	}
	g := l.parent.gateway
	b := l.routes[0].bindingTo(g)
	for _, share := range b.shares {
		out := clusterv1.PortBackend{Weight: share.Weight}
		if used, valid := b.backends[share.Backend]; valid {
			d.allow(next, used.port.origin())
			targets := used.port.routeBackend()
			out.Selector = targets.Selector
			out.Port = targets.Port
			d.postponeUntilReady(next, used.port, loadBalancerTargetPorts(g.current))
		}
		backends = append(backends, out)
	}
	return backends
}

// addListenerRoutes adds a hub Route without rules for the Gateway and for each of its ListenerSets. It tells
// the proxies the hostnames, certificates and TLS settings of their HTTP, HTTPS and TLS listeners, to which the
// Routes with rules refer.
func (d *desired) addListenerRoutes(g *gateway) {
	for _, p := range g.allParents() {
		var listeners []v1alpha1.RouteListener
		for _, l := range p.listeners {
			if l.hasPort() && !l.isLayer4() {
				listeners = append(listeners, l.declared)
			}
		}
		if len(listeners) > 0 {
			next := d.addRoute(p.hubName(), p.kind, p, g)
			next.Spec.Listeners = listeners
		}
	}
}

// addBindingRoute adds the hub Route that serves one HTTPRoute, GRPCRoute or TLSRoute on one Gateway. It also records
// whether the write must wait for a backend, such as a node port that is not open yet. current is the Route in the
// hub, or nil.
func (d *desired) addBindingRoute(b *binding, current *v1alpha1.Route) {
	next := d.addRoute(b.hubName(), b.route.kind, b.route, b.gateway)
	next.Spec.VirtualHosts = b.hosts
	d.addOverflowRoutes(b, next)
	// An empty value withdraws the consent.
	next.Annotations[v1alpha1.AnnotationMultiCluster] = b.route.GetAnnotations()[v1alpha1.AnnotationMultiCluster]

	portsInUse := routeTargetPorts(current)
	for _, name := range slices.Sorted(maps.Keys(b.backends)) {
		used := b.backends[name]
		d.allow(next, used.port.origin())
		out := used.port.routeBackend()
		out.Name = name
		out.TLS = used.tls
		out.Balancing = used.balancing
		if b.route.kind == kindGRPC && !used.ofPolicy {
			out.Protocol = grpcProtocol(out.Protocol)
		}

		// A probe can end at any time. In this order, that cannot cause a needless write without targets.
		d.postponeUntilReady(next, used.port, portsInUse)
		gate := routing.NodePortGate{
			Current: current,
			Wait:    d.nodePortWait,
			InUse:   func(int32) bool { return d.isInUse(used.port) },
		}
		if wait := gate.Apply(&out, used.port.NodePort); wait > 0 {
			d.opening[next] = syncer.Soonest(d.opening[next], wait)
		}
		next.Spec.Backends = append(next.Spec.Backends, out)
	}
	if b.route.kind == kindGRPC {
		next.Spec = *next.Spec.DeepCopy() // The rules belong to the model.
		makeInvalidSharesUnavailable(&next.Spec)
		acceptGRPCWeb(&next.Spec)
	}
}

// isInUse reports whether a Route in the hub already sends requests to the node port of port. Another Route then need
// not wait for that node port to open. The result is cached for the pass.
func (d *desired) isInUse(port *servicePort) bool {
	if inUse, known := d.inUse[port]; known {
		return inUse
	}

	usesPort := func(b *binding) bool {
		return routing.UsesNodePort(findOwn(b.model.hub.routes, b.hubID()), port.Backend.Port)
	}
	d.inUse[port] = slices.ContainsFunc(port.routes.UnsortedList(), func(r *route) bool {
		return slices.ContainsFunc(r.bindings, usesPort)
	})
	return d.inUse[port]
}

// addRoute adds an empty Route on the LoadBalancer of g, for a tenant object of the given kind.
func (d *desired) addRoute(name, kind string, origin client.Object, g *gateway) *v1alpha1.Route {
	next := &v1alpha1.Route{
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: originAnnotations(kind, origin)},
		Spec: v1alpha1.RouteSpec{
			ClassName:    g.class.Class,
			LoadBalancer: g.hubName(),
			Precedence:   routespec.Precedence(origin),
		},
	}
	d.routes[hubIDOf(next)] = next
	d.allow(next, g.hubID().origin)
	return next
}

// postponeUntilReady postpones the write of o while port is unresolved, or is a new node port that may
// still be closed. portsInUse holds the target ports of o in the hub, for which waiting gains nothing.
func (d *desired) postponeUntilReady(o client.Object, port *servicePort, portsInUse []int32) {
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
