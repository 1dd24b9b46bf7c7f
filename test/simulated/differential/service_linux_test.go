//go:build long

package differential_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// The background traffic to each address: requests per second and long-lived connections.
	rate            = 20
	heldConnections = 8
)

// services is the fixture for testing classes that forward traffic with a Kubernetes Service in the
// hub instead of Fairlead's proxies.
type services struct {
	t           *testing.T
	hub, tenant *cluster
	all         []*tenantService
	node2Proxy  *testkit.Process // kube-proxy of node-2
}

// tenantService is a Service under test, together with its addresses and clients.
type tenantService struct {
	*corev1.Service // in the tenant's cluster
	// clients are the network namespaces that can reach the Service. The first also sends continuous
	// traffic.
	clients   []*netns.Namespace
	prefixes  []netip.Prefix // expected address range for each IP family
	addresses []netip.AddrPort
}

// TestClassServiceBetweenRealKubeProxies sends traffic to Services in the hub, from an external
// client to MetalLB addresses and from a hub Pod to ClusterIPs. The hub's kube-proxy forwards it to
// the tenant's nodes, whose kube-proxies forward it to Pods. Adding a port or removing a node must
// not disrupt the traffic.
func TestClassServiceBetweenRealKubeProxies(t *testing.T) {
	n := newNetwork(t)
	machines := n.addMachines(2)
	gateway, outside := n.addHost("hub-1", gatewayHost), n.addHost("client", clientHost)
	inside := n.addHubPod(gateway, machines)
	for i, via := range []string{address(gatewayHost), address6(gatewayHost)} {
		outside.Route(metalLBCIDRs[i].String(), via)
	}
	n.mustSucceed()

	s := &services{t: t, hub: startCluster(t, "hub"), tenant: startCluster(t, "tenant")}
	s.hub.registerNode("hub-1", gatewayHost)
	n.exposeAPIServer(gateway, s.hub.ControlPlane)
	startKubeProxy(t, s.hub.ControlPlane, testkit.KubeProxy{Node: "hub-1", Host: gateway, ClusterCIDRs: hubPodCIDRs})
	for i, m := range machines {
		name := fmt.Sprintf("node-%d", i+1)
		s.tenant.registerNode(name, nodeHost(i+1))
		n.exposeAPIServer(m.host, s.tenant.ControlPlane)
		s.node2Proxy = startKubeProxy(t, s.tenant.ControlPlane, testkit.KubeProxy{Node: name, Host: m.host, ClusterCIDRs: podCIDRs})
		response := testkit.Response{Cluster: "tenant", Namespace: "default", Pod: fmt.Sprintf("web-%d", i+1), Node: name}
		servePod(t, m.pods, response, []netip.Addr{podAddress(i+1, 0), podAddress(i+1, 1)}, []int{httpPort}, nil)
	}
	startMetalLB(t, n, s.hub, "public", metalLBCIDRs)
	startFairlead(t, s.hub, s.tenant)
	s.createService("public", "hub", metalLBCIDRs, outside)
	s.createService("inside", "inside", []netip.Prefix{clusterIPs[1], clusterIPs[0]}, inside, gateway)
	s.createService("six", "inside", clusterIPs[1:], inside, gateway)
	s.waitForAddresses()
	s.waitForEndpoints("node-1 ready serving", "node-2 ready serving")
	s.waitForPaths("both nodes are used", allPaths...)

	s.expectNoDisruption("adding a port", s.addPort)
	s.expectNoDisruption("node becomes not ready", func() {
		s.setReady("node-2", corev1.ConditionFalse)
		s.waitForEndpoints("node-1 ready serving", "node-2")
		s.waitForPaths("only the ready node is used", "web-1 by node-1", "web-2 by node-1")
		s.setReady("node-2", corev1.ConditionTrue)
		s.waitForEndpoints("node-1 ready serving", "node-2 ready serving")
		s.waitForPaths("both nodes are used again", allPaths...)
	})
	s.partitionNode(n, "node-2")
	s.expectNoDisruption("removing a node", s.removeNode)

	for _, f := range s.all {
		if err := s.tenant.API.Delete(t.Context(), f.Service); err != nil {
			t.Fatal(err)
		}
	}
	poll.Eventually(t, waitTimeout, "the hub's Services to be deleted", func(ctx context.Context) error {
		list := &corev1.ServiceList{}
		err := s.hub.API.List(ctx, list, client.InNamespace(tenantName))
		if err == nil && len(list.Items) > 0 {
			err = fmt.Errorf("%s still exists", list.Items[0].Name)
		}
		return err
	})
}

