package ingress_test

import (
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer/syncertest"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

// office is an IngressClass with its parameters and one Ingress.
type office struct {
	class      *networkingv1.IngressClass
	parameters *ingressv1.IngressClassParameters
	ingress    *networkingv1.Ingress
}

// serveOffice creates an office with the spec in YAML and the Service "web", and starts the source.
func (f *fixture) serveOffice(spec string) office {
	f.Helper()
	named := metav1.ObjectMeta{Name: "office"}
	o := office{
		class:      newIngressClass(),
		parameters: &ingressv1.IngressClassParameters{ObjectMeta: named},
		ingress:    newIngress("payroll", "/"),
	}
	f.must(yaml.UnmarshalStrict([]byte(spec), &o.parameters.Spec))
	o.class.ObjectMeta = named
	o.class.Spec.Parameters = &networkingv1.IngressClassParametersReference{
		APIGroup: new(ingressv1.GroupVersion.Group),
		Kind:     ingressv1.Kind,
		Name:     named.Name,
	}
	o.ingress.Spec.IngressClassName = new(named.Name)

	f.create(newService("web", 80), o.parameters, o.class, o.ingress)
	f.start()
	return o
}

func (f *fixture) wantForwarding(ing *networkingv1.Ingress, want bool) {
	f.Helper()
	route := f.findRoute(ing)
	if got := route != nil && route.Spec.VirtualHosts[0].Rules[0].Backend != ""; got != want {
		f.Errorf("Ingress %s forwards requests: %t, want %t; its events are %+v", ing.Name, got, want, f.eventsOf(ing))
	}
}

func (f *fixture) wantAcceptedReason(parameters *ingressv1.IngressClassParameters, want string) {
	f.Helper()
	f.must(f.tenant.Get(f.Context(), client.ObjectKeyFromObject(parameters), parameters))
	if got := meta.FindStatusCondition(parameters.Status.Conditions, clusterv1.ConditionAccepted); got == nil || got.Reason != want {
		f.Errorf("got the condition %+v, want the reason %s", got, want)
	}
}

func TestUnusedParametersReportWhatCannotHold(t *testing.T) {
	for spec, reason := range map[string]string{
		`{}`:                           clusterv1.ReasonAccepted,
		`{internal: true}`:             feedback.ReasonNoInternalClass,
		`{sourceRanges: [10.0.0.0/8]}`: clusterv1.ReasonNotSupported,
	} {
		run(t, func(f *fixture) {
			f.must(yaml.UnmarshalStrict([]byte(`{ingress: {sharedLoadBalancer: shared}}`), &f.settings.class))
			o := f.serveOffice(spec)
			draft := &ingressv1.IngressClassParameters{ObjectMeta: metav1.ObjectMeta{Name: "draft"}, Spec: o.parameters.Spec}
			f.create(draft)
			f.wantAcceptedReason(draft, reason)
		})
	}
}

func TestClassesServeOneHostSeparately(t *testing.T) {
	run(t, func(f *fixture) {
		o := f.serveOffice(`{}`)
		canary := newIngress("canary", "/")
		canary.Annotations[nginx+"canary"] = "true"
		f.create(canary)
		f.wantReasons(canary, feedback.ReasonNoMainIngress)

		public := withTLS(newIngress("www", "/"))
		f.create(f.newSecret(), public)
		private := f.route(o.ingress).Spec
		if private.LoadBalancer == f.route(public).Spec.LoadBalancer || private.VirtualHosts[0].Rules[0].RedirectToHTTPS {
			f.Errorf("got %+v, want neither the address nor the TLS of the other class", private)
		}
		f.wantAcceptedReason(o.parameters, clusterv1.ReasonAccepted)
	})
}

func TestClassKeepsAddressWhenItGainsParameters(t *testing.T) {
	run(t, func(f *fixture) {
		public := newIngress("www", "/")
		f.create(public)
		o := f.serveOffice(`{defaultAnnotations: {` + nginx + `force-ssl-redirect: "true"}}`)
		before := f.route(public).Spec.LoadBalancer

		f.create(&ingressv1.IngressClassParameters{ObjectMeta: metav1.ObjectMeta{Name: "fairlead"}, Spec: o.parameters.Spec})
		if after := f.route(public).Spec; after.LoadBalancer != before || !after.VirtualHosts[0].Rules[0].RedirectToHTTPS {
			f.Errorf("got %+v, want a redirect on LoadBalancer %s", after, before)
		}
		f.wantWarning(public, v1alpha1.ReasonNoCertificate, shopHost)

		for _, ing := range syncertest.All[*networkingv1.Ingress](f.tenant) {
			if len(ing.Annotations) > 0 {
				f.Errorf("Ingress %s got the annotations %v", ing.Name, ing.Annotations)
			}
		}
	})
}

func TestIngressCannotLeaveWhatItsClassRequires(t *testing.T) {
	run(t, func(f *fixture) {
		f.settings.tenant.InternalClass = "private"
		o := f.serveOffice(`{}`)
		f.patch(o.class, `{metadata: {annotations: {fairlead.dev/internal: "true"}}}`)
		f.patch(o.ingress, `{metadata: {annotations: {fairlead.dev/class: edge, fairlead.dev/internal: "false"}}}`)
		if got := f.route(o.ingress).Spec.ClassName; got != "private" {
			f.Errorf("got the class %s, want private", got)
		}

		f.patch(o.parameters, `{spec: {loadBalancerClass: other}}`)
		f.wantForwarding(o.ingress, false)
	})
}

func TestUnusableParametersCloseTheClass(t *testing.T) {
	for cause, change := range map[string]func(*fixture, office){
		"does not exist":    func(f *fixture, o office) { f.remove(o.parameters) },
		"is not supported":  func(f *fixture, o office) { f.patch(o.class, `{spec: {parameters: {kind: ConfigMap}}}`) },
		"spec.sourceRanges": func(f *fixture, o office) { f.patch(o.parameters, `{spec: {sourceRanges: [office]}}`) },
		"not found":         func(f *fixture, o office) { f.patch(o.parameters, `{spec: {loadBalancerClass: missing}}`) },
		"internal class":    func(f *fixture, o office) { f.patch(o.parameters, `{spec: {internal: true}}`) },
	} {
		t.Run(cause, func(t *testing.T) {
			run(t, func(f *fixture) {
				o := f.serveOffice(`{}`)
				f.wantForwarding(o.ingress, true)

				change(f, o)
				f.wantForwarding(o.ingress, false)
				f.wantWarning(o.ingress, feedback.ReasonInvalidIngressClass, cause)

				f.advance(time.Minute)
				wantCount[*clusterv1.LoadBalancer](f, f.hub, 1)
				if got := f.addresses(o.ingress); !slices.Equal(got, []string{address}) {
					f.Errorf("got the addresses %v, want %s", got, address)
				}
			})
		})
	}
}

func TestOnlyLastingLackOfPermissionClosesTheClass(t *testing.T) {
	run(t, func(f *fixture) {
		o := f.serveOffice(`{}`)
		f.parametersForbidden.Store(true)
		f.start()
		public := newIngress("www", "/")
		f.create(public)
		f.advance(10 * time.Second)
		f.wantForwarding(o.ingress, true)

		f.advance(time.Minute)
		f.wantForwarding(o.ingress, false)
		f.wantForwarding(public, false)

		f.parametersForbidden.Store(false)
		f.advance(time.Minute)
		f.wantForwarding(public, true)
		f.wantForwarding(o.ingress, true)
	})
}

func TestSharedAddressRefusesWhatCannotHold(t *testing.T) {
	for spec, reason := range map[string]string{
		`{}`:                        clusterv1.ReasonNotSupported,
		`{loadBalancerClass: edge}`: clusterv1.ReasonAccepted,
		`{loadBalancerClass: edge, sourceRanges: [10.0.0.0/8]}`: clusterv1.ReasonNotSupported,
	} {
		run(t, func(f *fixture) {
			f.must(yaml.UnmarshalStrict([]byte(`{ingress: {sharedLoadBalancer: shared}}`), &f.settings.class))
			o := f.serveOffice(spec)
			f.wantForwarding(o.ingress, reason == clusterv1.ReasonAccepted)
			f.wantAcceptedReason(o.parameters, reason)
		})
	}
}

func TestSourceRangesHoldIfHubRejectsLoadBalancer(t *testing.T) {
	run(t, func(f *fixture) {
		o := f.serveOffice(`{}`)
		f.hub.SetAdmission(func(obj client.Object) error {
			if balancer, ok := obj.(*clusterv1.LoadBalancer); ok && len(balancer.Spec.AddressPools) > 0 {
				return apierrors.NewInvalid(clusterv1.GroupVersion.WithKind("LoadBalancer").GroupKind(), balancer.Name, nil)
			}
			return program(obj)
		})

		f.patch(o.parameters, `{spec: {addressPool: other, sourceRanges: [10.0.0.0/8]}}`)
		if got := syncertest.All[*clusterv1.LoadBalancer](f.hub)[0].Spec.SourceRanges; len(got) != 1 {
			f.Errorf("got the source ranges %v, want one", got)
		}
	})
}

func TestOnlyClassMayNameAuthenticatorWithoutConsent(t *testing.T) {
	run(t, func(f *fixture) {
		const annotations = `{` + nginx + `auth-url: "http://login.auth.svc.cluster.local:81/check"}`
		o := f.serveOffice(`{defaultAnnotations: ` + annotations + `}`)
		f.wantForwarding(o.ingress, false)

		login := newService("login", 81)
		login.Namespace = "auth"
		f.create(login)
		f.wantForwarding(o.ingress, true)

		f.patch(o.ingress, `{metadata: {annotations: `+annotations+`}}`)
		f.wantForwarding(o.ingress, false)
	})
}

func TestDefaultCertificateOfClassFollowsItsSecret(t *testing.T) {
	run(t, func(f *fixture) {
		secret := f.newSecret()
		secret.Namespace = "certificates"
		f.create(secret)
		o := f.serveOffice(`{defaultCertificate: {namespace: certificates, name: tls}}`)
		f.advance(time.Minute)

		secret.Data = f.newSecret().Data
		f.must(f.tenant.Update(f.Context(), secret))
		f.advance(time.Second)

		wantCount[*v1alpha1.RouteCertificate](f, f.hub, 1)
		copied := syncertest.All[*v1alpha1.RouteCertificate](f.hub)[0]
		if copied.Spec.Certificate != string(secret.Data[v1.TLSCertKey]) {
			f.Error("the hub has the previous certificate")
		}
		if host := f.route(o.ingress).Spec.VirtualHosts[0]; host.Certificate != copied.Name || !host.CertificateIsFallback {
			f.Errorf("got %+v, want the fallback certificate %s", host, copied.Name)
		}
		if got := f.route(o.ingress).Spec.UnlistedHosts; got == nil || got.Certificate != copied.Name {
			f.Errorf("got %+v for unlisted hosts, want the certificate %s", got, copied.Name)
		}

		f.patch(o.parameters, `{spec: {defaultCertificate: null}}`)
		f.advance(time.Minute)
		wantCount[*v1alpha1.RouteCertificate](f, f.hub, 0)
	})
}

func TestRestoredHubGetsAddressOfEachClass(t *testing.T) {
	run(t, func(f *fixture) {
		public := newIngress("www", "/")
		f.create(public)
		o := f.serveOffice(`{}`)
		f.stop()
		f.showAddress(o.ingress, otherAddress)
		want := map[string]string{f.route(public).Spec.LoadBalancer: address, f.route(o.ingress).Spec.LoadBalancer: otherAddress}

		f.hub = syncertest.NewHub(f.hub.Scheme())
		f.start()
		wantCount[*clusterv1.LoadBalancer](f, f.hub, 2)
		for _, balancer := range syncertest.All[*clusterv1.LoadBalancer](f.hub) {
			if got := balancer.Spec.PublishedAddresses; !slices.Equal(got, []string{want[balancer.Name]}) {
				f.Errorf("LoadBalancer %s requests %v, want %s", balancer.Name, got, want[balancer.Name])
			}
		}
	})
}

func TestStandardClassNeverLosesItsParameters(t *testing.T) {
	run(t, func(f *fixture) {
		parameters := &ingressv1.IngressClassParameters{ObjectMeta: metav1.ObjectMeta{Name: "fairlead"}}
		parameters.Spec.DefaultAnnotations = map[string]string{nginx + "allowlist-source-range": "10.0.0.0/8"}
		ing := newIngress("www", "/")
		f.create(parameters, ing)
		f.parametersForbidden.Store(true) // This delays the cache.
		f.serveOffice(`{}`)
		f.wantForwarding(ing, false)

		f.parametersForbidden.Store(false)
		f.advance(time.Minute)
		if got := f.route(ing).Spec.VirtualHosts[0].Rules[0]; len(got.SourceRanges) != 1 {
			f.Errorf("got %+v, want the allow list without spec.parameters", got)
		}

		f.patch(newIngressClass(), `{spec: {parameters: {apiGroup: ingress.fairlead.dev, kind: IngressClassParameters, name: office}}}`)
		f.wantWarning(ing, feedback.ReasonInvalidIngressClass, "reinstallation")
	})
}

func TestStandardClassIsClosedWhileItMayHaveUnreadableParameters(t *testing.T) {
	run(t, func(f *fixture) {
		parameters := &ingressv1.IngressClassParameters{ObjectMeta: metav1.ObjectMeta{Name: "fairlead"}}
		parameters.Spec.SourceRanges = []string{"10.0.0.0/8"}
		ing := newIngress("www", "/")
		f.create(newService("web", 80), parameters, ing)
		f.start()
		f.advance(time.Minute)
		f.wantForwarding(ing, true)

		f.parametersForbidden.Store(true)
		f.start()
		f.advance(time.Minute)
		f.wantForwarding(ing, false)
		f.wantWarning(ing, feedback.ReasonInvalidIngressClass, "permission")

		f.remove(parameters)
		f.parametersForbidden.Store(false)
		f.advance(time.Minute)
		f.wantForwarding(ing, true)
	})
}

// addToOffice creates ing in the class of serveOffice.
func (f *fixture) addToOffice(ing *networkingv1.Ingress) *networkingv1.Ingress {
	f.Helper()
	ing.Spec.IngressClassName = new("office")
	f.create(ing)
	f.advance(time.Minute)
	return ing
}

func TestCompanionOfClassDoesNotDependOnItsIngresses(t *testing.T) {
	run(t, func(f *fixture) {
		version := func() string {
			for _, svc := range syncertest.All[*v1.Service](f.tenant) {
				if svc.Namespace == "auth" && svc.Name != "login" {
					return svc.ResourceVersion
				}
			}
			return ""
		}
		login := newService("login", 81)
		login.Namespace = "auth"
		f.create(login)
		o := f.serveOffice(`{defaultAnnotations: {` + nginx + `auth-url: "http://login.auth.svc.cluster.local:81/check"}}`)
		before := version()

		f.addToOffice(newIngress("wiki", "/wiki"))
		f.remove(o.ingress)
		if got := version(); got == "" || got != before {
			f.Errorf("got the version %q of the companion, want %q", got, before)
		}

		f.patch(o.parameters, `{spec: {defaultAnnotations: null}}`)
		f.advance(time.Minute)
		if version() != "" {
			f.Error("the unused companion still exists")
		}
	})
}

const defaultAuthURL = nginx + `auth-url: "http://login.auth.svc.cluster.local:81/check"`

// createLogin creates the Service of defaultAuthURL, with a ready Pod.
func (f *fixture) createLogin() *v1.Service {
	login := newService("login", 81)
	login.Namespace = "auth"
	slice := readySliceOf("login")
	slice.Namespace = login.Namespace
	f.create(login, slice)
	return login
}

func (f *fixture) wantNodePortForLogin(want bool) {
	f.Helper()
	f.advance(time.Minute)
	got := slices.ContainsFunc(syncertest.All[*v1.Service](f.tenant), func(svc *v1.Service) bool {
		return svc.Namespace == "auth" && svc.Spec.Type == v1.ServiceTypeNodePort
	})
	if got != want {
		f.Errorf("the authenticator has a node port: %t, want %t", got, want)
	}
}

func TestIngressCannotOpenNodePortInAnotherNamespace(t *testing.T) {
	for _, annotations := range []string{``, defaultAuthURL} {
		run(t, func(f *fixture) {
			f.patch(f.createLogin(), `{metadata: {annotations: {fairlead.dev/sharing-namespaces: "*"}}}`)
			o := f.serveOffice(`{defaultAnnotations: {fairlead.dev/target-type: Pod, ` + defaultAuthURL + `}}`)
			f.patch(o.ingress, `{metadata: {annotations: {fairlead.dev/target-type: NodePort, `+annotations+`}}}`)
			f.wantNodePortForLogin(false)
		})
	}
}

func TestUnusedCompanionOfClassIsDeleted(t *testing.T) {
	for name, change := range map[string]func(*fixture, office){
		"last Ingress": func(f *fixture, o office) { f.remove(o.ingress) },
		"Pod targets": func(f *fixture, o office) {
			f.patch(o.parameters, `{spec: {defaultAnnotations: {fairlead.dev/target-type: Pod}}}`)
		},
		"other port": func(f *fixture, o office) {
			f.patch(o.parameters, `{spec: {defaultAnnotations: {`+nginx+`auth-url: "http://login.auth.svc:82/"}}}`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				f.createLogin()
				o := f.serveOffice(`{defaultAnnotations: {` + defaultAuthURL + `}}`)
				f.wantNodePortForLogin(true)

				change(f, o)
				f.wantNodePortForLogin(false)
			})
		})
	}
}

