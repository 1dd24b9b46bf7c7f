package service_test

import (
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// plain returns the expected LoadBalancer spec for web(), with the given changes.
func plain(change ...func(*clusterv1.LoadBalancerSpec)) clusterv1.LoadBalancerSpec {
	spec := clusterv1.LoadBalancerSpec{
		Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"fairlead.dev/targets": "nodes"}},
		Ports:    []clusterv1.Port{{Name: "http", Protocol: clusterv1.ProtocolTCP, Port: 80, TargetPort: 31080}},
	}
	for _, c := range change {
		c(&spec)
	}
	return spec
}

func TestBuild(t *testing.T) {
	noPorts := func(s *clusterv1.LoadBalancerSpec) { s.Ports = nil }
	for _, c := range []struct {
		name     string
		s        *v1.Service
		class    string
		want     clusterv1.LoadBalancerSpec
		problems []string // reason and field
	}{
		{"plain", web(), "", plain(), nil},
		{"class", web(), "edge", plain(func(s *clusterv1.LoadBalancerSpec) { s.ClassName = "edge" }), nil},
		{"two families", web(func(s *v1.Service) {
			s.Spec.IPFamilyPolicy = ptr.To(v1.IPFamilyPolicyPreferDualStack)
			s.Spec.IPFamilies = []v1.IPFamily{v1.IPv6Protocol, v1.IPv4Protocol}
		}), "", plain(func(s *clusterv1.LoadBalancerSpec) {
			s.IPFamilyPolicy, s.IPFamilies = clusterv1.PreferDualStack, []clusterv1.IPFamily{clusterv1.IPv6, clusterv1.IPv4}
		}), nil},
		{"one family, whatever is preferred", web(func(s *v1.Service) {
			s.Spec.IPFamilyPolicy = ptr.To(v1.IPFamilyPolicyPreferDualStack)
			s.Spec.IPFamilies = []v1.IPFamily{v1.IPv4Protocol}
		}), "", plain(func(s *clusterv1.LoadBalancerSpec) {
			s.IPFamilyPolicy, s.IPFamilies = clusterv1.SingleStack, []clusterv1.IPFamily{clusterv1.IPv4}
		}), nil},
		{"traffic distribution", web(func(s *v1.Service) { s.Spec.TrafficDistribution = ptr.To(v1.ServiceTrafficDistributionPreferSameZone) }), "",
			plain(func(s *clusterv1.LoadBalancerSpec) { s.TrafficDistribution = clusterv1.PreferSameZone }), nil},
		{"mixed protocols on one port", web(func(s *v1.Service) {
			s.Spec.Ports = []v1.ServicePort{{Name: "dns", Protocol: v1.ProtocolUDP, Port: 53, NodePort: 31053}, {Name: "dns-tcp", Protocol: v1.ProtocolTCP, Port: 53, NodePort: 31054}}
		}), "", plain(func(s *clusterv1.LoadBalancerSpec) {
			s.Ports = []clusterv1.Port{{Name: "dns", Protocol: clusterv1.ProtocolUDP, Port: 53, TargetPort: 31053}, {Name: "dns-tcp", Protocol: clusterv1.ProtocolTCP, Port: 53, TargetPort: 31054}}
		}), nil},
		{"UDP and TCP", web(func(s *v1.Service) {
			s.Spec.Ports = append(s.Spec.Ports, v1.ServicePort{Name: "dns", Protocol: v1.ProtocolUDP, Port: 53, NodePort: 31053})
		}), "", plain(func(s *clusterv1.LoadBalancerSpec) {
			s.Ports = append(s.Ports, clusterv1.Port{Name: "dns", Protocol: clusterv1.ProtocolUDP, Port: 53, TargetPort: 31053})
		}), nil},
		{"a port without nodePort", web(func(s *v1.Service) {
			s.Spec.Ports = append(s.Spec.Ports, v1.ServicePort{Name: "x", Port: 90})
		}), "", plain(), []string{"NoNodePort spec.ports[1].nodePort"}},
		{"local traffic", web(func(s *v1.Service) {
			s.Spec.ExternalTrafficPolicy, s.Spec.HealthCheckNodePort = v1.ServiceExternalTrafficPolicyLocal, 32000
		}), "", plain(func(s *clusterv1.LoadBalancerSpec) {
			s.HealthCheck = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Path: "/healthz", Port: 32000}
			s.FailOpen = ptr.To(false)
		}), nil},
		{"affinity", web(func(s *v1.Service) {
			s.Spec.SessionAffinity = v1.ServiceAffinityClientIP
			s.Spec.SessionAffinityConfig = &v1.SessionAffinityConfig{ClientIP: &v1.ClientIPConfig{TimeoutSeconds: ptr.To[int32](600)}}
		}), "", plain(func(s *clusterv1.LoadBalancerSpec) {
			s.SessionAffinity, s.SessionAffinityTimeout = clusterv1.SessionAffinityClientIP, &metav1.Duration{Duration: 10 * time.Minute}
		}), nil},
		{"source ranges", web(func(s *v1.Service) { s.Spec.LoadBalancerSourceRanges = []string{"192.0.2.0/24", "10.0.0.0/8"} }), "",
			plain(func(s *clusterv1.LoadBalancerSpec) { s.SourceRanges = []string{"10.0.0.0/8", "192.0.2.0/24"} }), nil},
		{"source ranges by annotation", web(annotated(v1.AnnotationLoadBalancerSourceRangesKey, "10.0.0.0/8")), "",
			plain(func(s *clusterv1.LoadBalancerSpec) { s.SourceRanges = []string{"10.0.0.0/8"} }), nil},
		{"all sources", web(func(s *v1.Service) { s.Spec.LoadBalancerSourceRanges = []string{"0.0.0.0/0"} }), "", plain(), nil},
		{"invalid source ranges block all clients", web(annotated(v1.AnnotationLoadBalancerSourceRangesKey, "10.0.0.0")), "",
			plain(noPorts), []string{"Invalid spec.loadBalancerSourceRanges"}},
		{"addresses", web(annotated(v1alpha1.AnnotationAddresses, "192.0.2.7, 2001:db8::1"), func(s *v1.Service) { s.Spec.LoadBalancerIP = "192.0.2.9" }), "",
			plain(func(s *clusterv1.LoadBalancerSpec) { s.Addresses = []string{"192.0.2.7", "2001:db8::1"} }), nil},
		{"loadBalancerIP", web(func(s *v1.Service) { s.Spec.LoadBalancerIP = "192.0.2.9" }), "",
			plain(func(s *clusterv1.LoadBalancerSpec) { s.Addresses = []string{"192.0.2.9"} }), nil},
		{"addresses as MetalLB reads them", web(annotated("metallb.universe.tf/loadBalancerIPs", "192.0.2.7,2001:db8::1"), func(s *v1.Service) { s.Spec.LoadBalancerIP = "192.0.2.9" }), "",
			plain(func(s *clusterv1.LoadBalancerSpec) { s.Addresses = []string{"192.0.2.7", "2001:db8::1"} }), nil},
		{"addresses as Cilium reads them", web(annotated("lbipam.cilium.io/ips", "192.0.2.7")), "",
			plain(func(s *clusterv1.LoadBalancerSpec) { s.Addresses = []string{"192.0.2.7"} }), nil},
		{"Fairlead annotation takes precedence", web(annotated("metallb.io/loadBalancerIPs", "192.0.2.7"), annotated(v1alpha1.AnnotationAddresses, "192.0.2.8")), "",
			plain(func(s *clusterv1.LoadBalancerSpec) { s.Addresses = []string{"192.0.2.8"} }), nil},
		{"unspecified address from kube-vip", web(annotated("kube-vip.io/loadbalancerIPs", "0.0.0.0")), "", plain(),
			[]string{"Invalid metadata.annotations[kube-vip.io/loadbalancerIPs]"}},
		{"invalid address", web(annotated(v1alpha1.AnnotationAddresses, "mine")), "", plain(),
			[]string{"Invalid metadata.annotations[fairlead.dev/addresses]"}},
		{"pools", web(annotated(v1alpha1.AnnotationAddressPool, "a, b")), "",
			plain(func(s *clusterv1.LoadBalancerSpec) { s.AddressPools = []string{"a", "b"} }), nil},
		{"PROXY protocol", web(annotated(v1alpha1.AnnotationProxyProtocol, "v2")), "",
			plain(func(s *clusterv1.LoadBalancerSpec) { s.ProxyProtocol = "V2" }), nil},
		{"invalid PROXY protocol", web(annotated(v1alpha1.AnnotationProxyProtocol, "v3")), "", plain(noPorts),
			[]string{"Invalid metadata.annotations[fairlead.dev/proxy-protocol]"}},
		{"drain timeout", web(annotated(v1alpha1.AnnotationDrainTimeout, "90s")), "",
			plain(func(s *clusterv1.LoadBalancerSpec) { s.DrainTimeout = &metav1.Duration{Duration: 90 * time.Second} }), nil},
		{"invalid drain timeout", web(annotated(v1alpha1.AnnotationDrainTimeout, "90")), "", plain(),
			[]string{"Invalid metadata.annotations[fairlead.dev/drain-timeout]"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := servicespec.Build("", c.s, c.class, nil)
			if !equality.Semantic.DeepEqual(got.Spec, c.want) {
				t.Errorf("spec %+v\nwant %+v", got.Spec, c.want)
			}
			var problems []string
			for _, p := range got.Problems {
				problems = append(problems, p.Reason+" "+p.Field)
				if p.Message == "" {
					t.Errorf("no message in %+v", p)
				}
			}
			if !slices.Equal(problems, c.problems) {
				t.Errorf("problems %q, want %q", problems, c.problems)
			}
			existing := hubLoadBalancer(func(l *clusterv1.LoadBalancer) { l.Spec, l.Annotations = got.Spec, got.Annotations })
			if next := servicespec.Build("", c.s, c.class, existing); !syncer.Matches(existing, (service.Desired{Request: next}).LoadBalancer("", existing, "")) {
				t.Errorf("second Build differs from the first: %+v", next)
			}
		})
	}
}

