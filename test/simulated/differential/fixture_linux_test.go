//go:build long

package differential_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

// waitTimeout keeps a broken test from hanging. It is not a latency requirement.
const waitTimeout = time.Minute

// Ports that every Pod listens on. Pods also have a port called "named", whose number differs by
// node.
const (
	httpPort = 8080
	dnsPort  = 8053
)

func namedPort(node int) int { return 8080 + node }

// podNodes maps each Pod name to the number of its node.
var podNodes = map[string]int{"a1": 1, "a2": 1, "b1": 2, "b2": 2}

// zones lists the zones of node-1 and node-2.
var zones = []string{"east", "west"}

// fixture is a cluster whose Services are served by simulated nodes and, optionally, by kube-proxy.
type fixture struct {
	t testing.TB
	*kubetest.Cluster
	environments []*environment
	ips          map[string][]netip.Addr // by Pod name
	hollow       *netns.Namespace
}

// startFixture starts a cluster with two simulated nodes. If swapped is true, they get each other's
// addresses.
func startFixture(t testing.TB, n *network, swapped bool) *fixture {
	t.Helper()
	ctrllog.SetLogger(logr.Discard()) // controller-runtime prints a stack trace if no logger is set.
	s := &fixture{t: t, ips: map[string][]netip.Addr{}, hollow: n.Namespace("hollow")}
	c := n.Namespace("hollow-client")
	s.hollow.Link("eth0", c, "eth0")
	s.hollow.Address("eth0", address(nodeHost(1))+"/24", address(nodeHost(2))+"/24", address6(nodeHost(1))+"/64", address6(nodeHost(2))+"/64")
	c.Address("eth0", address(clientHost)+"/24", address6(clientHost)+"/64")
	n.mustSucceed()
	s.environments = []*environment{{name: "hollow", client: c}}
	s.Cluster = kubetest.StartCluster(t, testkit.Options{
		Name: "one", DualStack: true, NodesHost: s.hollow, ControllerFlags: []string{"--node-monitor-grace-period=1h"},
	})
	n.exposeAPIServer(s.hollow, s.ControlPlane)
	specs := []testkit.NodeSpec{}
	for i, zone := range zones {
		at := nodeHost(i + 1)
		if swapped {
			at = nodeHost(len(zones) - i)
		}
		specs = append(specs, testkit.NodeSpec{
			Name: fmt.Sprintf("node-%d", i+1), Zone: zone, Address: netip.MustParseAddr(address(at)), Address6: netip.MustParseAddr(address6(at)),
		})
	}
	if _, err := s.StartNodes(t.Context(), specs); err != nil {
		t.Fatal(err)
	}
	s.startPods()
	return s
}

func (s *fixture) startPods() {
	s.t.Helper()
	for _, name := range slices.Sorted(maps.Keys(podNodes)) {
		p := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name, Labels: map[string]string{"app": "web"}}}
		p.Spec.NodeName = fmt.Sprintf("node-%d", podNodes[name])
		p.Spec.Containers = []corev1.Container{{Name: "web", Image: "any", Ports: []corev1.ContainerPort{
			{Name: "http", ContainerPort: httpPort}, {Name: "named", ContainerPort: int32(namedPort(podNodes[name]))},
			{Name: "dns", ContainerPort: dnsPort, Protocol: corev1.ProtocolUDP},
		}}}
		s.Create(s.t, p)
	}
	for name := range podNodes {
		poll.Eventually(s.t, waitTimeout, "Pod "+name, func(ctx context.Context) error {
			p := &corev1.Pod{}
			if err := s.API.Get(ctx, client.ObjectKey{Namespace: "default", Name: name}, p); err != nil {
				return err
			}
			if len(p.Status.PodIPs) != 2 {
				return errors.New("the Pod does not have both an IPv4 and an IPv6 address")
			}
			s.ips[name] = nil
			for _, ip := range p.Status.PodIPs {
				s.ips[name] = append(s.ips[name], netip.MustParseAddr(ip.IP))
			}
			return nil
		})
	}
}