// podAddress returns the address of the Pod on a node. family is 0 for IPv4 and 1 for IPv6.
func podAddress(node, family int) netip.Addr {
	return netip.MustParseAddr([]string{fmt.Sprintf("10.244.%d.1", node), fmt.Sprintf("fd00:10:244:%d::1", node)}[family])
}

// addHubPod creates a network namespace that acts as a Pod on the hub's node, and adds routes to it
// on the tenant's nodes.
func (n *network) addHubPod(gateway *netns.Namespace, machines []machine) *netns.Namespace {
	n.t.Helper()
	pod := n.Namespace("hub-pod")
	gateway.Link("pods", pod, "eth0")
	gateway.Address("pods", "10.245.1.1/24", "fd00:10:245:1::1/64")
	pod.Address("eth0", "10.245.1.2/24", "fd00:10:245:1::2/64")
	pod.Route("0.0.0.0/0", "10.245.1.1")
	pod.Route("::/0", "fd00:10:245:1::1")
	enableForwarding(gateway)
	for i, via := range []string{address(gatewayHost), address6(gatewayHost)} {
		for _, m := range machines {
			m.host.Route(hubPodCIDRs[i].String(), via)
		}
	}
	// The node needs a default route to connect to ClusterIPs, because the route lookup precedes
	// kube-proxy's DNAT.
	gateway.Route("0.0.0.0/0", address(clientHost))
	gateway.Route("::/0", address6(clientHost))
	return pod
}

// createService creates a tenant Service of the given class. The Service is expected to get one
// address from each prefix, in order.
func (s *services) createService(name, class string, prefixes []netip.Prefix, clients ...*netns.Namespace) {
	s.t.Helper()
	class, policy := "fairlead.dev/"+class, corev1.IPFamilyPolicySingleStack
	if len(prefixes) == 2 {
		policy = corev1.IPFamilyPolicyRequireDualStack
	}
	f := &tenantService{clients: clients, prefixes: prefixes, Service: &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name}, Spec: corev1.ServiceSpec{
		Type: corev1.ServiceTypeLoadBalancer, LoadBalancerClass: &class, IPFamilyPolicy: &policy,
		Ports: []corev1.ServicePort{{Name: "http", Port: 80, TargetPort: intstr.FromInt32(httpPort), Protocol: corev1.ProtocolTCP}},
	}}}
	for _, p := range prefixes {
		f.Spec.IPFamilies = append(f.Spec.IPFamilies, corev1.IPFamily(familyOf(p)))
	}
	s.tenant.Ensure(s.tenant.t, f.Service)
	for _, slice := range f.endpointSlices(1, 2) {
		s.tenant.Ensure(s.tenant.t, slice)
	}
	s.all = append(s.all, f)
}

func familyOf(p netip.Prefix) discoveryv1.AddressType {
	if p.Addr().Is4() {
		return discoveryv1.AddressTypeIPv4
	}
	return discoveryv1.AddressTypeIPv6
}

func (s *services) waitForAddresses() {
	s.t.Helper()
	for _, f := range s.all {
		poll.Eventually(s.t, waitTimeout, "the addresses of "+f.Name, func(ctx context.Context) error {
			if err := s.tenant.API.Get(ctx, client.ObjectKeyFromObject(f.Service), f.Service); err != nil {
				return err
			}
			ingress := f.Status.LoadBalancer.Ingress
			if len(ingress) != len(f.prefixes) {
				return fmt.Errorf("got ingress %v, want one address per IP family; condition: %v", ingress, meta.FindStatusCondition(f.Status.Conditions, "fairlead.dev/Programmed"))
			}
			f.addresses = nil
			for i, in := range f.prefixes {
				ip, err := netip.ParseAddr(ingress[i].IP)
				if err != nil || !in.Contains(ip) {
					return fmt.Errorf("address %d is %s (%v), want an address in %s", i, ip, err, in)
				}
				f.addresses = append(f.addresses, netip.AddrPortFrom(ip, 80))
			}
			return nil
		})
	}
}

// endpointSlices returns one EndpointSlice per IP family for the Pods on the given nodes.
func (f *tenantService) endpointSlices(nodes ...int) (out []*discoveryv1.EndpointSlice) {
	ports := []discoveryv1.EndpointPort{}
	for _, p := range f.Spec.Ports {
		ports = append(ports, discoveryv1.EndpointPort{Name: &p.Name, Protocol: &p.Protocol, Port: &p.TargetPort.IntVal})
	}
	for family, cidr := range podCIDRs {
		e := &discoveryv1.EndpointSlice{
			ObjectMeta:  metav1.ObjectMeta{Namespace: f.Namespace, Name: fmt.Sprintf("%s-%d", f.Name, family), Labels: map[string]string{discoveryv1.LabelServiceName: f.Name}},
			AddressType: familyOf(cidr), Ports: ports,
		}
		for _, n := range nodes {
			node := fmt.Sprintf("node-%d", n)
			e.Endpoints = append(e.Endpoints, discoveryv1.Endpoint{Addresses: []string{podAddress(n, family).String()}, NodeName: &node})
		}
		out = append(out, e)
	}
	return out
}

