package ingress_test

import (
	"fmt"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/test/golden"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestDeletedPasswordsDenyRequests(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		ing.Annotations[nginx+"auth-type"] = "basic"
		ing.Annotations[nginx+"auth-secret"] = ing.Namespace + "/users"
		secret := &v1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: ing.Namespace, Name: "users"},
			Data:       map[string][]byte{"auth": []byte("alice:$apr1$salt$hash\n")},
		}
		f.create(newService("web", 80), secret, ing)
		f.start()
		if rule := f.route(ing).Spec.VirtualHosts[0].Rules[0]; rule.BasicAuth == nil || rule.Backend == "" {
			f.Errorf("got %+v, want a backend with authentication", rule)
		}
		wantCount[*v1alpha1.RouteCertificate](f, f.hub, 1)

		f.remove(secret)
		f.wantWarning(ing, feedback.ReasonIngressRejected, "does not exist")
		wantCount[*v1alpha1.RouteCertificate](f, f.hub, 0)
	})
}

func TestAffinityWithNodePortsIsRejected(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		ing.Annotations[nginx+"affinity"] = "cookie"
		f.create(newService("web", 80), ing)
		f.start()
		f.wantWarning(ing, feedback.ReasonIngressRejected, v1alpha1.AnnotationTargetType)
	})
}

func TestDeletedClientCAClosesTheHost(t *testing.T) {
	ca := golden.Expand("$(ca)")
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		ing.Annotations[nginx+"auth-tls-secret"] = ing.Namespace + "/clients"
		secret := &v1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: ing.Namespace, Name: "clients"},
			Data:       map[string][]byte{"ca.crt": []byte(ca)},
		}
		f.create(newService("web", 80), secret, ing)
		f.start()
		if spec := f.route(ing).Spec; spec.ClientAuth == nil || !spec.VirtualHosts[0].Rules[0].ClientAuth {
			f.Errorf("got %+v, want client certificates", spec)
		}

		f.remove(secret)
		f.wantWarning(ing, feedback.ReasonIngressRejected, "does not exist")
		if spec := f.route(ing).Spec; spec.ClientAuth != nil || !spec.VirtualHosts[0].Rules[0].ClientAuth {
			f.Errorf("got %+v, want rules that verify clients without a CA", spec)
		}
	})
}

func TestDifferentClientAuthOnOneHostIsReported(t *testing.T) {
	run(t, func(f *fixture) {
		cart, blog := newIngress("cart", "/cart"), newIngress("blog", "/blog")
		cart.Annotations[nginx+"auth-tls-secret"] = "customers"
		blog.Annotations[nginx+"auth-tls-secret"] = "authors"
		f.create(newService("web", 80), cart, blog)
		f.start()
		f.wantWarning(blog, feedback.ReasonSettingIgnored, "different auth-tls annotations")
	})
}

func TestAuthenticatorWithCAIsVerifiedOrUnused(t *testing.T) {
	ca := golden.Expand("$(ca)")
	run(t, func(f *fixture) {
		host := "sso." + namespace + ".svc"
		ing := newIngress("cart", "/")
		ing.Annotations[nginx+"auth-url"] = "https://" + host + "/check"
		ing.Annotations["fairlead.dev/auth-ca-secret"] = "sso-ca"
		secret := &v1.Secret{
			ObjectMeta: metav1.ObjectMeta{Namespace: ing.Namespace, Name: "sso-ca"},
			Data:       map[string][]byte{"ca.crt": []byte(ca)},
		}
		f.create(newService("web", 80), newService("sso", 443), secret, ing)
		f.start()
		f.wantPorts(ing, 30080, 30443)
		if got := f.route(ing).Spec.Backends[1].TLS; got == nil || got.ServerName != host || got.CABundle == "" {
			f.Errorf("got %+v, want a CA and the server name %s", got, host)
		}

		f.remove(secret)
		f.wantWarning(ing, feedback.ReasonIngressRejected, "auth-ca-secret names Secret sso-ca, which does not exist")
		f.wantPorts(ing)

		f.edit(ing, func() { ing.Annotations[nginx+"auth-url"] = "https://$host/check" })
		f.wantWarning(ing, feedback.ReasonIngressRejected, "needs an HTTPS URL with a fixed DNS name")
	})
}

func TestClassSharesOnlyItsClientCAs(t *testing.T) {
	ca := golden.Expand("$(ca)")
	for name, shared := range map[string]bool{"clients": true, "other": false} {
		run(t, func(f *fixture) {
			o := f.serveOffice(`{"clientCASecrets": ["pki/clients"]}`)
			ing := newIngress("cart", "/cart")
			ing.Spec.IngressClassName = o.ingress.Spec.IngressClassName
			ing.Annotations[nginx+"auth-tls-secret"] = "pki/" + name
			secret := &v1.Secret{
				ObjectMeta: metav1.ObjectMeta{Namespace: "pki", Name: name},
				Data:       map[string][]byte{"ca.crt": []byte(ca)},
			}
			f.create(secret, ing)
			if auth := f.route(ing).Spec.ClientAuth; (auth != nil) != shared {
				f.Errorf("got %+v from Secret %s, want a CA: %t", auth, name, shared)
			}
			if events := fmt.Sprint(f.eventsOf(ing)); !shared && !strings.Contains(events, "spec.clientCASecrets") {
				f.Errorf("got the events %s, want one that says how to share the CA", events)
			}

			f.remove(secret)
			if auth := f.route(ing).Spec.ClientAuth; auth != nil {
				f.Errorf("got %+v, want no CA without the Secret", auth)
			}
		})
	}
}
