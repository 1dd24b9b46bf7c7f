//go:build long

package differential_test

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// scenario describes a Service and the expected behavior of its node ports.
type scenario struct {
	name  string
	spec  corev1.ServiceSpec // run sets the type to LoadBalancer
	steps []step
}

// step is a change to a Service or its endpoints, and the checks to run afterwards.
type step struct {
	// endpoints replaces the Service's endpoints unless it is nil. See fixture.endpointSlice for the
	// format.
	endpoints []string
	// change modifies the Service. It may be nil.
	change func(*corev1.ServiceSpec)
	checks []check
}

type check struct {
	node  int
	port  int
	probe probeFunc
	// want is the expected result of the probe. If it ends with a space, it is matched as a prefix.
	want string
	// ipv6 selects the node's IPv6 address.
	ipv6 bool
	// wantHollow, if set, is the result expected from simulated nodes instead of want. reason
	// explains why they differ from kube-proxy.
	wantHollow string
	reason     string
}

func tcpAt(node, port int, want string) check {
	return check{node: node, port: port, probe: probeTCP, want: want}
}
func udpAt(node, port int, want string) check {
	return check{node: node, port: port, probe: probeUDP, want: want}
}
func healthAt(node, port int, want string) check {
	return check{node: node, port: port, probe: probeHealth, want: want}
}

// exceptHollow returns a copy of the check that expects a different result from simulated nodes
// than from kube-proxy.
func (q check) exceptHollow(hollow, reason string) check {
	q.wantHollow, q.reason = hollow, reason
	return q
}

func (q check) overIPv6() check { q.ipv6 = true; return q }

func tcpPort(port, target, nodePort int) corev1.ServicePort {
	return corev1.ServicePort{Name: fmt.Sprintf("tcp-%d", port), Protocol: corev1.ProtocolTCP, Port: int32(port), TargetPort: intstr.FromInt32(int32(target)), NodePort: int32(nodePort)}
}

func udpPort(port, target, nodePort int) corev1.ServicePort {
	return corev1.ServicePort{Name: fmt.Sprintf("udp-%d", port), Protocol: corev1.ProtocolUDP, Port: int32(port), TargetPort: intstr.FromInt32(int32(target)), NodePort: int32(nodePort)}
}

func singlePort(nodePort int) []corev1.ServicePort {
	return []corev1.ServicePort{tcpPort(80, httpPort, nodePort)}
}

func localSpec(nodePort, healthPort int) corev1.ServiceSpec {
	return corev1.ServiceSpec{ExternalTrafficPolicy: corev1.ServiceExternalTrafficPolicyLocal, HealthCheckNodePort: int32(healthPort), Ports: singlePort(nodePort)}
}

func affinitySpec(nodePort, seconds int) corev1.ServiceSpec {
	timeout := int32(seconds)
	return corev1.ServiceSpec{
		SessionAffinity: corev1.ServiceAffinityClientIP, Ports: singlePort(nodePort),
		SessionAffinityConfig: &corev1.SessionAffinityConfig{ClientIP: &corev1.ClientIPConfig{TimeoutSeconds: &timeout}},
	}
}

const (
	everyPod = "a1 a2 b1 b2"
	refused  = "(refused)"
	timeout  = "(timeout)"
)

func onBothNodes(f func(node, port int, want string) check, port int, want string) []check {
	return []check{f(1, port, want), f(2, port, want)}
}

var allPods = []string{"a1", "a2", "b1", "b2"}

