package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// These kinds in origin annotations keep the source's objects apart from those for Ingresses.
const originSecret, originService = "GatewaySecret", "GatewayService"

// hubState holds the source's objects in the hub by name. They must not be modified.
type hubState struct {
	loadBalancers map[string]*clusterv1.LoadBalancer
	routes        map[string]*v1alpha1.Route
	certificates  map[string]*v1alpha1.RouteCertificate
	groups        map[string]*v1alpha1.TargetGroup
}

// owned reports whether the source created a hub object.
func owned(o client.Object) bool {
	kind, _, _ := strings.Cut(o.GetAnnotations()[v1alpha1.AnnotationOrigin], "/")
	return slices.Contains([]string{kindGateway, kindListenerSet, kindHTTP, kindGRPC, kindTLS, originSecret, originService}, kind)
}

func readHub(ctx context.Context, from client.Reader, namespace string) (*hubState, error) {
	var h hubState
	return &h, errors.Join(
		listOwned(ctx, from, namespace, &clusterv1.LoadBalancerList{}, &h.loadBalancers), listOwned(ctx, from, namespace, &v1alpha1.RouteList{}, &h.routes),
		listOwned(ctx, from, namespace, &v1alpha1.RouteCertificateList{}, &h.certificates), listOwned(ctx, from, namespace, &v1alpha1.TargetGroupList{}, &h.groups))
}

func listOwned[T syncer.Object](ctx context.Context, from client.Reader, namespace string, list client.ObjectList, into *map[string]T) error {
	all, err := syncer.List[T](ctx, from, list, client.InNamespace(namespace))
	*into = map[string]T{}
	for key, o := range all {
		if owned(o) {
			(*into)[key.Name] = o
		}
	}
	return err
}

// desired holds the LoadBalancers and Routes that the model needs, by name.
type desired struct {
	loadBalancers map[string]*clusterv1.LoadBalancer
	routes        map[string]*v1alpha1.Route
	// postponed holds the objects that wait for a backend.
	postponed    map[client.Object]bool
	requeueAfter time.Duration
}

func originAnnotations(kind string, o client.Object) map[string]string {
	return map[string]string{v1alpha1.AnnotationOrigin: routing.OriginOf(kind, keyOf(o)), v1alpha1.AnnotationOriginUID: string(o.GetUID())}
}

// desired returns the hub objects.
func (m *model) desired() *desired {
	d := &desired{loadBalancers: map[string]*clusterv1.LoadBalancer{}, routes: map[string]*v1alpha1.Route{}, postponed: map[client.Object]bool{}}
	for _, g := range m.gateways {
		current := m.hub.loadBalancers[g.hubName()]
		if g.rejected != nil {
			if current != nil { // A mistake must not cost the Gateway its address.
				d.loadBalancers[current.Name] = closed(current)
			}
			continue
		}
		d.addLoadBalancer(g, current)
		for _, p := range g.all() {
			var listeners []v1alpha1.RouteListener
			for _, l := range p.listeners {
				if l.open() && !l.layer4() {
					listeners = append(listeners, l.declared)
				}
			}
			if len(listeners) > 0 {
				d.addRoute(p.hubName(), p.kind, p, g).Spec.Listeners = listeners
			}
		}
	}
	for _, r := range m.routes {
		for _, b := range r.bindings {
			if len(b.hosts) > 0 {
				d.addBinding(b, m.hub.routes[b.hubName()])
			}
		}
	}
	return d
}

// closed returns l without ports. It keeps its address.
func closed(l *clusterv1.LoadBalancer) *clusterv1.LoadBalancer {
	spec := l.Spec
	spec.Ports = nil
	return syncer.LoadBalancer(l.Name, map[string]string{
		v1alpha1.AnnotationOrigin: l.Annotations[v1alpha1.AnnotationOrigin], v1alpha1.AnnotationOriginUID: l.Annotations[v1alpha1.AnnotationOriginUID],
	}, spec)
}

func (d *desired) addRoute(name, kind string, o client.Object, g *gateway) *v1alpha1.Route {
	d.routes[name] = &v1alpha1.Route{
		ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: originAnnotations(kind, o)},
		Spec:       v1alpha1.RouteSpec{ClassName: g.loadBalancer.ClassName, LoadBalancer: g.hubName(), Precedence: routing.Precedence(o)},
	}
	return d.routes[name]
}

