package ingress_test

import (
	"crypto"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/ingress"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/agent/syncer/syncertest"
	"fairlead.dev/fairlead/internal/install/leftovers"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/retention"
	"fairlead.dev/fairlead/test/golden"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/cert"
	"k8s.io/client-go/util/keyutil"
	"k8s.io/utils/ptr"
)

// newSecret returns the Secret "tls" with a new certificate.
func (f *fixture) newSecret() *v1.Secret {
	f.Helper()
	keyPEM, err := keyutil.MakeEllipticPrivateKeyPEM()
	f.must(err)
	key, err := keyutil.ParsePrivateKeyPEM(keyPEM)
	f.must(err)
	certificate, err := cert.NewSelfSignedCACert(cert.Config{CommonName: shopHost}, key.(crypto.Signer))
	f.must(err)
	certificatePEM, err := cert.EncodeCertificates(certificate)
	f.must(err)

	return &v1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "tls"},
		Type:       v1.SecretTypeTLS,
		Data:       map[string][]byte{v1.TLSCertKey: certificatePEM, v1.TLSPrivateKeyKey: keyPEM},
	}
}

func withTLS(ing *networkingv1.Ingress) *networkingv1.Ingress {
	ing.Spec.TLS = []networkingv1.IngressTLS{{Hosts: []string{shopHost}, SecretName: "tls"}}
	return ing
}

// newEndpoints returns one Pod for the Service "web".
func newEndpoints() *discoveryv1.EndpointSlice {
	return &discoveryv1.EndpointSlice{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: namespace,
			Name:      "web",
			Labels:    map[string]string{discoveryv1.LabelServiceName: "web"},
		},
		AddressType: discoveryv1.AddressTypeIPv4,
		Endpoints:   []discoveryv1.Endpoint{{Addresses: []string{"10.1.0.1"}}},
		Ports:       []discoveryv1.EndpointPort{{Name: ptr.To("http"), Port: ptr.To[int32](8080)}},
	}
}

// wantPorts checks the ports of the backends in the Route of ing.
func (f *fixture) wantPorts(ing *networkingv1.Ingress, want ...int32) {
	f.Helper()
	var got []int32
	for _, backend := range f.route(ing).Spec.Backends {
		got = append(got, backend.Port)
	}
	if !slices.Equal(got, want) {
		f.Fatalf("got the backend ports %v, want %v", got, want)
	}
}

func TestSharedObjectsAreDeletedWithTheirLastIngress(t *testing.T) {
	run(t, func(f *fixture) {
		cart, blog := withTLS(newIngress("cart", "/cart")), withTLS(newIngress("blog", "/blog"))
		f.create(newService("web", 80), f.newSecret(), cart, blog)
		f.start()

		f.remove(cart)
		f.advance(time.Minute)
		wantCount[*networkingv1.Ingress](f, f.tenant, 1)
		wantCount[*v1.Service](f, f.tenant, 2)
		wantCount[*v1alpha1.Route](f, f.hub, 1)
		wantCount[*v1alpha1.RouteCertificate](f, f.hub, 1)
		wantCount[*clusterv1.LoadBalancer](f, f.hub, 1)

		f.remove(blog)
		wantCount[*networkingv1.Ingress](f, f.tenant, 0)
		wantCount[*v1.Service](f, f.tenant, 1)
		wantCount[*v1alpha1.Route](f, f.hub, 0)
		wantCount[*v1alpha1.RouteCertificate](f, f.hub, 0)
		wantCount[*clusterv1.LoadBalancer](f, f.hub, 0)
	})
}

func TestIngressIsReleasedWithItsIngressClass(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		ing.Annotations[v1alpha1.AnnotationTargetType] = "Pod"
		f.create(newService("web", 80), newEndpoints(), ing)
		f.start()
		wantCount[*v1alpha1.TargetGroup](f, f.hub, 1)

		f.remove(newIngressClass())
		if got := f.addresses(ing); len(got) > 0 || len(ing.Finalizers) > 0 {
			f.Errorf("got the addresses %v and the finalizers %v, want none", got, ing.Finalizers)
		}
		wantCount[*v1alpha1.Route](f, f.hub, 0)
		wantCount[*v1alpha1.TargetGroup](f, f.hub, 0)
	})
}

