package ingress_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net/netip"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer/syncertest"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/test/golden"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const namedAddress = "10.244.0.7"

func podWithNamedAddress(namespace string) *v1.Pod {
	return &v1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "db"},
		Status:     v1.PodStatus{PodIPs: []v1.PodIP{{IP: namedAddress}}},
	}
}

// createNamingIngress creates an Ingress with a backend, an authenticator and a mirror at namedAddress.
func (f *fixture) createNamingIngress() *networkingv1.Ingress {
	f.pods = f.tenant
	external := newService("web", 80)
	external.Spec.Type = v1.ServiceTypeExternalName
	external.Spec.ExternalName = namedAddress

	ing := newIngress("cart", "/")
	ing.Annotations[nginx+"auth-url"] = "http://" + namedAddress + "/check"
	ing.Annotations[nginx+"mirror-target"] = "http://" + namedAddress + "$request_uri"
	ing.Annotations[nginx+"mirror-host"] = shopHost
	f.create(external, ing)
	return ing
}

func (f *fixture) countTargets() (count int) {
	for _, group := range syncertest.All[*v1alpha1.TargetGroup](f.hub) {
		count += len(group.Spec.Targets)
	}
	return count
}

func TestNamedHostCannotLeadToAnotherNamespace(t *testing.T) {
	node := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "worker"}}
	node.Status.Addresses = []v1.NodeAddress{{Type: v1.NodeInternalIP, Address: namedAddress}}
	clusterIP := newService("db", 5432)
	clusterIP.Spec.ClusterIPs = []string{namedAddress}

	for name, c := range map[string]struct {
		holder  client.Object
		exempt  []string
		refusal string
	}{
		"outside the cluster": {holder: newService("other", 80)},
		"own Pod":             {holder: podWithNamedAddress(namespace)},
		"foreign Pod":         {holder: podWithNamedAddress("bank"), refusal: "a Pod in another namespace"},
		"exempt namespace":    {holder: podWithNamedAddress("bank"), exempt: []string{namespace}},
		"Node":                {holder: node, refusal: "a Node"},
		"cluster IP":          {holder: clusterIP, refusal: "a Service"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				f.settings.tenant.ExternalEndpointNamespaces = c.exempt
				f.settings.tenant.ExternalHostNamespaces = []string{namespace}
				f.create(c.holder)
				ing := f.createNamingIngress()
				f.start()

				want := 3
				if c.refusal != "" {
					want = 0
					f.wantWarning(ing, feedback.ReasonIngressRejected, "the address of "+c.refusal)
				}
				if backends, targets := len(f.route(ing).Spec.Backends), f.countTargets(); backends != want || targets != want {
					f.Errorf("got %d backends and %d targets, want %d of each", backends, targets, want)
				}
			})
		})
	}
}

func TestNamedHostLosesAddressThatForeignPodGains(t *testing.T) {
	run(t, func(f *fixture) {
		f.settings.tenant.ExternalHostNamespaces = []string{namespace}
		ing := f.createNamingIngress()
		delete(ing.Annotations, nginx+"auth-url")
		f.must(f.tenant.Update(f.Context(), ing))
		f.start()
		f.advance(5 * time.Second)
		if got := f.countTargets(); got != 2 {
			f.Fatalf("got %d targets, want 2", got)
		}

		f.create(podWithNamedAddress("bank"))
		f.advance(2 * time.Second)
		if got := f.countTargets(); got != 0 {
			f.Errorf("got %d targets, want none", got)
		}
		f.wantWarning(ing, feedback.ReasonInvalidBackend, "externalEndpointNamespaces")
	})
}

func TestAuthenticatorInAnotherNamespaceMustConsent(t *testing.T) {
	run(t, func(f *fixture) {
		admin := newService("admin", 80)
		admin.Namespace = "bank"
		admin.Spec.Type = v1.ServiceTypeNodePort
		admin.Spec.Ports[0].NodePort = 31000
		ing := newIngress("cart", "/")
		ing.Annotations[nginx+"auth-url"] = "http://admin.bank.svc/accounts"
		ing.Annotations[nginx+"auth-method"] = "DELETE"
		f.create(newService("web", 80), admin, ing)
		f.start()
		f.wantWarning(ing, feedback.ReasonIngressRejected, v1alpha1.AnnotationSharingNamespaces)
	})
}