// await postpones the write of o while p is unresolved, or is a new node port that may be closed.
func (d *desired) await(o client.Object, p *servicePort, inUse bool) {
	if !p.resolved || p.NodePortWait > 0 && !inUse {
		d.postponed[o], d.requeueAfter = true, syncer.Soonest(d.requeueAfter, p.NodePortWait)
	}
}

// targets returns the backend for p. One that cannot be used selects no targets.
func (p *servicePort) targets() v1alpha1.RouteBackend {
	if p.Backend.Port == 0 {
		return v1alpha1.RouteBackend{Selector: map[string]string{v1alpha1.LabelPods: "none"}, Port: p.port.Port}
	}
	return p.Backend
}

func (d *desired) addBinding(b *binding, current *v1alpha1.Route) {
	r := d.addRoute(b.hubName(), b.route.kind, b.route, b.gateway)
	r.Spec.VirtualHosts = b.hosts
	r.Annotations[v1alpha1.AnnotationMultiCluster] = b.route.GetAnnotations()[v1alpha1.AnnotationMultiCluster] // An empty value withdraws the consent.
	for _, name := range slices.Sorted(maps.Keys(b.backends)) {
		use := b.backends[name]
		out := use.port.targets()
		out.Name, out.TLS = name, use.tls
		if b.route.kind == kindGRPC {
			out.Protocol = cmp.Or(map[v1alpha1.BackendProtocol]v1alpha1.BackendProtocol{v1alpha1.BackendHTTPS: v1alpha1.BackendHTTP2TLS}[out.Protocol], v1alpha1.BackendHTTP2)
		}
		r.Spec.Backends = append(r.Spec.Backends, out)
		d.await(r, use.port, current != nil && slices.ContainsFunc(current.Spec.Backends, func(old v1alpha1.RouteBackend) bool { return old.Port == out.Port }))
	}
}

func (d *desired) addLoadBalancer(g *gateway, current *clusterv1.LoadBalancer) {
	l := syncer.LoadBalancer(g.hubName(), originAnnotations(kindGateway, g), g.loadBalancer)
	d.loadBalancers[l.Name] = l
	inUse := map[int32]bool{}
	if current != nil {
		l.Spec.PublishedAddresses = current.Spec.PublishedAddresses
		for _, p := range current.Spec.Ports {
			for _, b := range p.Backends {
				inUse[b.Port] = true
			}
		}
	} else {
		// A LoadBalancer that was lost in a hub restore gets its addresses back.
		for _, a := range g.status().Addresses {
			l.Spec.PublishedAddresses = append(l.Spec.PublishedAddresses, a.Value)
		}
	}
	seen := map[socket]bool{}
	for _, p := range g.all() {
		for _, listener := range p.listeners {
			at := listener.socket()
			if !listener.open() || seen[at] {
				continue
			}
			seen[at] = true
			port := clusterv1.Port{Name: strings.ToLower(fmt.Sprintf("%s-%d", at.protocol, at.port)), Protocol: at.protocol, Port: at.port, Mode: listener.mode}
			if listener.layer4() && len(listener.routes) == 0 {
				port.Backends = []clusterv1.PortBackend{{Weight: 1}}
			} else if listener.layer4() {
				b := listener.routes[0].bindingTo(g) // The oldest route gets all connections.
				for _, share := range b.shares {
					out := clusterv1.PortBackend{Weight: share.Weight}
					if use, ok := b.backends[share.Backend]; ok {
						out.Selector, out.Port = use.port.targets().Selector, use.port.targets().Port
						d.await(l, use.port, inUse[out.Port])
					}
					port.Backends = append(port.Backends, out)
				}
			}
			l.Spec.Ports = append(l.Spec.Ports, port)
		}
	}
}

// fallback returns the Route to write if the hub rejects next. It is current without the backends and
// listener settings that next lacks, because their use may have been revoked.
func fallback(current, next *v1alpha1.Route) *v1alpha1.Route {
	out := &v1alpha1.Route{ObjectMeta: next.ObjectMeta, Spec: current.Spec}
	out.Spec.Listeners = slices.Clone(current.Spec.Listeners)
	for i, l := range out.Spec.Listeners {
		if !slices.Contains(next.Spec.Listeners, l) {
			out.Spec.Listeners[i] = v1alpha1.RouteListener{ListenerReference: l.ListenerReference}
		}
	}
	out.Spec.Backends = slices.DeleteFunc(slices.Clone(current.Spec.Backends), func(old v1alpha1.RouteBackend) bool {
		return !slices.ContainsFunc(next.Spec.Backends, func(b v1alpha1.RouteBackend) bool { return b.Name == old.Name })
	})
	return out
}
