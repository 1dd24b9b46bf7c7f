package hollow

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
)

// StateAnnotation injects failures. On a Node, "dead" closes the listeners and stops the heartbeats
// but keeps established connections. On a Pod, "unready" sets the Ready condition to False.
// Removing the annotation ends the failure.
const StateAnnotation = "hollow.fairlead.dev/state"

// Values of StateAnnotation.
const (
	StateDead    = "dead"
	StateUnready = "unready"
)

// NodeSpec describes a simulated node.
type NodeSpec struct {
	Name string
	// Address is the node's IPv4 InternalIP. It must be a loopback address or be assigned to this
	// host.
	Address netip.Addr
	// Address6 is an optional IPv6 address that makes the node and its Pods dual-stack.
	Address6 netip.Addr
	// Zone, if not empty, becomes the label topology.kubernetes.io/zone.
	Zone string
	// HealthzPort is the port of kube-proxy's health endpoint.
	HealthzPort uint16
}

// ParseNodeSpec parses a --node value of the form NAME=IPv4[,IPv6][,zone=ZONE].
func ParseNodeSpec(s string) (NodeSpec, error) {
	errInvalid := fmt.Errorf("--node %q: want NAME=IPv4[,IPv6][,zone=ZONE]", s)
	name, rest, _ := strings.Cut(s, "=")
	fields := strings.Split(rest, ",")
	address, err := netip.ParseAddr(fields[0])
	if name == "" || err != nil || !address.Is4() {
		return NodeSpec{}, errInvalid
	}
	n := NodeSpec{Name: name, Address: address}
	for _, field := range fields[1:] {
		zone, isZone := strings.CutPrefix(field, "zone=")
		address, err := netip.ParseAddr(field)
		switch {
		case isZone && n.Zone == "":
			n.Zone = zone
		case err == nil && address.Is6() && !address.Is4In6() && !n.Address6.IsValid():
			n.Address6 = address
		default:
			return NodeSpec{}, errInvalid
		}
	}
	return n, nil
}

// addresses returns the node's addresses, IPv4 first.
func (n *NodeSpec) addresses() []netip.Addr {
	if n.Address6.IsValid() {
		return []netip.Addr{n.Address, n.Address6}
	}
	return []netip.Addr{n.Address}
}

// Options configures Run. All fields are required.
type Options struct {
	Client kubernetes.Interface
	// Cluster is the cluster name that Pods include in their responses.
	Cluster string
	// Nodes must keep their order across restarts, because the nth node uses the Pod CIDRs
	// 10.244.n.0/24 and fd00:10:244:n::/64.
	Nodes []NodeSpec
	// Heartbeat is the interval between node Lease renewals.
	Heartbeat time.Duration
	Log       *slog.Logger
}

// Run registers the nodes and simulates them until ctx is canceled. It then closes all sockets but
// does not delete the Node and Pod objects.
func Run(ctx context.Context, o Options) error {
	if len(o.Nodes) > 250 {
		return fmt.Errorf("got %d nodes, but at most 250 are supported", len(o.Nodes))
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	factory := informers.NewSharedInformerFactoryWithOptions(o.Client, 0, informers.WithTransform(dropManagedFields))
	nodes := factory.Core().V1().Nodes()
	pods := newPodRunner(o, factory.Core().V1().Pods())

	var all sync.WaitGroup
	defer all.Wait()
	defer cancel() // Cancel before waiting for the goroutines.
	byName := map[string]*node{}
	for _, spec := range o.Nodes {
		n := &node{
			spec:      spec,
			client:    o.Client,
			lister:    nodes.Lister(),
			heartbeat: o.Heartbeat,
			log:       o.Log.With("node", spec.Name),
			check:     make(chan struct{}, 1),
		}
		n.proxies = newNodeProxies(n, pods, n.log)
		if err := n.register(ctx, podCIDRs(pods.nodes[spec.Name].index, len(n.proxies))); err != nil {
			return err
		}
		byName[spec.Name] = n
	}

	synced := []cache.InformerSynced{}
	watch := func(informer cache.SharedIndexInformer, h cache.ResourceEventHandlerFuncs) error {
		r, err := informer.AddEventHandler(h)
		if err != nil {
			return err
		}
		synced = append(synced, r.HasSynced)
		return nil
	}
	onNode := func(obj *v1.Node, deleted bool) {
		n := byName[obj.Name]
		if n == nil {
			return
		}
		alive := !deleted && obj.Annotations[StateAnnotation] != StateDead
		n.observe(obj, alive)
		pods.setAlive(obj.Name, alive)
	}
	onService := func(old, current *v1.Service) {
		for _, n := range byName {
			for _, p := range n.proxies {
				p.onService(old, current)
			}
		}
	}
	onSlice := func(s *discovery.EndpointSlice, removed bool) {
		for _, n := range byName {
			for _, p := range n.proxies {
				p.onSlice(s, removed)
			}
		}
	}
	for _, err := range []error{
		watch(nodes.Informer(), handlers(
			func(n *v1.Node) { onNode(n, false) },
			func(_, n *v1.Node) { onNode(n, false) },
			func(n *v1.Node) { onNode(n, true) })),
		watch(factory.Core().V1().Services().Informer(), handlers(
			func(s *v1.Service) { onService(nil, s) },
			onService,
			func(s *v1.Service) { onService(s, nil) })),
		watch(factory.Discovery().V1().EndpointSlices().Informer(), handlers(
			func(s *discovery.EndpointSlice) { onSlice(s, false) },
			func(_, s *discovery.EndpointSlice) { onSlice(s, false) },
			func(s *discovery.EndpointSlice) { onSlice(s, true) })),
		watch(factory.Core().V1().Pods().Informer(), handlers(
			pods.enqueue,
			func(_, p *v1.Pod) { pods.enqueue(p) },
			pods.enqueue)),
	} {
		if err != nil {
			return fmt.Errorf("adding event handler: %w", err)
		}
	}
	factory.Start(ctx.Done())
	defer factory.Shutdown()
	defer cancel() // Shutdown blocks until ctx is canceled.
	if !cache.WaitForCacheSync(ctx.Done(), synced...) {
		return nil
	}
	all.Go(func() { pods.run(ctx) })
	for _, n := range byName {
		all.Go(func() { n.run(ctx) })
		for _, p := range n.proxies {
			all.Go(func() { p.run(ctx) })
		}
	}
	o.Log.Info("started hollow nodes", "cluster", o.Cluster, "nodes", len(o.Nodes))
	<-ctx.Done()
	return nil
}

// handlers adapts typed functions to an informer event handler and unwraps tombstones.
func handlers[T any](add func(T), update func(old, current T), remove func(T)) cache.ResourceEventHandlerFuncs {
	return cache.ResourceEventHandlerFuncs{
		AddFunc:    func(o any) { add(o.(T)) },
		UpdateFunc: func(old, o any) { update(old.(T), o.(T)) },
		DeleteFunc: func(o any) {
			if gone, ok := o.(cache.DeletedFinalStateUnknown); ok {
				o = gone.Obj
			}
			remove(o.(T))
		},
	}
}

func dropManagedFields(o any) (any, error) {
	if a, err := meta.Accessor(o); err == nil && a.GetManagedFields() != nil {
		a.SetManagedFields(nil)
	}
	return o, nil
}