func TestAnotherNamespaceCannotClaimAuthenticator(t *testing.T) {
	const host = "sso.example.com"
	elsewhere := map[string][]netip.Addr{host: {netip.MustParseAddr("198.51.100.7")}}
	for name, c := range map[string]struct {
		dns                    map[string][]netip.Addr
		alsoListed, wantByRule bool
	}{
		"DNS is unreachable":        {},
		"unknown name":              {dns: map[string][]netip.Addr{}},
		"runs elsewhere":            {dns: elsewhere},
		"lost to the older Ingress": {dns: elsewhere, alsoListed: true},
		"DNS leads to the Ingress":  {dns: map[string][]netip.Addr{host: {netip.MustParseAddr(address)}}, wantByRule: true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				f.dns = c.dns
				impostor := newIngress("impostor")
				impostor.Namespace = "evil"
				impostor.Spec.Rules = []networkingv1.IngressRule{newRule(host, "web", "/")}
				f.create(newService("web", 80), impostor)
				f.start()
				if c.alsoListed {
					own := newIngress("sso")
					own.Spec.Rules = []networkingv1.IngressRule{newRule(host, "web", "/")}
					f.create(own)
				}

				ing := newIngress("cart", "/")
				ing.Annotations[nginx+"auth-url"] = "https://" + host + "/check"
				f.create(ing)
				rule := f.route(ing).Spec.VirtualHosts[0].Rules[0]
				if byRule := rule.Backend != "" && rule.ExternalAuth.Backend == ""; byRule != c.wantByRule {
					f.Errorf("got %+v, want an Ingress as the authenticator: %t", rule, c.wantByRule)
				}
			})
		})
	}
}

func TestAuthenticatorOutlastsRestartWithoutDNS(t *testing.T) {
	run(t, func(f *fixture) {
		f.dns = map[string][]netip.Addr{"sso.example.com": {netip.MustParseAddr("198.51.100.7")}}
		ing := newIngress("cart", "/")
		ing.Annotations[nginx+"auth-url"] = "https://sso.example.com/check"
		f.create(newService("web", 80), ing)
		f.start()

		f.stop()
		f.dns = nil
		f.start()
		if rule := f.route(ing).Spec.VirtualHosts[0].Rules[0]; rule.Backend == "" || f.countTargets() != 1 {
			f.Errorf("got %+v and %d targets, want the previous authenticator", rule, f.countTargets())
		}
	})
}

func TestBackendCAReachesHubWithoutPrivateKey(t *testing.T) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	if err != nil {
		t.Fatal(err)
	}
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	key := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}))

	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		ing.Annotations[nginx+"backend-protocol"] = "HTTPS"
		ing.Annotations[nginx+"proxy-ssl-verify"] = "on"
		ing.Annotations[nginx+"proxy-ssl-secret"] = "ca"
		ing.Annotations[nginx+"proxy-ssl-name"] = shopHost
		secret := &v1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "ca"},
			Data:       map[string][]byte{"ca.crt": []byte(certificate + key)},
		}
		f.create(newService("web", 80), secret, ing)
		f.start()
		if got := f.route(ing).Spec.Backends[0].TLS.CABundle; got != certificate {
			f.Errorf("got %q, want only the certificate", got)
		}
	})
}

func TestSkippedCAIsReported(t *testing.T) {
	ca := golden.Expand("$(ca)")
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		ing.Annotations[nginx+"backend-protocol"] = "HTTPS"
		ing.Annotations[nginx+"proxy-ssl-verify"] = "on"
		ing.Annotations[nginx+"proxy-ssl-secret"] = "ca"
		ing.Annotations[nginx+"proxy-ssl-name"] = shopHost
		secret := &v1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "ca"},
			Data:       map[string][]byte{"ca.crt": []byte(ca + ca[:100])},
		}
		f.create(newService("web", 80), secret, ing)
		f.start()

		if got := f.route(ing).Spec.Backends[0].TLS.CABundle; got != ca {
			f.Errorf("got the bundle %q, want the intact certificate", got)
		}
		f.wantWarning(ing, feedback.ReasonInvalidCertificate, "certificate 2")
	})
}

func TestUnusableConfigMapRejectsIngress(t *testing.T) {
	for want, forbidden := range map[string]bool{"RBAC": true, "exceeds 32 KiB": false} {
		run(t, func(f *fixture) {
			f.forbidden.Store(forbidden)
			ing := newIngress("cart", "/")
			ing.Annotations[nginx+"custom-headers"] = "headers"
			headers := &v1.ConfigMap{
				ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "headers"},
				Data:       map[string]string{"X-Padding": strings.Repeat(" ", 1<<19)},
			}
			f.create(newService("web", 80), headers, ing)
			f.start()
			f.wantWarning(ing, feedback.ReasonIngressRejected, want)
		})
	}
}

func TestHugeSnippetIsRejected(t *testing.T) {
	for _, snippet := range []string{"more_clear_headers" + strings.Repeat(" a", 2000) + ";", strings.Repeat("#", 33<<10)} {
		run(t, func(f *fixture) {
			ing := newIngress("cart", "/")
			ing.Annotations[nginx+"configuration-snippet"] = snippet
			f.create(newService("web", 80), ing)
			f.start()
			f.wantWarning(ing, feedback.ReasonIngressRejected, "shorten it")
		})
	}
}