func TestUnmatchedRequestsHaveDefaultsOfClass(t *testing.T) {
	run(t, func(f *fixture) {
		f.create(newService("pages", 82), readySliceOf("pages"), newService("login", 81))
		f.serveOffice(`{defaultBackend: {namespace: ` + namespace + `, name: pages}, headers: {response: {X-Site: office}}, ` +
			`defaultAnnotations: {` + nginx + `allowlist-source-range: 10.0.0.0/8, ` +
			nginx + `auth-url: "http://login.` + namespace + `.svc.cluster.local:81/check"}}`)

		spec := f.route(f.addToOffice(newIngress("wiki", "/wiki"))).Spec
		rules := spec.VirtualHosts[0].Rules
		last := rules[len(rules)-1]
		if !last.LastResort || len(last.SourceRanges) != 1 || last.ExternalAuth == nil || last.ResponseHeaders == nil {
			f.Errorf("got %+v, want a last resort with the allow list, the authenticator and the headers", last)
		}
		if got := spec.UnlistedHosts; got == nil || got.Backend != last.Backend || got.ResponseHeaders == nil {
			f.Errorf("got %+v for unlisted hosts, want the default backend with the headers", got)
		}
	})
}

func (f *fixture) wantNoEventWithReason(ing *networkingv1.Ingress, reason string) {
	f.Helper()
	for _, e := range f.eventsOf(ing) {
		if e.Reason == reason {
			f.Errorf("got the event %+v", e)
		}
	}
}