// addKubeProxyEnvironment creates a second copy of the nodes and Pods that uses the real
// kube-proxy, for comparison with the simulated nodes. It returns the kube-proxy processes.
func (s *fixture) addKubeProxyEnvironment(n *network) []*testkit.Process {
	s.t.Helper()
	c := n.addHost("client", clientHost)
	all := []*testkit.Process{}
	for i, m := range n.addMachines(len(zones)) {
		for name, node := range podNodes {
			if node == i+1 {
				response := testkit.Response{Cluster: "one", Namespace: "default", Pod: name, Node: fmt.Sprintf("node-%d", node)}
				servePod(s.t, m.pods, response, s.ips[name], []int{httpPort, namedPort(node)}, []int{dnsPort})
			}
		}
		n.exposeAPIServer(m.host, s.ControlPlane)
		// Use a short sync period, because every test step waits for a sync.
		all = append(all, startKubeProxy(s.t, s.ControlPlane, testkit.KubeProxy{
			Node: fmt.Sprintf("node-%d", i+1), Host: m.host, ClusterCIDRs: podCIDRs, MinSyncPeriod: 10 * time.Millisecond,
		}))
		s.repeatZone(all[i], i)
	}
	s.environments = append(s.environments, &environment{name: "kube-proxy", client: c})
	return all
}

// repeatZone makes the kube-proxy of a node notice its zone. kube-proxy 1.37 can handle its Node's
// first event before it registers the handler for zones, and then ignores the label until it changes.
func (s *fixture) repeatZone(kubeProxy *testkit.Process, index int) {
	s.t.Helper()
	poll.Eventually(s.t, waitTimeout, "kube-proxy to watch its Node", func(context.Context) error {
		if !strings.Contains(kubeProxy.LogTail(), `controller="node config"`) {
			return errors.New("its log does not mention the Node controller")
		}
		return nil
	})
	for _, zone := range []string{"other", zones[index]} {
		kubetest.Update(s.t, s.API, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprintf("node-%d", index+1)}}, func(n *corev1.Node) {
			n.Labels[corev1.LabelTopologyZone] = zone
		})
	}
}

func startKubeProxy(t testing.TB, c *testkit.ControlPlane, k testkit.KubeProxy) *testkit.Process {
	t.Helper()
	p, err := c.StartKubeProxy(t.Context(), k)
	kubetest.Must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("end of the log of %s:\n%s", p.Name(), p.LogTail())
		}
		if err := p.Kill(); err != nil {
			t.Error(err)
		}
	})
	return p
}

// endpointSlice returns a Service's EndpointSlice for one IP family. Each endpoint is a Pod name,
// which is ready unless it is followed by a state: "unready", "terminating" (still serving) or
// "gone" (terminating and not serving).
func (s *fixture) endpointSlice(service *corev1.Service, family int, endpoints []string) *discoveryv1.EndpointSlice {
	e := &discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{
		Namespace: service.Namespace, Name: fmt.Sprintf("%s-%d", service.Name, family), Labels: map[string]string{discoveryv1.LabelServiceName: service.Name},
	}}
	e.AddressType = []discoveryv1.AddressType{discoveryv1.AddressTypeIPv4, discoveryv1.AddressTypeIPv6}[family]
	for _, p := range service.Spec.Ports {
		target := p.TargetPort.IntVal
		e.Ports = append(e.Ports, discoveryv1.EndpointPort{Name: &p.Name, Protocol: &p.Protocol, Port: &target})
	}
	for _, text := range endpoints {
		pod, state, _ := strings.Cut(text, " ")
		ready, serving, terminating := state == "", state == "" || state == "terminating", state == "terminating" || state == "gone"
		node := fmt.Sprintf("node-%d", podNodes[pod])
		endpoint := discoveryv1.Endpoint{Addresses: []string{s.ips[pod][family].String()}, NodeName: &node}
		endpoint.Conditions = discoveryv1.EndpointConditions{Ready: &ready, Serving: &serving, Terminating: &terminating}
		if service.Spec.TrafficDistribution != nil {
			zone := zones[podNodes[pod]-1]
			endpoint.Zone, endpoint.Hints = &zone, &discoveryv1.EndpointHints{ForZones: []discoveryv1.ForZone{{Name: zone}}}
		}
		e.Endpoints = append(e.Endpoints, endpoint)
	}
	return e
}

// apply creates an object, or updates it if it exists.
func (s *fixture) apply(o client.Object) error {
	o.SetResourceVersion("")
	err := s.API.Create(s.t.Context(), o)
	if client.IgnoreAlreadyExists(err) != nil || err == nil {
		return err
	}
	return s.API.Update(s.t.Context(), o)
}