func scenarios() []scenario {
	no, close, prefer := false, corev1.ServiceTrafficDistributionPreferClose, corev1.IPFamilyPolicyPreferDualStack
	return []scenario{
		{name: "one port", spec: corev1.ServiceSpec{Ports: singlePort(30001)}, steps: []step{
			{checks: onBothNodes(tcpAt, 30001, refused)},
			{endpoints: allPods, checks: onBothNodes(tcpAt, 30001, everyPod)},
			{checks: []check{check{node: 1, port: 30001, probe: probeSourceIP, want: "node"}.exceptHollow("client", diffSourceIP)}},
			{endpoints: []string{"a1", "b1"}, checks: onBothNodes(tcpAt, 30001, "a1 b1")},
			{endpoints: []string{}, checks: onBothNodes(tcpAt, 30001, refused)},
			{endpoints: []string{"b2"}, checks: onBothNodes(tcpAt, 30001, "b2")},
			{change: func(s *corev1.ServiceSpec) { s.Ports[0].NodePort = 30002 }, checks: []check{tcpAt(1, 30001, refused), tcpAt(1, 30002, "b2")}},
		}},
		{name: "multiple ports, TCP and UDP on the same port", spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{
			tcpPort(80, httpPort, 30010), tcpPort(53, httpPort, 30011), udpPort(53, dnsPort, 30011),
		}}, steps: []step{
			{checks: onBothNodes(udpAt, 30011, refused)},
			{endpoints: allPods, checks: append(append(onBothNodes(tcpAt, 30010, everyPod), onBothNodes(tcpAt, 30011, everyPod)...), onBothNodes(udpAt, 30011, everyPod)...)},
			{endpoints: []string{"a1 terminating", "b1"}, checks: append(onBothNodes(tcpAt, 30010, "b1"), onBothNodes(udpAt, 30011, "b1")...)},
			{endpoints: []string{"a1 gone"}, checks: append(onBothNodes(tcpAt, 30010, refused), onBothNodes(udpAt, 30011, refused)...)},
		}},
		{name: "named target port", spec: corev1.ServiceSpec{Selector: map[string]string{"app": "web"}, Ports: []corev1.ServicePort{
			{Name: "web", Protocol: corev1.ProtocolTCP, Port: 80, TargetPort: intstr.FromString("named"), NodePort: 30020},
		}}, steps: []step{
			{checks: []check{{node: 1, port: 30020, probe: probePorts, want: "a1:8081 a2:8081 b1:8082 b2:8082"}, {node: 2, port: 30020, probe: probePorts, want: "a1:8081 a2:8081 b1:8082 b2:8082"}}},
		}},
		{name: "closed target port", spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{tcpPort(80, 9999, 30025)}}, steps: []step{
			{endpoints: []string{"a1"}, checks: []check{tcpAt(1, 30025, refused).exceptHollow("(reset)", diffClosedTargetPort)}},
		}},
		{name: "externalTrafficPolicy Local", spec: localSpec(30030, 30130), steps: []step{
			{checks: append(onBothNodes(tcpAt, 30030, refused), onBothNodes(healthAt, 30130, "503 weight 0 ")...)},
			{endpoints: allPods, checks: []check{
				tcpAt(1, 30030, "a1 a2"), tcpAt(2, 30030, "b1 b2"), healthAt(1, 30130, "200 weight 2 "), healthAt(2, 30130, "200 weight 2 "),
				{node: 1, port: 30030, probe: probeSourceIP, want: "client"},
			}},
			{endpoints: []string{"a1", "b1 unready"}, checks: []check{
				tcpAt(1, 30030, "a1"), healthAt(1, 30130, "200 weight 1 "), tcpAt(2, 30030, timeout).exceptHollow(refused, diffRemoteEndpoints), healthAt(2, 30130, "503 weight 0 "),
			}},
			{endpoints: []string{"a1 terminating", "b1"}, checks: []check{
				tcpAt(1, 30030, "a1"), healthAt(1, 30130, "503 weight 0 "), tcpAt(2, 30030, "b1"), healthAt(2, 30130, "200 weight 1 "),
			}},
			{endpoints: []string{"a1 terminating", "a2", "b1"}, checks: []check{tcpAt(1, 30030, "a2"), healthAt(1, 30130, "200 weight 1 ")}},
			{endpoints: []string{"b1"}, checks: []check{tcpAt(1, 30030, timeout).exceptHollow(refused, diffRemoteEndpoints), healthAt(1, 30130, "503 weight 0 "), tcpAt(2, 30030, "b1")}},
		}},
		{name: "externalTrafficPolicy changes", spec: localSpec(30040, 30140), steps: []step{
			{endpoints: []string{"a1", "a2", "b1"}, checks: []check{tcpAt(1, 30040, "a1 a2"), tcpAt(2, 30040, "b1"), healthAt(2, 30140, "200 weight 1 ")}},
			{change: func(s *corev1.ServiceSpec) {
				s.ExternalTrafficPolicy, s.HealthCheckNodePort = corev1.ServiceExternalTrafficPolicyCluster, 0
			}, checks: append(onBothNodes(tcpAt, 30040, "a1 a2 b1"), onBothNodes(healthAt, 30140, refused)...)},
		}},
		{name: "terminating endpoints", spec: corev1.ServiceSpec{Ports: singlePort(30050)}, steps: []step{
			{endpoints: []string{"a1 terminating", "b1 terminating", "b2 gone"}, checks: onBothNodes(tcpAt, 30050, "a1 b1")},
			{endpoints: []string{"a1 terminating", "b1 terminating", "b2"}, checks: onBothNodes(tcpAt, 30050, "b2")},
			{endpoints: []string{"a1 unready", "b1 gone"}, checks: onBothNodes(tcpAt, 30050, refused)},
		}},
		{name: "affinity", spec: affinitySpec(30060, 600), steps: []step{
			{endpoints: allPods, checks: []check{{node: 1, port: 30060, probe: probeAffinity, want: "one Pod"}, {node: 2, port: 30060, probe: probeAffinity, want: "one Pod"}}},
			{endpoints: []string{"a2"}, checks: onBothNodes(tcpAt, 30060, "a2")},
		}},
		{name: "affinity expires", spec: affinitySpec(30070, 1), steps: []step{
			{endpoints: allPods, checks: []check{{node: 1, port: 30070, probe: probeAffinityExpiry, want: "moved"}}},
		}},
		{name: "node ports ignore source ranges", spec: corev1.ServiceSpec{Ports: singlePort(30080), LoadBalancerSourceRanges: []string{"192.0.2.0/24"}}, steps: []step{
			{endpoints: []string{"a1"}, checks: onBothNodes(tcpAt, 30080, "a1")},
		}},
		{name: "no node ports", spec: corev1.ServiceSpec{AllocateLoadBalancerNodePorts: &no, Ports: singlePort(0)}, steps: []step{
			{endpoints: allPods, checks: onBothNodes(tcpAt, 80, refused)},
			{change: func(s *corev1.ServiceSpec) { s.Ports[0].NodePort = 30085 }, checks: onBothNodes(tcpAt, 30085, everyPod)},
		}},
		{name: "zones", spec: corev1.ServiceSpec{TrafficDistribution: &close, Ports: singlePort(30090)}, steps: []step{
			{endpoints: allPods, checks: []check{tcpAt(1, 30090, "a1 a2"), tcpAt(2, 30090, "b1 b2")}},
			{endpoints: []string{"a1", "a2"}, checks: onBothNodes(tcpAt, 30090, "a1 a2")},
		}},
		{name: "dual-stack", spec: corev1.ServiceSpec{IPFamilyPolicy: &prefer, Ports: []corev1.ServicePort{tcpPort(80, httpPort, 30095), udpPort(53, dnsPort, 30096)}}, steps: []step{
			{checks: []check{tcpAt(1, 30095, refused), tcpAt(1, 30095, refused).overIPv6()}},
			{endpoints: []string{"a1", "b1"}, checks: []check{
				tcpAt(1, 30095, "a1 b1"), tcpAt(1, 30095, "a1 b1").overIPv6(), tcpAt(2, 30095, "a1 b1").overIPv6(), udpAt(2, 30096, "a1 b1").overIPv6(),
			}},
		}},
		{name: "single-stack", spec: corev1.ServiceSpec{Ports: singlePort(30098)}, steps: []step{
			{endpoints: allPods, checks: []check{tcpAt(1, 30098, everyPod), tcpAt(1, 30098, refused).overIPv6()}},
		}},
	}
}