func TestRedirectMayRelyOnCertificateOfWildcard(t *testing.T) {
	run(t, func(f *fixture) {
		f.create(f.newSecret())
		f.serveOffice(`{defaultAnnotations: {` + nginx + `force-ssl-redirect: "true"}}`)
		wildcard := withTLS(newIngress("wildcard", "/"))
		wildcard.Spec.Rules[0].Host = "*.office.test"
		wildcard.Spec.TLS[0].Hosts = []string{"*.office.test"}
		f.addToOffice(wildcard)

		wiki := newIngress("wiki", "/")
		wiki.Spec.Rules[0].Host = "wiki.office.test"
		f.wantNoEventWithReason(f.addToOffice(wiki), v1alpha1.ReasonNoCertificate)

		f.remove(wildcard)
		f.advance(time.Minute)
		f.wantWarning(wiki, v1alpha1.ReasonNoCertificate, "wiki.office.test")
	})
}

func TestNoAuthPathsCanOpenAuthenticatorOnOwnHost(t *testing.T) {
	run(t, func(f *fixture) {
		o := f.serveOffice(`{noAuthPaths: [/oauth2], defaultAnnotations: {` + nginx + `auth-url: "https://$host/oauth2/auth"}}`)
		f.advance(time.Minute)
		f.wantWarning(o.ingress, feedback.ReasonInvalidBackend, "status 500")
		f.wantNoEventWithReason(f.addToOffice(newIngress("login", "/oauth2")), feedback.ReasonInvalidBackend)
	})
}