func TestReleaseKeepsAddressOfAnotherController(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), ing)
		f.start()
		f.stop()

		f.patch(ing, `spec: {ingressClassName: other}`)
		ing.Status.LoadBalancer.Ingress = []networkingv1.IngressLoadBalancerIngress{{IP: "198.51.100.1"}}
		f.must(f.tenant.Status().Update(f.Context(), ing))
		f.start()

		if got := f.addresses(ing); !slices.Equal(got, []string{"198.51.100.1"}) || len(ing.Finalizers) > 0 {
			f.Errorf("got the addresses %v and the finalizers %v, want only the other controller's address", got, ing.Finalizers)
		}
		wantCount[*v1alpha1.Route](f, f.hub, 0)
	})
}

func TestCollectorKeepsObjectsOfIngressWithoutRoute(t *testing.T) {
	run(t, func(f *fixture) {
		f.hub.SetAdmission(rejectTimeouts)
		ing := withTLS(newIngress("cart", "/"))
		ing.Annotations[timeoutAnnotation] = "5"
		f.create(newService("web", 80), f.newSecret(), ing)
		f.start()
		created := syncertest.All[*clusterv1.LoadBalancer](f.hub)

		f.advance(time.Minute)
		wantCount[*v1alpha1.Route](f, f.hub, 0)
		wantCount[*v1alpha1.RouteCertificate](f, f.hub, 1)
		wantCount[*clusterv1.LoadBalancer](f, f.hub, 1)
		if got := syncertest.All[*clusterv1.LoadBalancer](f.hub); !got[0].CreationTimestamp.Equal(&created[0].CreationTimestamp) {
			f.Error("the LoadBalancer was recreated")
		}

		f.remove(ing)
		f.advance(time.Minute)
		wantCount[*v1alpha1.RouteCertificate](f, f.hub, 0)
		wantCount[*clusterv1.LoadBalancer](f, f.hub, 0)
	})
}

func TestCollectorDeletesNothingWhileItCannotListIngresses(t *testing.T) {
	run(t, func(f *fixture) {
		// Without a Route, only the Ingress shows that the objects are in use.
		f.hub.SetAdmission(rejectTimeouts)
		ing := withTLS(newIngress("cart", "/"))
		ing.Annotations[timeoutAnnotation] = "5"
		f.create(newService("web", 80), f.newSecret(), ing)
		f.start()
		wantCount[*clusterv1.LoadBalancer](f, f.hub, 1)
		created := syncertest.All[*clusterv1.LoadBalancer](f.hub)[0]

		f.failReads(&networkingv1.IngressList{})
		f.advance(time.Minute)
		wantCount[*v1alpha1.RouteCertificate](f, f.hub, 1)
		wantCount[*clusterv1.LoadBalancer](f, f.hub, 1)
		current := syncertest.All[*clusterv1.LoadBalancer](f.hub)[0]
		if !current.CreationTimestamp.Equal(&created.CreationTimestamp) {
			f.Error("the LoadBalancer was recreated")
		}
	})
}

func TestCollectorIgnoresObjectsOfOtherSources(t *testing.T) {
	run(t, func(f *fixture) {
		foreign := metav1.ObjectMeta{
			Namespace:   golden.Tenant,
			Name:        ingress.LoadBalancerName(golden.Class),
			Annotations: map[string]string{v1alpha1.AnnotationOrigin: "Gateway/shop/edge"},
		}
		f.must(f.hub.Create(f.Context(), &clusterv1.LoadBalancer{ObjectMeta: foreign}))
		f.must(f.hub.Create(f.Context(), &v1alpha1.RouteCertificate{ObjectMeta: foreign}))

		f.start()
		f.advance(time.Minute)
		wantCount[*clusterv1.LoadBalancer](f, f.hub, 1)
		wantCount[*v1alpha1.RouteCertificate](f, f.hub, 1)
	})
}

