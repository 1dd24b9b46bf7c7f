package service_test

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

const yes, no = metav1.ConditionTrue, metav1.ConditionFalse

func withCondition(kind string, status metav1.ConditionStatus, reason, message string) func(*clusterv1.LoadBalancer) {
	return func(l *clusterv1.LoadBalancer) {
		l.Status.Conditions = append(l.Status.Conditions, metav1.Condition{Type: kind, Status: status, Reason: reason, Message: message, ObservedGeneration: l.Generation})
	}
}

func at(addresses ...string) func(*clusterv1.LoadBalancer) {
	return func(l *clusterv1.LoadBalancer) {
		for _, a := range addresses {
			l.Status.Addresses = append(l.Status.Addresses, clusterv1.LoadBalancerAddress{Type: clusterv1.AddressTypeIP, Value: a})
		}
	}
}

func portError(port int32, reason, message string) func(*clusterv1.LoadBalancer) {
	return func(l *clusterv1.LoadBalancer) {
		l.Status.Ports = append(l.Status.Ports, clusterv1.PortStatus{Port: port, Protocol: clusterv1.ProtocolTCP, Error: reason, Message: message})
	}
}

func stale(l *clusterv1.LoadBalancer) { l.Generation = 2 }

var programmed = withCondition(clusterv1.ConditionProgrammed, yes, clusterv1.ReasonProgrammed, "")

