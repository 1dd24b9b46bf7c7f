package translate_test

import (
	"crypto/tls"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"sigs.k8s.io/yaml"
)

func TestListenerOverridesTheTLSPolicyOfItsClass(t *testing.T) {
	class := &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{
		Proxy:        &v1alpha1.ClassProxy{Pool: "edge"},
		AddressPools: []string{"public"},
		Ingress:      &v1alpha1.ClassIngress{TLS: &v1alpha1.TLSPolicy{MinVersion: "1.2"}},
	}}
	class.Name = "edge"

	var refused lb.TLSPolicy
	for text, want := range map[string]lb.TLSPolicy{
		`{curves: [P-384, X25519]}`: {MinVersion: tls.VersionTLS12, Curves: "P-384:X25519"},
		`{minVersion: "1.3"}`:       {MinVersion: tls.VersionTLS13},
		`{minVersion: "1.0"}`:       {MinVersion: tls.VersionTLS12},
		`{maxVersion: "1.1"}`:       refused,
		`{curves: [P-256, P-256]}`:  refused,
		`{cipherSuites: ["!ALL"]}`:  refused,

		`{minVersion: "1.2", maxVersion: "1.2", curves: [X25519MLKEM768]}`:          refused,
		`{minVersion: "1.0", maxVersion: "1.1", cipherSuites: [AES128-GCM-SHA256]}`: refused,
	} {
		listener := v1alpha1.RouteListener{ListenerReference: v1alpha1.ListenerReference{Port: 443}, Certificates: []string{"site"}}
		if err := yaml.UnmarshalStrict([]byte(text), &listener.TLS); err != nil {
			t.Fatal(err)
		}
		spec := v1alpha1.RouteSpec{ClassName: class.Name, LoadBalancer: "edge", Listeners: []v1alpha1.RouteListener{listener}}

		model, problems := translate.Route(&v1alpha1.Route{Spec: spec}, class, &v1alpha1.Tenant{}, nil)
		got := model.Listeners[0]
		isRefused := len(got.Certificates) == 0 && len(problems) > 0
		if got.TLS != want || isRefused != (want == refused) {
			t.Errorf("%s: got %+v and %v, want %+v", text, got, problems, want)
		}
	}
}

func TestRouteCannotLowerMinimumTLSVersionOfItsClass(t *testing.T) {
	class := &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{
		Proxy:        &v1alpha1.ClassProxy{Pool: "edge"},
		AddressPools: []string{"public"},
		Ingress:      &v1alpha1.ClassIngress{},
	}}
	class.Name = "edge"
	route := &v1alpha1.Route{Spec: v1alpha1.RouteSpec{
		ClassName:    class.Name,
		LoadBalancer: "edge",
		TLS:          &v1alpha1.TLSPolicy{MinVersion: "1.0"},
		VirtualHosts: []v1alpha1.VirtualHost{{Hostnames: []string{"a.test"}, CipherSuites: []string{"AES128-SHA"}}},
	}}

	for minimum, want := range map[v1alpha1.TLSVersion]uint16{"": tls.VersionTLS10, "1.3": tls.VersionTLS13} {
		class.Spec.Ingress.TLS = &v1alpha1.TLSPolicy{MinVersion: minimum}
		model, problems := translate.Route(route, class, &v1alpha1.Tenant{}, nil)
		if model.TLS.MinVersion != want || model.Hosts[0].TLS.MinVersion != want || (len(problems) > 0) != (minimum != "") {
			t.Errorf("minimum %q: got %+v, %+v and %v", minimum, model.TLS, model.Hosts[0].TLS, problems)
		}
	}
}