func TestChangeOfClassReleasesPreviousLoadBalancer(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), ing)
		f.start()

		f.edit(ing, func() { ing.Annotations[v1alpha1.AnnotationClass] = "edge" })
		f.advance(time.Minute)
		wantCount[*clusterv1.LoadBalancer](f, f.hub, 1)
		balancer := syncertest.All[*clusterv1.LoadBalancer](f.hub)[0]
		if balancer.Name != "ingress-edge" || f.route(ing).Spec.LoadBalancer != balancer.Name {
			f.Errorf("got the LoadBalancer %s and the Route %+v, want ingress-edge in both", balancer.Name, f.route(ing).Spec)
		}
		if len(balancer.Spec.PublishedAddresses) > 0 {
			f.Errorf("the new LoadBalancer requests %v, which belongs to the previous class", balancer.Spec.PublishedAddresses)
		}
	})
}

func TestInternalIngressLosesPublicRoute(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), ing)
		f.start()

		f.edit(ing, func() { ing.Annotations[v1alpha1.AnnotationInternal] = "true" })
		wantCount[*v1alpha1.Route](f, f.hub, 0)
		wantCount[*v1.Service](f, f.tenant, 1)
		if got := f.addresses(ing); len(got) > 0 {
			f.Errorf("got the addresses %v, want none", got)
		}

		f.setTenant(v1alpha1.TenantSpec{InternalClass: "private"})
		if got := f.route(ing).Spec.ClassName; got != "private" {
			f.Errorf("got the class %q, want private", got)
		}
	})
}

func TestRejectedUpdateClosesRouteOnlyIfItExcludesClients(t *testing.T) {
	const allowList = nginx + "allowlist-source-range"
	for name, c := range map[string]struct {
		before, annotation, value string
		wantBackend               string
	}{
		"no allow list":       {annotation: allowList, wantBackend: "web:http"},
		"same allow list":     {before: "10.0.0.0/8", annotation: allowList, value: "10.0.0.0/8", wantBackend: "web:http"},
		"wider allow list":    {before: "10.0.0.0/16", annotation: allowList, value: "10.0.0.0/8", wantBackend: "web:http"},
		"first allow list":    {annotation: allowList, value: "10.0.0.0/8"},
		"narrower allow list": {before: "10.0.0.0/8", annotation: allowList, value: "10.0.0.0/16"},
		"authentication":      {before: "10.0.0.0/8", annotation: nginx + "auth-type", value: "basic"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				f.hub.SetAdmission(rejectTimeouts)
				ing := newIngress("cart", "/")
				ing.Annotations[allowList] = c.before
				f.create(newService("web", 80), ing)
				f.start()

				f.edit(ing, func() {
					ing.Annotations[c.annotation] = c.value
					ing.Annotations[timeoutAnnotation] = "5"
				})
				f.wantWarning(ing, clusterv1.ReasonInvalid, "a policy forbids timeouts")
				hosts := f.route(ing).Spec.VirtualHosts
				if len(hosts) != 1 || len(hosts[0].Rules) != 1 || hosts[0].Rules[0].Backend != c.wantBackend {
					f.Errorf("got %+v, want one rule with the backend %q", hosts, c.wantBackend)
				}

				f.hub.SetAdmission(program)
				f.advance(syncer.RejectedRetry)
				if f.route(ing).Spec.VirtualHosts[0].Rules[0].IdleTimeout == nil {
					f.Error("the agent did not retry the update")
				}
			})
		})
	}
}

