package service_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/retention"
	"fairlead.dev/fairlead/internal/model/source/servicespec"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func fronted(text string) func(*v1.Service) {
	return annotated(v1alpha1.AnnotationExposeLoadBalancer, text)
}

// withIngress sets the status that another load balancer's controller would write.
func withIngress(ingress ...v1.LoadBalancerIngress) func(*v1.Service) {
	return func(s *v1.Service) { s.Status.LoadBalancer.Ingress = ingress }
}

func TestBuildFronting(t *testing.T) {
	fronting := func(change ...func(*clusterv1.LoadBalancerSpec)) clusterv1.LoadBalancerSpec {
		return plain(append([]func(*clusterv1.LoadBalancerSpec){func(s *clusterv1.LoadBalancerSpec) {
			s.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{"fairlead.dev/targets": hubname.For(service.Key(web()))}}
			s.Ports[0].TargetPort = 80
		}}, change...)...)
	}
	for _, c := range []struct {
		name     string
		s        *v1.Service
		want     clusterv1.LoadBalancerSpec
		problems []string
	}{
		{"targets the Service ports", web(fronted("true")), fronting(), nil},
		{"no nodePort is needed", web(fronted("true"), func(s *v1.Service) { s.Spec.Ports[0].NodePort = 0 }), fronting(), nil},
		{"ignores externalTrafficPolicy", web(fronted("true"), func(s *v1.Service) {
			s.Spec.ExternalTrafficPolicy, s.Spec.HealthCheckNodePort = v1.ServiceExternalTrafficPolicyLocal, 32000
		}), fronting(), nil},
		{"ignores the other load balancer's address", web(fronted("true"), withIngress(v1.LoadBalancerIngress{IP: "10.9.0.1"}), annotated("metallb.io/loadBalancerIPs", "10.9.0.1"), func(s *v1.Service) { s.Spec.LoadBalancerIP = "10.9.0.1" }),
			fronting(), nil},
		{"requested address", web(fronted("true"), annotated(v1alpha1.AnnotationAddresses, "192.0.2.7")), fronting(func(s *clusterv1.LoadBalancerSpec) { s.Addresses = []string{"192.0.2.7"} }), nil},
		{"requests the published address again", web(fronted("true"), annotated(v1alpha1.AnnotationPublishedAddresses, "192.0.2.8")), fronting(func(s *clusterv1.LoadBalancerSpec) { s.PublishedAddresses = []string{"192.0.2.8"} }), nil},
		{"applies source ranges", web(fronted("true"), func(s *v1.Service) { s.Spec.LoadBalancerSourceRanges = []string{"10.0.0.0/8"} }),
			fronting(func(s *clusterv1.LoadBalancerSpec) { s.SourceRanges = []string{"10.0.0.0/8"} }), nil},
		{"invalid annotation", web(fronted("yes")), fronting(func(s *clusterv1.LoadBalancerSpec) { s.Ports = nil }), []string{"metadata.annotations[fairlead.dev/expose-loadbalancer]"}},
	} {
		w := servicespec.BuildFronting(c.s, "", nil)
		var problems []string
		for _, p := range w.Problems {
			problems = append(problems, p.Field)
		}
		if !w.Fronts || !equality.Semantic.DeepEqual(w.Spec, c.want) || !slices.Equal(problems, c.problems) {
			t.Errorf("%s: %+v, %q; want %+v", c.name, w.Spec, problems, c.want)
		}
	}
}

