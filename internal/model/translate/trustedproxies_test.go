package translate

import (
	"fmt"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// objectsBehindProxies returns a LoadBalancer with a layer 4 port and an HTTP port.
func objectsBehindProxies(settings v1alpha1.ClassIngress) Objects {
	o := directObjects()
	o.Classes[0].Spec.Ingress = &settings
	spec := &o.LoadBalancers[0].Spec
	spec.Forwarding = ""
	spec.Ports = append(spec.Ports, clusterv1.Port{Port: 80, Mode: clusterv1.ModeHTTP})
	o.Addresses[0].Spec.Holders[0].Ports = []string{"TCP/22", "TCP/80"}
	return o
}

func TestTrustedProxiesApplyOnlyToHTTPPorts(t *testing.T) {
	type settings = v1alpha1.ClassIngress
	const rejected = "rejected"
	cdn := []string{"198.51.100.0/24"}
	for name, c := range map[string]struct {
		settings settings
		want     string
	}{
		"none":           {settings{Domain: "lb.test"}, "<nil>"},
		"both families":  {settings{TrustedProxies: []string{"2001:db8::/32", "::ffff:198.51.100.9/120"}}, "&{[198.51.100.0/24 2001:db8::/32]  []}"},
		"all settings":   {settings{TrustedProxies: cdn, ClientAddressHeader: "X-Real-IP", AcceptProxyProtocol: true}, "&{[198.51.100.0/24] x-real-ip [198.51.100.0/24]}"},
		"default header": {settings{TrustedProxies: cdn, ClientAddressHeader: "X-Forwarded-For"}, "&{[198.51.100.0/24]  []}"},
		"invalid range":  {settings{TrustedProxies: []string{"198.51.100.1"}}, rejected},
		"everyone":       {settings{TrustedProxies: []string{"0.0.0.0/0"}}, rejected},
		"no ranges":      {settings{AcceptProxyProtocol: true}, rejected},
		"Host":           {settings{TrustedProxies: cdn, ClientAddressHeader: "Host"}, rejected},
		"format string":  {settings{TrustedProxies: cdn, ClientAddressHeader: "a)%"}, rejected},
	} {
		o := objectsBehindProxies(c.settings)
		s := Build(o, Options{ProxyPool: "edge"}).Tenants["shop"]
		if len(s.Frontends) != 1 || s.Frontends[0].TrustedProxies != nil {
			t.Errorf("%s: got layer 4 frontends %+v, want one without trusted proxies", name, s.Frontends)
		}

		got := rejected
		if len(s.HTTPFrontends) > 0 {
			got = fmt.Sprint(s.HTTPFrontends[0].TrustedProxies)
		}
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}

		_, portReported := PortRejection(s.Problems, o.LoadBalancers[0].Spec.Ports[1])
		classReported := len(ValidateClass(o.Classes[0])) > 0
		if want := c.want == rejected; portReported != want || classReported != want {
			t.Errorf("%s: the port has a problem: %t, the class has one: %t, want %t", name, portReported, classReported, want)
		}
	}
}

func TestSourceRangesBehindProxiesCoverBothFamilies(t *testing.T) {
	for _, c := range []struct {
		ranges []string
		want   string
	}{
		{nil, "[]"},
		{[]string{"0.0.0.0/0"}, "[0.0.0.0/0]"},
		{[]string{"2001:db8::/32", "203.0.113.0/24"}, "[203.0.113.0/24 2001:db8::/32]"},
	} {
		o := objectsBehindProxies(v1alpha1.ClassIngress{TrustedProxies: []string{"198.51.100.0/24"}})
		o.LoadBalancers[0].Spec.SourceRanges = c.ranges

		frontend := Build(o, Options{ProxyPool: "edge"}).Tenants["shop"].HTTPFrontends[0]
		if got := fmt.Sprint(frontend.Sources); got != c.want {
			t.Errorf("%q: got %s, want %s", c.ranges, got, c.want)
		}
	}
}

func TestContourClassWithTrustedProxiesIsRejected(t *testing.T) {
	problems := ValidateClass(&v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{
		Contour: &v1alpha1.ClassContour{},
		Ingress: &v1alpha1.ClassIngress{TrustedProxies: []string{"198.51.100.0/24"}},
	}})
	if len(problems) != 1 || problems[0].Effect != lb.Rejected {
		t.Errorf("got %+v, want a rejection", problems)
	}
}