func TestAddressIsPublishedOnceRouteIsProgrammed(t *testing.T) {
	run(t, func(f *fixture) {
		f.hub.SetAdmission(nil)
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), ing)
		f.start()

		f.setCondition(ing, metav1.ConditionFalse, clusterv1.ReasonWaitingForProxies)
		f.wantReasons(ing)
		f.setCondition(ing, metav1.ConditionFalse, v1alpha1.ReasonHostnameNotAllowed)
		f.wantWarning(ing, v1alpha1.ReasonHostnameNotAllowed, "message from the hub")
		if got := f.addresses(ing); len(got) > 0 {
			f.Errorf("got the addresses %v before the Route is programmed", got)
		}

		f.setCondition(ing, metav1.ConditionTrue, clusterv1.ReasonProgrammed)
		f.wantReasons(ing, v1alpha1.ReasonHostnameNotAllowed, clusterv1.ReasonProgrammed)
		if got := f.addresses(ing); !slices.Equal(got, []string{address}) {
			f.Errorf("got the addresses %v, want %s", got, address)
		}
	})
}

func TestRestartRepeatsOnlyWarnings(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		ing.Spec.Rules = append(ing.Spec.Rules, newRule(shopHost, "absent", "/absent"))
		f.create(newService("web", 80), ing)
		f.start()
		f.advance(time.Minute)
		f.wantReasons(ing, feedback.ReasonInvalidBackend, clusterv1.ReasonProgrammed)

		f.start()
		f.wantReasons(ing, feedback.ReasonInvalidBackend, clusterv1.ReasonProgrammed, feedback.ReasonInvalidBackend)
	})
}

func TestIngressWithoutUsableBackendIsNotReady(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		f.create(ing)
		f.start()
		f.advance(time.Minute)
		f.wantReasons(ing, feedback.ReasonInvalidBackend)

		f.create(newService("web", 80))
		f.advance(time.Minute)
		f.wantReasons(ing, feedback.ReasonInvalidBackend, clusterv1.ReasonProgrammed)
	})
}

func TestRouteFollowsItsService(t *testing.T) {
	run(t, func(f *fixture) {
		ing, web := newIngress("cart", "/"), newService("web", 80)
		f.create(ing)
		f.start()
		f.advance(time.Minute)
		f.wantPorts(ing)

		f.create(web)
		f.wantPorts(ing, 30080)

		f.remove(web)
		f.wantPorts(ing)
		wantCount[*v1.Service](f, f.tenant, 0)
	})
}

func TestFirstAddressWaitsForNodePort(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), ing)
		f.nodePorts.Closed.Store(true)
		f.start()
		f.wantReasons(ing)
		if got := f.addresses(ing); len(got) != 0 {
			f.Errorf("got the addresses %q while the node port is closed", got)
		}

		f.nodePorts.Closed.Store(false)
		f.advance(time.Second)
		f.wantReasons(ing, clusterv1.ReasonProgrammed)
		if got := f.addresses(ing); len(got) != 1 {
			f.Errorf("got the addresses %q, want one", got)
		}
	})
}

func TestIngressWithoutPodsIsNotReady(t *testing.T) {
	run(t, func(f *fixture) {
		ing, endpoints := newIngress("cart", "/"), newEndpoints()
		endpoints.Endpoints = nil
		f.create(newService("web", 80), endpoints, ing)
		f.start()
		f.advance(time.Minute)
		f.wantReasons(ing, feedback.ReasonNoReadyPods)

		f.patch(endpoints, `endpoints: [{addresses: [10.1.0.1]}]`)
		f.wantReasons(ing, feedback.ReasonNoReadyPods, clusterv1.ReasonProgrammed)
	})
}

func TestUpdateWaitsForNewNodePort(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), newService("next", 81), ing)
		f.start()
		f.nodePorts.Closed.Store(true)

		f.edit(ing, func() { ing.Spec.Rules[0] = newRule(shopHost, "next", "/") })
		f.advance(10 * time.Second)
		f.wantPorts(ing, 30080)
		wantCount[*v1.Service](f, f.tenant, 4)

		f.nodePorts.Closed.Store(false)
		f.advance(time.Second)
		f.wantPorts(ing, 30081)
		wantCount[*v1.Service](f, f.tenant, 3)
	})
}

