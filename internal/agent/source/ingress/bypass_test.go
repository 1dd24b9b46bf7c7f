package ingress_test

import (
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

func TestNodePortBypassIsReportedOnce(t *testing.T) {
	const allowList = "allowlist-source-range"
	for _, c := range []struct {
		name, annotation, value string
		serviceType             v1.ServiceType
		targetType              string
		wantWarning             bool
	}{
		{"allow list", allowList, "10.0.0.0/8", v1.ServiceTypeClusterIP, "NodePort", true},
		{"authenticator", "auth-url", "http://sso.shop.svc:81/", v1.ServiceTypeClusterIP, "NodePort", true},
		{"denied path", "server-snippet", "location /admin { deny all; }", v1.ServiceTypeClusterIP, "NodePort", true},
		{"own node port", allowList, "10.0.0.0/8", v1.ServiceTypeNodePort, "NodePort", true},
		{"own node port with Pod targets", allowList, "10.0.0.0/8", v1.ServiceTypeNodePort, "Pod", true},
		{"Pod targets", allowList, "10.0.0.0/8", v1.ServiceTypeClusterIP, "Pod", false},
		{"only the authenticator has a node port", "auth-url", "http://sso.shop.svc:81/", v1.ServiceTypeClusterIP, "Pod", false},
		{"no restriction", "proxy-body-size", "1m", v1.ServiceTypeClusterIP, "NodePort", false},
		{"allow list for everyone", allowList, "0.0.0.0/0,::/0", v1.ServiceTypeNodePort, "NodePort", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(f *fixture) {
				web := newService("web", 80)
				web.Spec.Type = c.serviceType
				web.Annotations = map[string]string{v1alpha1.AnnotationTargetType: c.targetType}
				ing := withSetting(newIngress("cart", "/"), c.annotation, c.value)
				f.create(web, newEndpoints(), newService("sso", 81), ing)
				f.start()
				f.edit(ing, func() { ing.Annotations[timeoutAnnotation] = "5" })
				f.advance(time.Minute)

				if c.wantWarning {
					f.wantReasons(ing, "NodePortBypass", clusterv1.ReasonProgrammed)
					f.wantWarning(ing, "NodePortBypass", "Service web")
				} else {
					f.wantReasons(ing, clusterv1.ReasonProgrammed)
				}
				if got := f.addresses(ing); !slices.Equal(got, []string{address}) {
					f.Errorf("got the addresses %v, want %s", got, address)
				}
			})
		})
	}
}

func TestTenantCanRefuseNodePortBypass(t *testing.T) {
	restricted := func(ing *networkingv1.Ingress) { withSetting(ing, "allowlist-source-range", "10.0.0.0/8") }
	solver := func(ing *networkingv1.Ingress) {
		restricted(ing)
		ing.Spec.Rules[0].HTTP.Paths[0].Path = "/.well-known/acme-challenge/token"
	}
	throughAlias := func(ing *networkingv1.Ingress) {
		restricted(ing)
		ing.Spec.Rules[0].HTTP.Paths[0].Backend.Service.Name = "alias"
	}

	for _, c := range []struct {
		name        string
		change      func(*networkingv1.Ingress)
		parameters  string
		serviceType v1.ServiceType
		targetType  string
		wantRefusal bool
	}{
		{"companion", restricted, `{}`, v1.ServiceTypeClusterIP, "NodePort", true},
		{"ExternalName", throughAlias, `{}`, v1.ServiceTypeClusterIP, "NodePort", true},
		{"source ranges of the class", func(*networkingv1.Ingress) {}, `{sourceRanges: [10.0.0.0/8]}`, v1.ServiceTypeClusterIP, "NodePort", true},
		{"own node port with Pod targets", restricted, `{}`, v1.ServiceTypeNodePort, "Pod", true},
		{"Pod targets", restricted, `{}`, v1.ServiceTypeClusterIP, "Pod", false},
		{"HTTP-01 solver", solver, `{}`, v1.ServiceTypeNodePort, "NodePort", false},
		{"no restriction", func(*networkingv1.Ingress) {}, `{}`, v1.ServiceTypeNodePort, "NodePort", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, func(f *fixture) {
				web, alias := newService("web", 80), newService("alias", 80)
				web.Spec.Type = c.serviceType
				web.Annotations = map[string]string{v1alpha1.AnnotationTargetType: c.targetType}
				alias.Spec.Type = v1.ServiceTypeExternalName
				alias.Spec.ExternalName = "web." + namespace + ".svc"
				parameters := &ingressv1.IngressClassParameters{ObjectMeta: metav1.ObjectMeta{Name: "fairlead"}}
				f.must(yaml.UnmarshalStrict([]byte(c.parameters), &parameters.Spec))
				ing := newIngress("cart", "/")
				c.change(ing)
				f.create(web, alias, newEndpoints(), parameters, ing)
				f.start()
				f.advance(time.Minute)
				f.wantForwarding(ing, true)

				f.setTenant(v1alpha1.TenantSpec{NodePortBypass: v1alpha1.NodePortBypassRefuse})
				f.advance(time.Minute)
				f.wantForwarding(ing, !c.wantRefusal)
				wantCount[*v1.Service](f, f.tenant, 2)
				if c.wantRefusal {
					f.wantWarning(ing, "NodePortBypass", "Service web gets no traffic")
				}
			})
		})
	}
}