// waitForEndpoints waits until the hub has the given endpoints for every Service and IP family. An
// endpoint has the form "node-1 ready serving".
func (s *services) waitForEndpoints(want ...string) {
	s.t.Helper()
	families := 0
	for _, f := range s.all {
		families += len(f.prefixes)
	}
	poll.Eventually(s.t, waitTimeout, "the hub's endpoints", func(ctx context.Context) error {
		list := &discoveryv1.EndpointSliceList{}
		if err := s.hub.API.List(ctx, list, client.InNamespace(tenantName)); err != nil {
			return err
		}
		got := map[string][]string{}
		for _, slice := range list.Items {
			key := slice.Labels[discoveryv1.LabelServiceName] + " " + string(slice.AddressType)
			for _, e := range slice.Endpoints {
				text := nodeByAddress[e.Addresses[0]]
				for _, c := range []struct {
					is   *bool
					name string
				}{{e.Conditions.Ready, " ready"}, {e.Conditions.Serving, " serving"}, {e.Conditions.Terminating, " terminating"}} {
					if c.is != nil && *c.is {
						text += c.name
					}
				}
				got[key] = append(got[key], text)
			}
		}
		for key, endpoints := range got {
			if slices.Sort(endpoints); !slices.Equal(endpoints, want) {
				return fmt.Errorf("%s: got endpoints %q, want %q", key, endpoints, want)
			}
		}
		if len(got) != families {
			return fmt.Errorf("got endpoints for %d combinations of Service and IP family, want %d", len(got), families)
		}
		return nil
	})
}

// allPaths lists every combination of responding Pod and forwarding node.
var allPaths = []string{"web-1 by node-1", "web-1 by node-2", "web-2 by node-1", "web-2 by node-2"}

// nodeByAddress maps the external and Pod-facing addresses of the tenant's nodes to their names.
var nodeByAddress = map[string]string{
	address(nodeHost(1)): "node-1", address6(nodeHost(1)): "node-1", "10.99.1.1": "node-1", "fd00:99:1::1": "node-1",
	address(nodeHost(2)): "node-2", address6(nodeHost(2)): "node-2", "10.99.2.1": "node-2", "fd00:99:2::1": "node-2",
}

// waitForPaths waits until requests from every client to every address take exactly the given
// paths. A path has the form "<pod> by <node>", where the node is identified by the source address
// that the Pod sees.
func (s *services) waitForPaths(description string, want ...string) {
	s.t.Helper()
	for _, f := range s.all {
		for _, to := range f.addresses {
			for _, from := range f.clients {
				s.waitForPathsTo(fmt.Sprintf("%s: %s from %s: %s", f.Name, to, from.Name(), description), &environment{name: from.Name(), client: from}, to, want)
			}
		}
	}
}

// waitForPathsTo is like waitForPaths for one client and address.
func (s *services) waitForPathsTo(description string, from *environment, to netip.AddrPort, want []string) {
	s.t.Helper()
	poll.Every(s.t, 50*time.Millisecond, waitTimeout, description, func(ctx context.Context) error {
		got := []string{}
		for range 2 * requestsPerProbe {
			response := from.get(ctx, to, func(a testkit.Response) string {
				host, _, err := net.SplitHostPort(a.Client)
				if err != nil {
					return err.Error()
				}
				return a.Pod + " by " + nodeByAddress[host]
			})
			if !slices.Contains(got, response) {
				got = append(got, response)
			}
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("got paths %q, want %q", got, want)
		}
		return nil
	})
}

// expectNoDisruption runs event and fails the test if a request fails or a connection is lost
// meanwhile.
func (s *services) expectNoDisruption(description string, event func()) {
	s.t.Helper()
	for _, report := range s.measure(description, func(*traffic.Generator) { event() }) {
		if problem := report.Check(); problem != "" {
			s.t.Error(problem)
		}
	}
}

// measure sends traffic to every address while event runs, and returns one report per address.
func (s *services) measure(description string, event func(*traffic.Generator)) []traffic.Report {
	s.t.Helper()
	g := traffic.NewGenerator()
	defer g.Stop()
	for _, f := range s.all {
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			return f.clients[0].Dial(ctx, net.Dialer{}, network, address)
		}
		for _, to := range f.addresses {
			g.Add(s.t.Context(), traffic.Service{Name: fmt.Sprintf("%s, %s at %s", description, f.Name, to), Rate: rate, Held: heldConnections, Routes: []traffic.Route{{Name: "hub-1", Address: to, Dial: dial}}})
		}
	}
	reports, err := g.Measure(s.t.Context(), func(context.Context) error {
		event(g)
		return nil
	})
	if err != nil {
		s.t.Fatal(err)
	}
	for _, r := range reports {
		s.t.Log(r.String())
	}
	return reports
}