func TestNewAllowListDoesNotWaitForNodePort(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), newService("next", 81), ing)
		f.start()
		f.nodePorts.Closed.Store(true)

		f.edit(ing, func() {
			ing.Spec.Rules[0] = newRule(shopHost, "next", "/")
			ing.Annotations[nginx+"allowlist-source-range"] = "10.0.0.0/8"
		})
		f.wantPorts(ing, 30081)
	})
}

func TestPreviousTargetsStayUntilRouteIsProgrammed(t *testing.T) {
	run(t, func(f *fixture) {
		ing, endpoints := newIngress("cart", "/"), newEndpoints()
		f.create(newService("web", 80), endpoints, ing)
		f.start()
		f.hub.SetAdmission(nil)

		f.edit(ing, func() { ing.Annotations[v1alpha1.AnnotationTargetType] = "Pod" })
		f.advance(time.Minute)
		f.wantPorts(ing, 8080)
		wantCount[*v1.Service](f, f.tenant, 2)
		f.setCondition(ing, metav1.ConditionTrue, clusterv1.ReasonProgrammed)
		wantCount[*v1.Service](f, f.tenant, 1)

		f.patch(endpoints, `endpoints: [{addresses: [10.1.0.1]}, {addresses: [10.1.0.2]}]`)
		wantCount[*v1alpha1.TargetGroup](f, f.hub, 1)
		if targets := syncertest.All[*v1alpha1.TargetGroup](f.hub)[0].Spec.Targets; len(targets) != 2 {
			f.Errorf("got the targets %+v, want both Pods", targets)
		}

		f.edit(ing, func() { ing.Annotations[v1alpha1.AnnotationTargetType] = "NodePort" })
		f.advance(time.Minute)
		f.wantPorts(ing, 30080)
		wantCount[*v1alpha1.TargetGroup](f, f.hub, 1)
		f.setCondition(ing, metav1.ConditionTrue, clusterv1.ReasonProgrammed)
		wantCount[*v1alpha1.TargetGroup](f, f.hub, 0)
	})
}

func TestCertificateIsRotatedAndOutlivesItsSecret(t *testing.T) {
	run(t, func(f *fixture) {
		ing, secret := withTLS(newIngress("cart", "/")), f.newSecret()
		f.create(newService("web", 80), secret, ing)
		f.start()
		f.remove(secret)
		f.wantWarning(ing, feedback.ReasonInvalidCertificate, "uses the previous certificate")
		f.advance(time.Minute)
		wantCount[*v1alpha1.RouteCertificate](f, f.hub, 1)

		renewed := f.newSecret()
		f.create(renewed)
		copied := syncertest.All[*v1alpha1.RouteCertificate](f.hub)[0]
		if copied.Spec.Certificate != string(renewed.Data[v1.TLSCertKey]) {
			f.Error("the hub does not have the new certificate")
		}
		if got := f.route(ing).Spec.VirtualHosts[0].Certificate; got != copied.Name {
			f.Errorf("the Route uses the certificate %q, want %q", got, copied.Name)
		}
	})
}

func TestDamagedRenewalKeepsWorkingCertificates(t *testing.T) {
	run(t, func(f *fixture) {
		ing, secret := withTLS(newIngress("cart", "/")), f.newSecret()
		working := string(secret.Data[v1.TLSCertKey])
		ing.Annotations[nginx+"backend-protocol"] = "HTTPS"
		ing.Annotations[nginx+"proxy-ssl-secret"] = secret.Name
		ing.Annotations[nginx+"proxy-ssl-verify"] = "on"
		ing.Annotations[nginx+"proxy-ssl-name"] = shopHost
		secret.Data["ca.crt"] = []byte(working)
		f.create(newService("web", 80), secret, ing)
		f.start()

		maps.Copy(secret.Data, f.newSecret().Data)
		secret.Data[v1.TLSCertKey] = append(secret.Data[v1.TLSCertKey], strings.TrimSpace(working)+working...)
		f.must(f.tenant.Update(f.Context(), secret))
		f.advance(time.Minute)

		f.wantWarning(ing, feedback.ReasonInvalidCertificate, "certificate 2 of the chain")
		inHub := map[string]string{}
		for _, c := range syncertest.All[*v1alpha1.RouteCertificate](f.hub) {
			inHub[c.Name] = c.Spec.Certificate
		}
		spec := f.route(ing).Spec
		if inHub[spec.VirtualHosts[0].Certificate] != working {
			f.Error("the host has lost its working certificate")
		}
		if len(spec.Backends) == 0 || inHub[spec.Backends[0].TLS.ClientCertificate] != working {
			f.Error("the backend has lost its working client certificate")
		}
	})
}