func TestRefusalCoversFallbackAndMirror(t *testing.T) {
	for annotation, value := range map[string]string{"default-backend": "web", "mirror-target": "http://web." + namespace + ".svc$request_uri"} {
		t.Run(annotation, func(t *testing.T) {
			run(t, func(f *fixture) {
				web := newService("web", 80)
				web.Spec.Type = v1.ServiceTypeClusterIP
				ing := newIngress("cart", "/")
				ing.Spec.Rules[0].HTTP.Paths[0].Backend.Service.Name = "absent"
				withSetting(ing, "allowlist-source-range", "10.0.0.0/8")
				withSetting(ing, annotation, value)
				f.create(web, newEndpoints(), ing)
				f.start()
				f.advance(time.Minute)
				wantCount[*v1.Service](f, f.tenant, 2) // The second is the companion.
				f.wantWarning(ing, "NodePortBypass", "node port of Service web")

				f.setTenant(v1alpha1.TenantSpec{NodePortBypass: v1alpha1.NodePortBypassRefuse})
				f.advance(time.Minute)
				wantCount[*v1.Service](f, f.tenant, 1)
			})
		})
	}
}

func TestRefusalNamesMisspelledTargetType(t *testing.T) {
	run(t, func(f *fixture) {
		web := newService("web", 80)
		web.Annotations = map[string]string{v1alpha1.AnnotationTargetType: "pod"}
		ing := withSetting(newIngress("cart", "/"), "allowlist-source-range", "10.0.0.0/8")
		f.create(web, newEndpoints())
		f.start()
		f.setTenant(v1alpha1.TenantSpec{NodePortBypass: v1alpha1.NodePortBypassRefuse})
		f.create(ing)
		f.advance(time.Minute)

		f.wantWarning(ing, clusterv1.ReasonInvalid, `unknown target type "pod"`)
	})
}

func TestRefusalCoversPathThatSnippetDenies(t *testing.T) {
	run(t, func(f *fixture) {
		web := newService("web", 80)
		web.Spec.Type = v1.ServiceTypeClusterIP
		ing := withSetting(newIngress("cart", "/"), "server-snippet", "location /admin { deny all; }")
		f.create(web, newEndpoints(), ing)
		f.start()
		f.advance(time.Minute)
		wantCount[*v1.Service](f, f.tenant, 2) // The second is the companion.

		f.setTenant(v1alpha1.TenantSpec{NodePortBypass: v1alpha1.NodePortBypassRefuse})
		f.advance(time.Minute)
		wantCount[*v1.Service](f, f.tenant, 1)
		f.wantWarning(ing, "NodePortBypass", "Service web gets no traffic")
	})
}

func TestRefusalHasNoExceptionInLockedClass(t *testing.T) {
	for name, change := range map[string]func(*networkingv1.Ingress){
		"solver": func(ing *networkingv1.Ingress) {
			ing.Spec.Rules[0].HTTP.Paths[0].Path = "/.well-known/acme-challenge/token"
		},
		"own authenticator": func(ing *networkingv1.Ingress) {
			ing.Spec.Rules[0].HTTP.Paths[0].Backend.Service.Name = "absent"
			withSetting(ing, "auth-url", "http://web."+namespace+".svc/")
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				web := newService("web", 80)
				web.Spec.Type = v1.ServiceTypeClusterIP
				parameters := &ingressv1.IngressClassParameters{ObjectMeta: metav1.ObjectMeta{Name: "fairlead"}}
				const locked = `{locks: [AllowList], defaultAnnotations: {nginx.ingress.kubernetes.io/allowlist-source-range: 10.0.0.0/8}}`
				f.must(yaml.UnmarshalStrict([]byte(locked), &parameters.Spec))
				ing := newIngress("cart", "/")
				change(ing)
				f.create(web, newEndpoints(), parameters, ing)
				f.start()
				f.advance(time.Minute)
				wantCount[*v1.Service](f, f.tenant, 2) // The second is the companion.

				f.setTenant(v1alpha1.TenantSpec{NodePortBypass: v1alpha1.NodePortBypassRefuse})
				f.advance(time.Minute)
				wantCount[*v1.Service](f, f.tenant, 1)
			})
		})
	}
}
