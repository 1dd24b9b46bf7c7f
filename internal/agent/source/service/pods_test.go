package service_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"
)

func TestKeptNodeTargetsStillFailClosed(t *testing.T) {
	local := &clusterv1.LoadBalancer{Spec: plain(func(s *clusterv1.LoadBalancerSpec) {
		s.HealthCheck = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Path: "/healthz", Port: 32000}
		s.FailOpen = ptr.To(false)
	})}

	want := service.BuildForPods("", web(), "", nil, nil)
	want.KeepTargets(local)
	if ptr.Deref(want.Spec.FailOpen, true) {
		t.Error("the LoadBalancer fails open, so Nodes without a Pod would get traffic")
	}
}

func TestTargetType(t *testing.T) {
	const pod, node = v1alpha1.TargetTypePod, v1alpha1.TargetTypeNodePort
	with := func(value string) *v1.Service { return web(annotated(v1alpha1.AnnotationTargetType, value)) }
	manual := func(port int32) *v1.Service {
		return web(func(s *v1.Service) {
			s.Spec.AllocateLoadBalancerNodePorts, s.Spec.Ports[0].NodePort = ptr.To(false), port
		})
	}
	onPods := &clusterv1.LoadBalancer{Spec: service.BuildForPods("", web(), "", nil, nil).Spec}
	for name, c := range map[string]struct {
		s        *v1.Service
		tenant   v1alpha1.TargetType
		existing *clusterv1.LoadBalancer
		want     v1alpha1.TargetType
		problems int
	}{
		"default":           {web(), "", nil, node, 0},
		"tenant":            {web(), pod, nil, pod, 0},
		"tenant changed":    {web(), node, onPods, node, 0},
		"tenant unknown":    {web(), "", onPods, pod, 0},
		"opt in":            {with("Pod"), node, nil, pod, 0},
		"opt out":           {with("NodePort"), pod, onPods, node, 0},
		"invalid, on Pods":  {with("ip"), node, onPods, pod, 1},
		"invalid, on nodes": {with("ip"), pod, &clusterv1.LoadBalancer{Spec: plain()}, node, 1},
		"no node ports":     {manual(0), node, nil, pod, 0},
		"manual node ports": {manual(31080), node, nil, node, 0},
	} {
		if got, problems := targettype.Of(c.s, c.tenant, c.existing); got != c.want || len(problems) != c.problems {
			t.Errorf("%s: got %s and %+v, want %s and %d problems", name, got, problems, c.want, c.problems)
		}
	}
}

type endpointSlices = []discoveryv1.EndpointSlice

// endpointSlice builds an EndpointSlice with ports named http and dns. A port number of 0 omits
// that port. Each endpoint has the form "POD IP CONDITION...". If POD is "-", the endpoint has no
// targetRef and no conditions.
func endpointSlice(http, dns int32, endpoints ...string) discoveryv1.EndpointSlice {
	out := discoveryv1.EndpointSlice{AddressType: discoveryv1.AddressTypeIPv4}
	out.Ports = slices.DeleteFunc([]discoveryv1.EndpointPort{
		{Name: ptr.To("http"), Port: &http},
		{Name: ptr.To("dns"), Port: &dns, Protocol: ptr.To(v1.ProtocolUDP)},
	}, func(p discoveryv1.EndpointPort) bool { return *p.Port == 0 })
	for _, text := range endpoints {
		f := strings.Fields(text)
		has := func(condition string) *bool { return ptr.To(slices.Contains(f, condition)) }
		e := discoveryv1.Endpoint{Addresses: f[1:2]}
		if f[0] != "-" {
			e.TargetRef = &v1.ObjectReference{Kind: "Pod", Name: f[0], UID: types.UID(f[0])}
			e.Conditions = discoveryv1.EndpointConditions{Ready: has("ready"), Serving: has("serving"), Terminating: has("terminating")}
		}
		if strings.Contains(f[1], ":") {
			out.AddressType = discoveryv1.AddressTypeIPv6
		}
		out.Endpoints = append(out.Endpoints, e)
	}
	return out
}

func dualStack(s *v1.Service) { s.Spec.IPFamilies = []v1.IPFamily{v1.IPv4Protocol, v1.IPv6Protocol} }

func dnsPort(s *v1.Service) {
	s.Spec.Ports = append(s.Spec.Ports, v1.ServicePort{Name: "dns", Protocol: v1.ProtocolUDP, Port: 53, TargetPort: intstr.FromInt32(5353)})
}