// probeAffinity returns "one Pod" if the same Pod responds to all requests, and the result of
// probeTCP otherwise.
func probeAffinity(ctx context.Context, w *environment, to netip.AddrPort) string {
	switch response := probeTCP(ctx, w, to); response {
	case "a1", "a2", "b1", "b2":
		return "one Pod"
	default:
		return response
	}
}

// probeAffinityExpiry returns "moved" if a different Pod eventually responds when the client pauses
// for longer than the one-second affinity timeout.
func probeAffinityExpiry(ctx context.Context, w *environment, to netip.AddrPort) string {
	first := probeTCP(ctx, w, to)
	ticker := time.NewTicker(1500 * time.Millisecond)
	defer ticker.Stop()
	for range 12 {
		select {
		case <-ctx.Done():
			return ctx.Err().Error()
		case <-ticker.C:
		}
		if response := probeTCP(ctx, w, to); response != first {
			if len(response) == len(first) {
				return "moved"
			}
			return response
		}
	}
	return first
}

func (s *fixture) run(t *testing.T, e scenario) {
	service := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "default", GenerateName: "example-"}, Spec: e.spec}
	service.Spec.Type = corev1.ServiceTypeLoadBalancer
	if err := s.API.Create(t.Context(), service); err != nil {
		t.Fatal(err)
	}
	for i, step := range e.steps {
		if step.change != nil {
			before := client.MergeFrom(service.DeepCopy())
			step.change(&service.Spec)
			if err := s.API.Patch(t.Context(), service, before); err != nil {
				t.Fatal(err)
			}
		}
		for family := range service.Spec.IPFamilies {
			if step.endpoints == nil {
				continue
			}
			if err := s.apply(s.endpointSlice(service, family, step.endpoints)); err != nil {
				t.Fatal(err)
			}
		}
		for _, q := range step.checks {
			if err := s.verify(t.Context(), q, waitTimeout); err != nil {
				t.Errorf("step %d: %v", i+1, err)
			}
		}
	}
}