// partitionNode proves that the test can detect failed requests. It briefly disconnects a node, and
// expects requests to fail during that time only.
func (s *services) partitionNode(n *network, node string) {
	s.t.Helper()
	var from, to time.Time
	reports := s.measure("node is partitioned", func(g *traffic.Generator) {
		from = time.Now().Add(-traffic.Timeout) // Requests that are already in flight may also fail.
		n.fabric.Down(node)
		n.mustSucceed()
		poll.Every(s.t, 50*time.Millisecond, waitTimeout, "a request to each address to fail", func(context.Context) error {
			for _, c := range g.Counts() {
				if c.Failed == 0 {
					return fmt.Errorf("no request has failed for %s", c.Service)
				}
			}
			return nil
		})
		n.fabric.Up(node)
		n.mustSucceed()
		s.waitForPaths("both nodes are used after the partition", allPaths...)
		to = time.Now()
	})
	for _, report := range reports {
		if problem := report.CheckOutage(from.Add(-time.Second), to); problem != "" {
			s.t.Error(problem)
		}
	}
}

// addPort adds a port to every Service and waits until it is reachable.
func (s *services) addPort() {
	s.t.Helper()
	const newPort = 81
	for _, f := range s.all {
		poll.Eventually(s.t, waitTimeout, "changing "+f.Name, func(ctx context.Context) error {
			if err := s.tenant.API.Get(ctx, client.ObjectKeyFromObject(f.Service), f.Service); err != nil {
				return err
			}
			f.Spec.Ports = append(f.Spec.Ports, corev1.ServicePort{Name: "more", Port: newPort, TargetPort: intstr.FromInt32(httpPort), Protocol: corev1.ProtocolTCP})
			return s.tenant.API.Update(ctx, f.Service)
		})
		for _, slice := range f.endpointSlices(1, 2) {
			if err := s.tenant.API.Update(s.t.Context(), slice); err != nil {
				s.t.Fatal(err)
			}
		}
	}
	for _, f := range s.all {
		from := &environment{name: f.clients[0].Name(), client: f.clients[0]}
		for _, a := range f.addresses {
			s.waitForPathsTo(f.Name+"'s new port", from, netip.AddrPortFrom(a.Addr(), newPort), allPaths)
		}
	}
}

// removeNode removes node-2 as the cluster autoscaler would: it taints the Node, removes its Pods
// and deletes it.
func (s *services) removeNode() {
	s.t.Helper()
	s.updateNode("node-2", func(n *corev1.Node) error {
		n.Spec.Taints = append(n.Spec.Taints, corev1.Taint{Key: "ToBeDeletedByClusterAutoscaler", Effect: corev1.TaintEffectNoSchedule})
		return s.tenant.API.Update(s.t.Context(), n)
	})
	s.waitForEndpoints("node-1 ready serving", "node-2 serving terminating")
	s.waitForPaths("only the remaining node is used", "web-1 by node-1", "web-2 by node-1")
	for _, f := range s.all {
		for _, slice := range f.endpointSlices(1) {
			if err := s.tenant.API.Update(s.t.Context(), slice); err != nil {
				s.t.Fatal(err)
			}
		}
	}
	s.waitForPaths("only the remaining Pod responds", "web-1 by node-1")
	if err := s.tenant.API.Delete(s.t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "node-2"}}); err != nil {
		s.t.Fatal(err)
	}
	s.waitForEndpoints("node-1 ready serving")
	poll.Eventually(s.t, waitTimeout, "kube-proxy to exit after node-2 is deleted", func(context.Context) error {
		if s.node2Proxy.Running() {
			return errors.New("kube-proxy is still running")
		}
		return nil
	})
	s.waitForPaths("only the remaining node is used", "web-1 by node-1")
}

func (s *services) setReady(name string, status corev1.ConditionStatus) {
	s.t.Helper()
	s.updateNode(name, func(n *corev1.Node) error {
		n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: status}}
		return s.tenant.API.Status().Update(s.t.Context(), n)
	})
}

// updateNode gets a Node and passes it to write, retrying on errors such as conflicts.
func (s *services) updateNode(name string, write func(*corev1.Node) error) {
	s.t.Helper()
	poll.Eventually(s.t, waitTimeout, "changing "+name, func(ctx context.Context) error {
		n := &corev1.Node{}
		if err := s.tenant.API.Get(ctx, client.ObjectKey{Name: name}, n); err != nil {
			return err
		}
		return write(n)
	})
}