func TestBuildRequestsPublishedAddress(t *testing.T) {
	s := web(func(s *v1.Service) { s.Status.LoadBalancer.Ingress = []v1.LoadBalancerIngress{{IP: "192.0.2.7"}} })
	wants := func(l *clusterv1.LoadBalancer) []string {
		return servicespec.Build("", s, "", l).Spec.PublishedAddresses
	}
	requesting := func(l *clusterv1.LoadBalancer) { l.Spec.PublishedAddresses = []string{"192.0.2.7"} }
	if got := wants(nil); !slices.Equal(got, []string{"192.0.2.7"}) {
		t.Errorf("LoadBalancer missing: got %q, want the published address", got)
	}
	if got := wants(hubLoadBalancer()); got != nil {
		t.Errorf("LoadBalancer exists: got %q, want no request", got)
	}
	if got := wants(hubLoadBalancer(requesting)); !slices.Equal(got, []string{"192.0.2.7"}) {
		t.Errorf("request pending: got %q, want the published address", got)
	}
}

func TestForeignAnnotationsKeepCurrentAddress(t *testing.T) {
	shows := func(s *v1.Service) { s.Status.LoadBalancer.Ingress = []v1.LoadBalancerIngress{{IP: "192.0.2.55"}} }
	finalizer := func(s *v1.Service) {
		withSharedFinalizer(s)
		s.Annotations[v1alpha1.AnnotationLoadBalancer] = hubname.For(service.Key(s))
	}
	metallb := annotated("metallb.io/loadBalancerIPs", "192.0.2.10, 2001:db8::10")
	has := func(addresses ...string) *clusterv1.LoadBalancer {
		return hubLoadBalancer(func(l *clusterv1.LoadBalancer) { l.Spec.Addresses = addresses })
	}
	for _, c := range []struct {
		name string
		s    *v1.Service
		l    *clusterv1.LoadBalancer
		want []string
	}{
		{"new Service", web(metallb), nil, []string{"192.0.2.10", "2001:db8::10"}},
		{"migrated Service", web(metallb, shows), nil, []string{"192.0.2.10", "2001:db8::10"}},
		{"claimed before the LoadBalancer exists", web(metallb, finalizer), nil, []string{"192.0.2.10", "2001:db8::10"}},
		{"served at another address", web(metallb, shows, finalizer), has(), nil},
		{"served at another address, which the hub lost", web(metallb, shows, finalizer), nil, nil},
		{"served at another requested address", web(metallb, shows, finalizer), has("192.0.2.55"), nil},
		{"already requested", web(metallb, finalizer), has("192.0.2.10", "2001:db8::10"), []string{"192.0.2.10", "2001:db8::10"}},
		{"corrected while pending", web(metallb, finalizer), has("192.0.2.100"), []string{"192.0.2.10", "2001:db8::10"}},
		{"one of two already requested", web(metallb, shows, finalizer), has("192.0.2.10"), []string{"192.0.2.10"}},
		{"loadBalancerIP changes the address", web(metallb, shows, finalizer, func(s *v1.Service) { s.Spec.LoadBalancerIP = "192.0.2.9" }), has(), []string{"192.0.2.9"}},
		{"Fairlead annotation changes the address", web(metallb, shows, finalizer, annotated(v1alpha1.AnnotationAddresses, "192.0.2.8")), has(), []string{"192.0.2.8"}},
	} {
		if got := servicespec.Build("", c.s, "", c.l).Spec.Addresses; !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestDefaultedClassIsKept(t *testing.T) {
	defaulted := hubLoadBalancer(func(l *clusterv1.LoadBalancer) { l.Spec = plain(); l.Spec.ClassName = "edge" })
	w := servicespec.Build("", web(), "", defaulted)
	if !syncer.Matches(defaulted, (service.Desired{Request: w}).LoadBalancer("", defaulted, "other")) {
		t.Error("the class set by the manager was not preserved")
	}
}

func TestBuildForNodePortService(t *testing.T) {
	closed := false
	local := func(s *v1.Service) { s.Spec.ExternalTrafficPolicy = v1.ServiceExternalTrafficPolicyLocal }
	udp := func(s *v1.Service) { s.Spec.Ports[0].Protocol = v1.ProtocolUDP }
	for _, c := range []struct {
		name     string
		s        *v1.Service
		want     clusterv1.LoadBalancerSpec
		problems []string
	}{
		{"plain", web(exposed("true")), plain(), nil},
		{"Local checks the node port", web(exposed("true"), local), plain(func(s *clusterv1.LoadBalancerSpec) {
			s.HealthCheck, s.FailOpen = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP, Port: 31080}, &closed
		}), nil},
		{"Local, UDP", web(exposed("true"), local, udp), plain(func(s *clusterv1.LoadBalancerSpec) { s.Ports = nil }), []string{"spec.externalTrafficPolicy"}},
		{"Local, UDP and TCP", web(exposed("true"), local, udp, func(s *v1.Service) {
			s.Spec.Ports = append(s.Spec.Ports, v1.ServicePort{Name: "tcp", Protocol: v1.ProtocolTCP, Port: 80, NodePort: 31081})
		}), plain(func(s *clusterv1.LoadBalancerSpec) {
			s.Ports[0].Protocol = clusterv1.ProtocolUDP
			s.Ports = append(s.Ports, clusterv1.Port{Name: "tcp", Protocol: clusterv1.ProtocolTCP, Port: 80, TargetPort: 31081})
			s.HealthCheck, s.FailOpen = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP, Port: 31081}, &closed
		}), nil},
		{"invalid annotation", web(exposed("yes")), plain(func(s *clusterv1.LoadBalancerSpec) { s.Ports = nil }), []string{"metadata.annotations[fairlead.dev/expose-nodeport]"}},
		{"requests the published address again", web(exposed("true"), annotated(v1alpha1.AnnotationPublishedAddresses, "192.0.2.7")), plain(func(s *clusterv1.LoadBalancerSpec) { s.PublishedAddresses = []string{"192.0.2.7"} }), nil},
	} {
		w := servicespec.Build("", c.s, "", nil)
		var problems []string
		for _, p := range w.Problems {
			problems = append(problems, p.Field)
		}
		if !equality.Semantic.DeepEqual(w.Spec, c.want) || !slices.Equal(problems, c.problems) {
			t.Errorf("%s: %+v, %q; want %+v", c.name, w.Spec, problems, c.want)
		}
	}
}