func TestBuildForPods(t *testing.T) {
	const a, b = "a 10.0.0.1 ready", "b 10.0.0.2 ready"
	one, two := web(dualStack), web(dualStack, dnsPort)
	selecting := web(dualStack, dnsPort, func(s *v1.Service) { s.Spec.Selector = map[string]string{"app": "web"} })
	for _, c := range []struct {
		name string
		s    *v1.Service
		from endpointSlices
		want string
	}{
		{"no Pods", one, nil, "TCP/0"},
		{"ready, terminating and unready", one, endpointSlices{endpointSlice(81, 0, a, "b 10.0.0.2 serving terminating", "c 10.0.0.3")},
			"TCP/81, a [10.0.0.1] Serving, b [10.0.0.2] Draining"},
		{"only terminating", one, endpointSlices{endpointSlice(81, 0, "a 10.0.0.1 terminating", "b 10.0.0.2 serving terminating")},
			"TCP/81, a [10.0.0.1] Draining, b [10.0.0.2] Serving"},
		{"none serving", one, endpointSlices{endpointSlice(81, 0, "a 10.0.0.1 terminating")},
			"TCP/81, a [10.0.0.1] Draining"},
		{"dual stack and duplicates", two, endpointSlices{endpointSlice(81, 54, a), endpointSlice(81, 54, "a fd00::1 ready"), endpointSlice(81, 54, a)},
			"TCP/81, UDP/54, a [10.0.0.1 fd00::1] Serving"},
		{"reused IP", one, endpointSlices{endpointSlice(81, 0, "a 10.0.0.2 terminating", b)},
			"TCP/81, b [10.0.0.2] Serving"},
		{"manual slice per port", two, endpointSlices{endpointSlice(81, 0, "- 10.0.0.1"), endpointSlice(0, 54, "- 10.0.0.1")},
			"TCP/81, UDP/54, 10.0.0.1 [10.0.0.1] Serving"},
		{"ports differ", one, endpointSlices{endpointSlice(81, 0, a, b), endpointSlice(82, 0, "c 10.0.0.3 ready")},
			"TCP/81, a [10.0.0.1] Serving, b [10.0.0.2] Serving, TargetPortMismatch"},
		{"old port is terminating", one, endpointSlices{endpointSlice(82, 0, "a 10.0.0.1 serving terminating"), endpointSlice(81, 0, b)},
			"TCP/81, b [10.0.0.2] Serving"},
		{"unresolved port", two, endpointSlices{endpointSlice(81, 0, a)},
			"TCP/81, a [10.0.0.1] Serving, TargetPortMismatch"},
		{"slice lags behind a new port", selecting, endpointSlices{endpointSlice(81, 0, a)},
			"TCP/81, UDP/5353, a [10.0.0.1] Serving"},
	} {
		for range 2 { // The order of the EndpointSlices must not matter.
			w := service.BuildForPods("", c.s, "", nil, c.from)
			var parts []string
			for _, p := range w.Spec.Ports {
				parts = append(parts, fmt.Sprintf("%s/%d", p.Protocol, p.TargetPort))
			}
			for _, p := range w.Pods {
				parts = append(parts, fmt.Sprintf("%s %v %s", p.Name, p.Addresses, p.State))
			}
			for _, p := range w.Problems {
				parts = append(parts, p.Reason)
			}
			if got := strings.Join(parts, ", "); got != c.want {
				t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
			}
			slices.Reverse(c.from)
		}
	}
}

func TestPodSelectorChangesOnlyWithTargetPort(t *testing.T) {
	from := func(http, dns int32) endpointSlices {
		return endpointSlices{endpointSlice(http, dns, "a 10.0.0.1 ready")}
	}
	l := &clusterv1.LoadBalancer{Spec: service.BuildForPods("", web(dualStack), "", nil, from(81, 0)).Spec}
	for name, c := range map[string]struct {
		next    service.Desired
		changed bool
	}{
		"scaled to zero":  {service.BuildForPods("", web(dualStack), "", l, nil), false},
		"port added":      {service.BuildForPods("", web(dualStack, dnsPort), "", l, from(81, 54)), false},
		"new target port": {service.BuildForPods("", web(dualStack), "", l, from(82, 0)), true},
	} {
		if got := targettype.PodSet(&c.next.Spec) != targettype.PodSet(&l.Spec); got != c.changed {
			t.Errorf("%s: selector changed = %t, want %t", name, got, c.changed)
		}
	}
}

func TestRenamedPortKeepsPods(t *testing.T) {
	s, from := web(dualStack), endpointSlices{endpointSlice(81, 0, "a 10.0.0.1 ready")}
	existing := &clusterv1.LoadBalancer{Spec: service.BuildForPods("", s, "", nil, from).Spec}
	s.Spec.Ports[0].Name = "renamed"
	if w := service.BuildForPods("", s, "", existing, from); len(w.Pods) != 1 || w.Spec.Ports[0].TargetPort != 81 {
		t.Errorf("got Pods %v and ports %v, want one Pod on port 81", w.Pods, w.Spec.Ports)
	}
}

func TestPodsOfEachClusterHaveTheirOwnSet(t *testing.T) {
	for _, previous := range []clusterid.ID{"", clusterid.FromUID("a")} {
		existing := &clusterv1.LoadBalancer{Spec: service.BuildForPods(previous, web(), "", nil, nil).Spec}
		next := service.BuildForPods(clusterid.FromUID("b"), web(), "", existing, nil)
		if set := targettype.PodSet(&next.Spec); set == targettype.PodSet(&existing.Spec) {
			t.Errorf("the new cluster would write its Pods to the set %s of cluster %q", set, previous)
		}
	}
}