func TestRouteFollowsTLSPolicyOfClass(t *testing.T) {
	run(t, func(f *fixture) {
		o := f.serveOffice(`{tls: {minVersion: "1.3"}}`)
		if got := f.route(o.ingress).Spec.TLS; got == nil || got.MinVersion != "1.3" {
			f.Errorf("got %+v, want at least TLS 1.3", got)
		}

		f.patch(o.parameters, `{spec: {tls: null}}`)
		if got := f.route(o.ingress).Spec.TLS; got != nil {
			f.Errorf("got %+v, want no policy", got)
		}
	})
}

func TestExcludedNamespaceHasNoEffectOnClass(t *testing.T) {
	run(t, func(f *fixture) {
		squatter := withSetting(newIngress("squatter", "/"), "auth-tls-secret", "ca")
		squatter.Namespace = "other"
		squatter.Spec.IngressClassName = new("office")
		f.create(squatter)
		f.advance(time.Minute)

		o := f.serveOffice(`{namespaces: [` + namespace + `]}`)
		f.advance(time.Minute)
		f.wantReasons(o.ingress, clusterv1.ReasonProgrammed)
		f.wantWarning(squatter, feedback.ReasonInvalidIngressClass, "spec.namespaces")
		wantCount[*v1alpha1.Route](f, f.hub, 1)

		f.patch(o.parameters, `{spec: {namespaces: [third]}}`)
		f.advance(time.Minute)
		wantCount[*v1alpha1.Route](f, f.hub, 0)
		if got := f.addresses(o.ingress); len(got) > 0 {
			f.Errorf("the excluded Ingress shows the addresses %v", got)
		}
	})
}