func TestNodePortThatPrefersSomePodsIsNotUsed(t *testing.T) {
	const ownPort, companionPort = 31000, 30080
	for name, c := range map[string]struct {
		settings string
		want     int32
	}{
		"no preference":        {`{}`, ownPort},
		"session affinity":     {`spec: {sessionAffinity: ClientIP}`, companionPort},
		"local traffic":        {`spec: {externalTrafficPolicy: Local}`, companionPort},
		"traffic distribution": {`spec: {trafficDistribution: PreferSameZone}`, companionPort},
		"topology mode":        {`metadata: {annotations: {service.kubernetes.io/topology-mode: Auto}}`, companionPort},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				ing, service := newIngress("cart", "/"), newService("web", 80)
				service.Spec.Type, service.Spec.Ports[0].NodePort = v1.ServiceTypeNodePort, ownPort
				f.create(service, ing)
				f.start()

				f.patch(service, c.settings)
				f.advance(time.Minute)
				f.wantPorts(ing, c.want)
			})
		})
	}
}

func TestMissingSecretIsNotReplacedByCertificateOfAnotherOrigin(t *testing.T) {
	run(t, func(f *fixture) {
		foreign := &v1alpha1.RouteCertificate{ObjectMeta: metav1.ObjectMeta{
			Namespace:   golden.Tenant,
			Name:        hubname.IngressCertificate(syncer.Key{Namespace: namespace, Name: "tls"}),
			Annotations: map[string]string{v1alpha1.AnnotationOrigin: "GatewaySecret/bank/tls"},
		}}
		f.must(f.hub.Create(f.Context(), foreign))
		ing := withTLS(newIngress("cart", "/"))
		f.create(newService("web", 80), ing)
		f.start()

		f.wantWarning(ing, feedback.ReasonInvalidCertificate, "uses a default certificate")
		if got := f.route(ing).Spec.VirtualHosts[0].Certificate; got == foreign.Name {
			f.Errorf("the Route uses the certificate %q, which is a copy of another Secret", got)
		}
	})
}

func TestCanaryFollowsItsMainIngress(t *testing.T) {
	run(t, func(f *fixture) {
		stable, canary := newIngress("cart", "/"), newIngress("cart-next", "/")
		canary.Annotations[nginx+"canary"] = "true"
		canary.Annotations[nginx+"canary-weight"] = "10"
		f.create(newService("web", 80), canary)
		f.start()
		f.wantReasons(canary, feedback.ReasonNoMainIngress)

		f.create(stable)
		f.edit(stable, func() { stable.Annotations[nginx+"allowlist-source-range"] = "10.0.0.0/8" })
		rule := f.route(canary).Spec.VirtualHosts[0].Rules[0]
		if rule.Percent != 10 || !slices.Equal(rule.SourceRanges, []string{"10.0.0.0/8"}) {
			f.Errorf("got %+v, want 10 percent and the source ranges of the main Ingress", rule)
		}

		f.remove(stable)
		wantCount[*v1alpha1.Route](f, f.hub, 0)
	})
}