func TestBackendTargets(t *testing.T) {
	ip := func(a string) v1.LoadBalancerIngress { return v1.LoadBalancerIngress{IP: a} }
	many := make([]v1.LoadBalancerIngress, 150)
	for i := range many {
		many[i] = ip(fmt.Sprintf("10.9.0.%d", i))
	}
	for _, c := range []struct {
		name string
		s    *v1.Service
		l    *clusterv1.LoadBalancer
		want string
	}{
		{"none yet", web(), nil, ""},
		{"an address", web(withIngress(ip("10.9.0.1"))), nil, "10.9.0.1"},
		{"a name", web(withIngress(v1.LoadBalancerIngress{Hostname: "LB-1.elb.example.com."})), nil, "lb-1.elb.example.com"},
		{"an address is better than a name", web(withIngress(v1.LoadBalancerIngress{IP: "10.9.0.1", Hostname: "lb.example.com"})), nil, "10.9.0.1"},
		{"two families, twice", web(withIngress(ip("fd00::9"), ip("10.9.0.1"), ip("::ffff:10.9.0.1"))), nil, "10.9.0.1 fd00::9"},
		{"nonsense", web(withIngress(ip("fe80::1%eth0"), ip("x"), v1.LoadBalancerIngress{})), nil, ""},
		{"skips the LoadBalancer's address", web(withIngress(ip("192.0.2.7"), ip("10.9.0.1"))), hubLoadBalancer(at("192.0.2.7")), "10.9.0.1"},
		{"skips the published address", web(withIngress(ip("192.0.2.7")), annotated(v1alpha1.AnnotationPublishedAddresses, "192.0.2.7")), nil, ""},
	} {
		var got []string
		uids := map[string]bool{}
		for _, x := range service.BackendTargets(c.s, c.l) {
			got = append(got, x.Name)
			uids[x.UID] = true
			if x.Addresses[0] != x.Name || x.UID == "" || x.State != v1alpha1.TargetServing {
				t.Errorf("%s: %+v", c.name, x)
			}
		}
		if strings.Join(got, " ") != c.want || len(uids) != len(got) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
	if got := service.BackendTargets(web(withIngress(many...)), nil); len(got) != 100 {
		t.Errorf("%d targets", len(got))
	}
	// A recreated Service gets new target UIDs, even for the same address.
	recreated := web(withIngress(ip("10.9.0.1")), func(s *v1.Service) { s.UID = "u-2" })
	if service.BackendTargets(recreated, nil)[0].UID == service.BackendTargets(web(withIngress(ip("10.9.0.1"))), nil)[0].UID {
		t.Error("recreated Service has the same target UID")
	}
}

func TestRetainBackend(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	in := func(d time.Duration) string { return now.Add(d).Format(time.RFC3339) }
	old, fresh := []v1alpha1.Target{{Name: "10.9.0.1"}}, []v1alpha1.Target{{Name: "10.9.0.2"}}
	for _, c := range []struct {
		name string
		e    service.RetentionInput
		want []v1alpha1.Target
		held time.Duration
		says string
	}{
		{"new", service.RetentionInput{Backend: fresh}, fresh, 0, ""},
		{"another address", service.RetentionInput{Have: old, Backend: fresh}, fresh, 0, ""},
		{"none yet", service.RetentionInput{}, nil, 0, feedback.ReasonNoBackend},
		{"removal not observed", service.RetentionInput{Have: old}, old, retention.Duration, feedback.ReasonBackendMissing},
		{"removal observed", service.RetentionInput{Have: old, RemovalObserved: true}, nil, 0, feedback.ReasonNoBackend},
		{"already retained", service.RetentionInput{Have: old, RetainUntil: in(time.Hour)}, old, time.Hour, feedback.ReasonBackendMissing},
		{"deadline passed", service.RetentionInput{Have: old, RetainUntil: in(0)}, nil, 0, feedback.ReasonNoBackend},
		{"invalid deadline", service.RetentionInput{Have: old, RetainUntil: "tomorrow"}, old, retention.Duration, feedback.ReasonBackendMissing},
		{"back", service.RetentionInput{Have: old, Backend: old, RetainUntil: in(time.Hour)}, old, 0, ""},
	} {
		c.e.Now = now
		got, until := service.RetainBackend(c.e)
		retainedFor := time.Duration(0)
		if !until.IsZero() {
			retainedFor = until.Sub(now)
		}
		reason := ""
		if p := service.BackendProblem(c.e.Backend, got, until); p != nil {
			reason = p.Reason
		}
		if !equality.Semantic.DeepEqual(got, c.want) || retainedFor != c.held || reason != c.says {
			t.Errorf("%s: got %+v, retained for %s, reason %q", c.name, got, retainedFor, reason)
		}
	}
}