func TestOnlyClassMayNameCAOfAnotherNamespace(t *testing.T) {
	const (
		authURL = nginx + `auth-url: "https://login.auth.svc:81/check"`
		ca      = `fairlead.dev/auth-ca-secret: auth/tls`
	)
	run(t, func(f *fixture) {
		f.patch(f.createLogin(), `{metadata: {annotations: {fairlead.dev/sharing-namespaces: "*"}}}`)
		o := f.serveOffice(`{defaultAnnotations: {` + authURL + `}}`)
		f.wantWarning(o.ingress, feedback.ReasonAuthenticatorNotVerified, "IngressClassParameters")

		f.patch(o.parameters, `{spec: {defaultAnnotations: {`+ca+`}}}`)
		f.wantForwarding(o.ingress, false)

		secret := f.newSecret()
		secret.Namespace = "auth"
		secret.Data["ca.crt"] = secret.Data[v1.TLSCertKey]
		f.create(secret)
		f.advance(time.Second)
		f.wantForwarding(o.ingress, true)
		if backends := f.route(o.ingress).Spec.Backends; !slices.ContainsFunc(backends, func(b v1alpha1.RouteBackend) bool { return b.TLS != nil }) {
			f.Errorf("got the backends %+v, want a verified authenticator", backends)
		}

		f.patch(o.ingress, `{metadata: {annotations: {`+authURL+`, `+ca+`}}}`)
		f.wantForwarding(o.ingress, false)
	})
}