func TestResyncRequestsPublishedAddress(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), ing)
		f.start()
		f.stop()
		f.hub = syncertest.NewHub(f.hub.Scheme())
		f.must(ingress.IndexRoutes(f.hub))

		source := f.newSource()
		for _, want := range []bool{false, true} {
			done, err := source.Resync(f.Context(), syncer.NewSnapshot(nil))
			if err != nil || done != want {
				f.Fatalf("got done %t and error %v, want done %t", done, err, want)
			}
		}
		f.wantPorts(ing, 30080)
		wantCount[*clusterv1.LoadBalancer](f, f.hub, 1)
		if got := syncertest.All[*clusterv1.LoadBalancer](f.hub)[0].Spec.PublishedAddresses; !slices.Equal(got, []string{address}) {
			f.Errorf("the LoadBalancer requests %v, want %s", got, address)
		}

		f.start()
		if got := f.addresses(ing); !slices.Equal(got, []string{address}) {
			f.Errorf("got the addresses %v while the new Route has none, want %s", got, address)
		}
	})
}

func TestVanishedIngressIsServedForRetentionPeriod(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), ing)
		f.start()
		f.stop()
		f.patch(ing, `metadata: {finalizers: null}`)
		f.remove(ing)

		f.start()
		f.wantWarning(&networkingv1.Ingress{}, feedback.ReasonIngressesMissing, "shop/cart")
		f.advance(retention.Duration - time.Hour)
		wantCount[*v1alpha1.Route](f, f.hub, 1)

		f.advance(2 * time.Hour)
		wantCount[*v1alpha1.Route](f, f.hub, 0)
		wantCount[*clusterv1.LoadBalancer](f, f.hub, 0)
	})
}

func TestCleanupRemovesFinalizersAddressesAndCompanions(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), ing)
		f.start()
		f.stop()

		f.must(leftovers.RemoveFromIngresses(f.Context(), f.tenant, slog.New(slog.DiscardHandler)))
		if got := f.addresses(ing); len(got) > 0 || len(ing.Finalizers) > 0 {
			f.Errorf("got the addresses %v and the finalizers %v, want none", got, ing.Finalizers)
		}
		wantCount[*v1.Service](f, f.tenant, 1)
		wantCount[*v1alpha1.Route](f, f.hub, 1)
	})
}

func TestCleanupKeepsLabeledServiceWithoutOwner(t *testing.T) {
	run(t, func(f *fixture) {
		svc := newService("web", 80)
		svc.Labels = map[string]string{v1alpha1.LabelCompanionOf: "web"}
		f.create(svc)

		f.must(leftovers.RemoveFromIngresses(f.Context(), f.tenant, slog.New(slog.DiscardHandler)))
		wantCount[*v1.Service](f, f.tenant, 1)
	})
}

func TestGeneratedHostnameMovesToOlderIngressOnlyIfNamespacesAreMerged(t *testing.T) {
	run(t, func(f *fixture) {
		older, newer := newIngress("cart", "/old"), newIngress("cart", "/new")
		older.Namespace = "archive"
		older.Spec.IngressClassName = new("other")
		f.create(newService("web", 80), older)
		f.advance(time.Minute)
		f.create(newer)
		f.start()
		f.setTenant(v1alpha1.TenantSpec{Domain: "lb.test"})
		f.advance(time.Minute)

		hasPlainName := func(ing *networkingv1.Ingress) bool {
			return slices.ContainsFunc(f.route(ing).Spec.VirtualHosts, func(host v1alpha1.VirtualHost) bool {
				return slices.Contains(host.Hostnames, "cart.lb.test")
			})
		}
		if !hasPlainName(newer) {
			f.Fatal("the only served Ingress does not have cart.lb.test")
		}

		f.edit(older, func() { older.Spec.IngressClassName = new("fairlead") })
		if hasPlainName(older) || !hasPlainName(newer) {
			f.Error("the older Ingress took cart.lb.test from its owner")
		}

		// A name with a hash stays for good, so start again without one.
		f.edit(older, func() { older.Spec.IngressClassName = new("other") })
		f.setTenant(v1alpha1.TenantSpec{Domain: "lb.test", MergeIngressNamespaces: true})
		f.advance(time.Minute)
		f.edit(older, func() { older.Spec.IngressClassName = new("fairlead") })
		if !hasPlainName(older) {
			f.Error("the older Ingress does not have cart.lb.test")
		}
		if hasPlainName(newer) {
			f.Error("the newer Ingress still has cart.lb.test")
		}
	})
}