func TestEvaluate(t *testing.T) {
	port := []servicespec.Problem{{Port: 80, Protocol: v1.ProtocolTCP, Reason: "NoNodePort", Message: "set one"}}
	field := []servicespec.Problem{{Field: "spec.x", Reason: "Invalid", Message: "fix it"}}
	all := []servicespec.Problem{{Field: "spec.x", Reason: "Invalid", Message: "fix it", Fatal: true}}
	two := web(func(s *v1.Service) { s.Spec.Ports = append(s.Spec.Ports, v1.ServicePort{Port: 8080, NodePort: 31081}) })
	for _, c := range []struct {
		name     string
		s        *v1.Service
		problems []servicespec.Problem
		l        *clusterv1.LoadBalancer
		want     service.Outcome
	}{
		{"no LoadBalancer", web(), nil, nil, service.Outcome{}},
		{"no status", web(), nil, hubLoadBalancer(), service.Outcome{}},
		{"served", web(), nil, hubLoadBalancer(programmed, at("192.0.2.7")), service.Outcome{Status: yes, Reason: "Programmed", Message: "Served at 192.0.2.7"}},
		{"ports not reopened yet", web(), nil, hubLoadBalancer(withCondition(clusterv1.ConditionAccepted, no, clusterv1.ReasonNoPorts, "add one")), service.Outcome{}},
		{"stale status", web(), nil, hubLoadBalancer(programmed, at("192.0.2.7"), stale), service.Outcome{}},
		{"terminating", web(), nil, hubLoadBalancer(programmed, func(l *clusterv1.LoadBalancer) { l.DeletionTimestamp = &metav1.Time{} }), service.Outcome{}},
		{"waiting for proxies", web(), nil, hubLoadBalancer(withCondition(clusterv1.ConditionProgrammed, no, clusterv1.ReasonWaitingForProxies, "edge-1")), service.Outcome{}},
		{"no proxies", web(), nil, hubLoadBalancer(withCondition(clusterv1.ConditionProgrammed, no, clusterv1.ReasonNoProxies, "start one")),
			service.Outcome{Status: no, Reason: "NoProxies", Message: "No load balancer proxy is running for this Service; contact the hub administrator"}},
		{"no class", web(), nil, hubLoadBalancer(withCondition(clusterv1.ConditionAccepted, no, clusterv1.ReasonNoClass, "set spec.className")),
			service.Outcome{Status: no, Reason: "NoClass", Message: "There is no default load balancer class; set the annotation fairlead.dev/class, or ask the hub administrator to configure a default"}},
		{"rejected", web(), nil, hubLoadBalancer(withCondition(clusterv1.ConditionAccepted, no, clusterv1.ReasonClassNotFound, "name another"), withCondition(clusterv1.ConditionAddressAllocated, no, clusterv1.ReasonPending, "")),
			service.Outcome{Status: no, Reason: "ClassNotFound", Message: "The load balancer configuration was rejected: name another"}},
		{"no address", web(), nil, hubLoadBalancer(withCondition(clusterv1.ConditionAccepted, yes, "Accepted", ""), withCondition(clusterv1.ConditionAddressAllocated, no, clusterv1.ReasonPoolExhausted, "delete one")),
			service.Outcome{Status: no, Reason: "PoolExhausted", Message: "delete one"}},
		{"one of two ports", two, nil, hubLoadBalancer(programmed, at("192.0.2.7"), portError(80, "PortNotPermitted", "use one above 1023"), withCondition(clusterv1.ConditionDegraded, yes, clusterv1.ReasonPartiallyServed, "some")),
			service.Outcome{Status: no, Reason: "PortNotPermitted", Message: "Port 80/TCP: use one above 1023"}},
		{"no port", web(), nil, hubLoadBalancer(withCondition(clusterv1.ConditionProgrammed, no, clusterv1.ReasonNotServed, "none"), portError(80, "PortInUse", "another")),
			service.Outcome{Status: no, Reason: "PortInUse", Message: "Port 80/TCP: another"}},
		{"a port is named once", web(), nil, hubLoadBalancer(withCondition(clusterv1.ConditionProgrammed, no, clusterv1.ReasonNotServed, "none"), portError(80, "PortInUse", "Port TCP/80 of 192.0.2.7 is held")),
			service.Outcome{Status: no, Reason: "PortInUse", Message: "Port TCP/80 of 192.0.2.7 is held"}},
		{"degraded", web(), nil, hubLoadBalancer(programmed, withCondition(clusterv1.ConditionDegraded, yes, clusterv1.ReasonNotSupported, "affinity")),
			service.Outcome{Status: yes, Reason: "NotSupported", Message: "affinity"}},
		{"only port is invalid", web(), port, nil, service.Outcome{Status: no, Reason: "NoNodePort", Message: "Port 80/TCP: set one"}},
		{"one of two ports is invalid", two, port, hubLoadBalancer(programmed, at("192.0.2.7")), service.Outcome{Status: no, Reason: "NoNodePort", Message: "Port 80/TCP: set one"}},
		{"ignored field", web(), field, hubLoadBalancer(programmed, at("192.0.2.7")), service.Outcome{Status: yes, Reason: "Invalid", Message: "spec.x: fix it"}},
		{"fatal field", web(), all, nil, service.Outcome{Status: no, Reason: "Invalid", Message: "spec.x: fix it"}},
	} {
		if got := service.Evaluate(c.s, c.problems, c.l); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestIngress(t *testing.T) {
	proxy := ptr.To(v1.LoadBalancerIPModeProxy)
	ok := []v1.PortStatus{{Port: 80, Protocol: v1.ProtocolTCP}}
	bad := []v1.PortStatus{{Port: 80, Protocol: v1.ProtocolTCP, Error: ptr.To("PortInUse")}}
	published := func(s *v1.Service) {
		s.Status.LoadBalancer.Ingress = []v1.LoadBalancerIngress{{IP: "192.0.2.7", IPMode: proxy, Ports: ok}}
	}
	waiting := withCondition(clusterv1.ConditionProgrammed, no, clusterv1.ReasonWaitingForProxies, "")
	for _, c := range []struct {
		name string
		s    *v1.Service
		l    *clusterv1.LoadBalancer
		want []v1.LoadBalancerIngress
	}{
		{"allocated, not programmed", web(), hubLoadBalancer(at("192.0.2.7"), waiting), nil},
		{"served", web(), hubLoadBalancer(at("192.0.2.7"), programmed), []v1.LoadBalancerIngress{{IP: "192.0.2.7", IPMode: proxy, Ports: ok}}},
		{"one port fails", web(), hubLoadBalancer(at("192.0.2.7"), programmed, portError(80, "PortInUse", "")), []v1.LoadBalancerIngress{{IP: "192.0.2.7", IPMode: proxy, Ports: bad}}},
		{"published stays", web(published), hubLoadBalancer(waiting), []v1.LoadBalancerIngress{{IP: "192.0.2.7", IPMode: proxy, Ports: ok}}},
		{"published stays until another is served", web(published), hubLoadBalancer(at("192.0.2.8"), programmed, stale), []v1.LoadBalancerIngress{{IP: "192.0.2.7", IPMode: proxy, Ports: ok}}},
		{"replaced", web(published), hubLoadBalancer(at("192.0.2.8"), programmed), []v1.LoadBalancerIngress{{IP: "192.0.2.8", IPMode: proxy, Ports: ok}}},
		{"the Service's first family first", web(func(s *v1.Service) { s.Spec.IPFamilies = []v1.IPFamily{v1.IPv6Protocol, v1.IPv4Protocol} }), hubLoadBalancer(at("192.0.2.7", "2001:db8::7"), programmed),
			[]v1.LoadBalancerIngress{{IP: "2001:db8::7", IPMode: proxy, Ports: ok}, {IP: "192.0.2.7", IPMode: proxy, Ports: ok}}},
		{"published addresses keep their order", web(published, func(s *v1.Service) { s.Spec.IPFamilies = []v1.IPFamily{v1.IPv6Protocol, v1.IPv4Protocol} }), hubLoadBalancer(at("2001:db8::7", "192.0.2.7"), programmed),
			[]v1.LoadBalancerIngress{{IP: "192.0.2.7", IPMode: proxy, Ports: ok}, {IP: "2001:db8::7", IPMode: proxy, Ports: ok}}},
		{"hostname has no ipMode", web(), hubLoadBalancer(programmed, func(l *clusterv1.LoadBalancer) {
			l.Status.Addresses = []clusterv1.LoadBalancerAddress{{Type: clusterv1.AddressTypeHostname, Value: "x.example"}}
		}), []v1.LoadBalancerIngress{{Hostname: "x.example", Ports: ok}}},
	} {
		if got := service.Ingress(c.s, serviceclaim.InStatus, nil, c.l); !equality.Semantic.DeepEqual(got, c.want) {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

// The published-addresses annotation keeps its addresses, in order, until the proxies serve new
// ones.
func TestPublishedInTheAnnotation(t *testing.T) {
	shown := annotated(v1alpha1.AnnotationPublishedAddresses, "192.0.2.7,2001:db8::7")
	waiting := withCondition(clusterv1.ConditionProgrammed, no, clusterv1.ReasonWaitingForProxies, "")
	for _, c := range []struct {
		name string
		s    *v1.Service
		l    *clusterv1.LoadBalancer
		want string
	}{
		{"allocated, not programmed", web(exposed("true")), hubLoadBalancer(at("192.0.2.7"), waiting), ""},
		{"served", web(exposed("true")), hubLoadBalancer(at("192.0.2.7"), programmed), "192.0.2.7"},
		{"ignores addresses in the status", web(exposed("true"), func(s *v1.Service) {
			s.Status.LoadBalancer.Ingress = []v1.LoadBalancerIngress{{IP: "192.0.2.200"}}
		}), hubLoadBalancer(at("192.0.2.7"), waiting), ""},
		{"published stays", web(exposed("true"), shown), hubLoadBalancer(waiting), "192.0.2.7,2001:db8::7"},
		{"published addresses keep their order", web(exposed("true"), shown), hubLoadBalancer(at("2001:db8::7", "192.0.2.7", "192.0.2.8"), programmed), "192.0.2.7,2001:db8::7,192.0.2.8"},
		{"a name", web(exposed("true")), hubLoadBalancer(programmed, func(l *clusterv1.LoadBalancer) {
			l.Status.Addresses = []clusterv1.LoadBalancerAddress{{Type: clusterv1.AddressTypeHostname, Value: "x.example"}}
		}), "x.example"},
	} {
		got := service.Ingress(c.s, serviceclaim.InAnnotation, nil, c.l)
		if service.FormatAddresses(got) != c.want {
			t.Errorf("%s: %+v, want %s", c.name, got, c.want)
		}
		c.s.Annotations[v1alpha1.AnnotationPublishedAddresses] = service.FormatAddresses(got)
		if readBack := serviceclaim.PublishedIngress(c.s, serviceclaim.InAnnotation); !equality.Semantic.DeepEqual(readBack, got) {
			t.Errorf("%s: wrote %+v, read back %+v", c.name, got, readBack)
		}
	}
}
