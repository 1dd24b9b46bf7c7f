package layer7

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
)

func TestListenersIsolateHosts(t *testing.T) {
	l, address := proxytest.LoadBalancer(v1alpha1.SystemNamespace, "ingress", "192.0.2.1")
	l.Spec.Ports[0].Mode, l.Spec.Ports[0].Port, address.Spec.Holders[0].Ports[0] = clusterv1.ModeHTTPS, 443, "TCP/443"
	b := sharedHub()
	b.Set(l)
	b.Set(address)
	const rules = `rules: [{path: {type: Prefix, value: /}, backend: web}]`
	for name, hosts := range map[string]string{
		"any":      `[{listener: {port: 443}, hostnames: [a.test, stolen.example.com], ` + rules + `}]`,
		"wildcard": `[{listener: {port: 443, hostname: "*.example.com"}, hostnames: ["*.example.com"], ` + rules + `}]`,
		"deep":     `[{listener: {port: 443, hostname: "*.example.com"}, hostnames: [x.y.example.com], ` + rules + `}]`,
		"removed":  `[{listener: {port: 443, hostname: old.test}, hostnames: [old.test], ` + rules + `}]`,
		"ingress":  `[{hostnames: [ingress.test], ` + rules + `}]`,
	} {
		b.Set(route(t, "fairlead-system/"+name, hosts))
	}
	// The tenant "a" must not be able to add a listener to the shared LoadBalancer.
	for key, hostnames := range map[string][]string{"fairlead-system/gateway": {"", "*.example.com", "admin.example.com"}, "a/gateway": {"a.example.com"}} {
		r := route(t, key, "[]")
		for _, name := range hostnames {
			r.Spec.Listeners = append(r.Spec.Listeners, v1alpha1.RouteListener{ListenerReference: v1alpha1.ListenerReference{Port: 443, Hostname: name}, Certificates: []string{"own"}})
		}
		b.Set(r)
	}
	config, problems := testCompiler(lb.AllFeatures).compile(compileInput{config: b.Config(), certificates: map[lb.CertificateID]*Certificate{{Tenant: v1alpha1.SystemNamespace, Name: "own"}: {}}})
	want := []string{
		" [own]:", "*.example.com [own]: />fairlead-system/wildcard", "a.test []: />fairlead-system/any", "admin.example.com [own]:",
		"x.y.example.com []: />fairlead-system/deep />fairlead-system/wildcard",
	}
	if diff := cmp.Diff(want, describe(config)); diff != "" || len(problems) > 0 {
		t.Errorf("got problems %v, and hosts (-want +got):\n%s", problems, diff)
	}
}

func TestOnlyIngressesHaveStrictHeaderNamesByDefault(t *testing.T) {
	b := sharedHub()
	c := testCompiler(lb.AllFeatures)
	expect := func(step string, want bool) *Listener {
		t.Helper()
		config, _ := c.compile(compileInput{config: b.Config()})
		if got := config.Listeners[0].StrictHeaderNames; got != want {
			t.Errorf("%s: got %t, want %t", step, got, want)
		}
		return config.Listeners[0]
	}
	port := expect("default", true).ID.Port

	for _, allow := range []bool{true, false} {
		class := proxytest.Class()
		class.Spec.Ingress = &v1alpha1.ClassIngress{SharedLoadBalancer: "ingress", AllowUnderscoresInHeaders: allow}
		b.Set(class)
		expect("edited class", !allow)
	}

	gateway := route(t, "fairlead-system/gateway", "[]")
	gateway.Spec.Listeners = []v1alpha1.RouteListener{{
		ListenerReference: v1alpha1.ListenerReference{Port: int32(port)},
		Certificates:      []string{"own"},
	}}
	b.Set(gateway)
	expect("Gateway", false)
}
