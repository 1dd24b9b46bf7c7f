package backend

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestRejectionNamesFieldAndFix(t *testing.T) {
	type (
		spec  = clusterv1.LoadBalancerSpec
		class = v1alpha1.LoadBalancerClass
	)
	proxies := func() *class {
		return &class{ObjectMeta: metav1.ObjectMeta{Name: "edge"}, Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}}}
	}
	services := func(change func(*v1alpha1.ClassService)) func(*class) *class {
		return func(c *class) *class {
			c.Spec = v1alpha1.LoadBalancerClassSpec{Service: &v1alpha1.ClassService{Type: "LoadBalancer"}}
			if change != nil {
				change(c.Spec.Service)
			}
			return c
		}
	}
	none := func(*class) *class { return nil }
	tenant := func(s v1alpha1.TenantSpec) *v1alpha1.Tenant {
		return &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "prod"}, Spec: s}
	}
	for name, c := range map[string]struct {
		spec   func(*spec)
		class  func(*class) *class
		tenant *v1alpha1.Tenant
		want   string
	}{
		"suspended": {tenant: tenant(v1alpha1.TenantSpec{Suspend: true}),
			want: `metadata.namespace: tenant "prod" is suspended; ask the hub administrator to set the Tenant's spec.suspend to false.`},
		"class not allowed": {tenant: tenant(v1alpha1.TenantSpec{Classes: []string{"core"}}),
			want: `spec.className: load balancer class "edge" is not allowed for this tenant; use one of ["core"], or ask the hub administrator to allow it.`},
		"no class": {spec: func(s *spec) { s.ClassName = "" }, class: none,
			want: "spec.className: no load balancer class is set and there is no default; specify a class, or ask the hub administrator to set a default."},
		"no such class": {class: none,
			want: `spec.className: load balancer class "edge" not found; ask the hub administrator to create it, or use another class.`},
		"a provider kind": {spec: func(s *spec) {
			s.ClassName, s.InfrastructureRef = "", &clusterv1.ObjectReference{APIGroup: "x", Kind: "X", Name: "x"}
		}, class: none,
			want: `spec.infrastructureRef.apiGroup: API group "x" is not supported; use infrastructure.cluster.x-k8s.io.`},
		"a provider kind for a Tenant": {tenant: tenant(v1alpha1.TenantSpec{}), spec: func(s *spec) { s.ClassName, s.InfrastructureRef = "", &clusterv1.ObjectReference{Kind: "X", Name: "x"} }, class: none,
			want: "spec.infrastructureRef: tenants cannot refer to provider objects; use spec.className."},
		"a provider class that the Tenant does not list": {tenant: tenant(v1alpha1.TenantSpec{}), class: func(c *class) *class {
			c.Spec = v1alpha1.LoadBalancerClassSpec{InfrastructureTemplate: &clusterv1.ObjectReference{APIGroup: translate.ProviderGroup, Kind: "XTemplate", Name: "x"}}
			return c
		},
			want: `spec.className: load balancer class "edge" uses an infrastructure provider; use another class, or ask the hub administrator to list it in the Tenant's spec.classes.`},
		"class without a backend": {class: func(c *class) *class { c.Spec.Proxy = nil; return c },
			want: `spec.className: load balancer class "edge" cannot be used: spec: the class has no backend; set spec.proxy, spec.service, spec.contour, spec.infrastructureTemplate or spec.hooksOnly.`},
		"ClusterIP with loadBalancerClass": {class: services(func(s *v1alpha1.ClassService) { s.Type, s.LoadBalancerClass = "ClusterIP", "x/y" }),
			want: `spec.className: load balancer class "edge" cannot be used: spec.service.loadBalancerClass: a ClusterIP Service cannot have a loadBalancerClass; remove it, or use type LoadBalancer.`},
		"no port": {spec: func(s *spec) { s.Ports = nil },
			want: "spec.ports: no ports are defined; add at least one."},
		"sources": {spec: func(s *spec) { s.SourceRanges = []string{"10.0.0.0/8", "10.0.0.1"} },
			want: `spec.sourceRanges: source range "10.0.0.1" (entry 2) is not a valid CIDR, so all clients are blocked; use a CIDR such as 192.0.2.0/24.`},
		"unknown PROXY protocol version": {spec: func(s *spec) { s.ProxyProtocol = "V3" },
			want: `spec.proxyProtocol: unknown PROXY protocol version "V3"; use V1 or V2.`},
		"a PROXY protocol over a Service": {spec: func(s *spec) { s.ProxyProtocol = "V2" }, class: services(nil),
			want: "spec.proxyProtocol: this load balancer class does not support the PROXY protocol; disable it, or use a class with a proxy backend."},
		"source ranges with ClusterIP": {spec: func(s *spec) { s.SourceRanges = []string{"10.0.0.0/8"} }, class: services(func(s *v1alpha1.ClassService) { s.Type = "ClusterIP" }),
			want: "spec.sourceRanges: this load balancer class uses a ClusterIP Service and cannot enforce source ranges; remove them, or use another class."},
		"every port": {spec: func(s *spec) { s.Ports[0].TLS, s.Ports[1].TLS = &clusterv1.PortTLS{}, &clusterv1.PortTLS{} },
			want: "spec.ports[1].tls: certificates of a port are not supported yet; remove tls, and use the certificates of Routes or the hub's default certificate."},
	} {
		l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "web"}}
		l.Spec = spec{ClassName: "edge", Ports: []clusterv1.Port{{Port: 80}, {Port: 443}}, Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"app": "web"}}}
		lbClass := proxies()
		if c.class != nil {
			lbClass = c.class(lbClass)
		}
		if c.spec != nil {
			c.spec(&l.Spec)
		}
		req := &Request{LoadBalancer: l, Problems: translate.Validate(l, lbClass, c.tenant)}
		s := Describe(req, Status{Ports: req.PortStatuses(nil)})
		accepted, ready := meta.FindStatusCondition(s.Conditions, clusterv1.ConditionAccepted), meta.FindStatusCondition(s.Conditions, clusterv1.ConditionReady)
		if accepted.Status != metav1.ConditionFalse || accepted.Message != c.want || ready.Message != c.want || ready.Reason != accepted.Reason {
			t.Errorf("%s: got Accepted %s/%s with message %q and Ready message %q, want %q", name, accepted.Status, accepted.Reason, accepted.Message, ready.Message, c.want)
		}
		for _, p := range s.Ports {
			if p.Error == "" || name != "every port" && p.Message != c.want {
				t.Errorf("%s: got port status %+v, want the rejection", name, p)
			}
		}
	}
}
