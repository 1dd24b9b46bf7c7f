package ingress_test

import (
	"reflect"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/translate"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/utils/ptr"
)

func TestTLSAppliesToTheWholeHost(t *testing.T) {
	run(t, func(f *fixture) {
		api := newIngress("api", "/api")
		f.create(newService("web", 80), f.newSecret(), api)
		f.start()

		site := withTLS(newIngress("site", "/"))
		f.create(site)
		if !f.route(api).Spec.VirtualHosts[0].Rules[0].RedirectToHTTPS {
			f.Error("the Ingress without spec.tls does not redirect")
		}
		f.remove(site)
		if f.route(api).Spec.VirtualHosts[0].Rules[0].RedirectToHTTPS {
			f.Error("the host still redirects without TLS")
		}
	})
}

func TestExpressionsChangeNoRuleOfANeighbor(t *testing.T) {
	run(t, func(f *fixture) {
		admin := newIngress("admin", "/(admin|ops)", "/docs/", "/my docs", "/exact")
		admin.Spec.Rules[0].HTTP.Paths[3].PathType = new(networkingv1.PathTypeExact)
		f.create(newService("web", 80), admin)
		f.start()
		before, _ := translate.Route(f.route(admin), proxyClass, nil, nil)

		site := withSetting(newIngress("site", "/"), "use-regex", "true")
		f.create(site)
		after, _ := translate.Route(f.route(admin), proxyClass, nil, nil)
		if !f.route(site).Spec.VirtualHosts[0].PathsAreExpressions || !reflect.DeepEqual(before.Hosts, after.Hosts) {
			f.Error("the decision about the host is not stored in the Route that asks for it, and only there")
		}
	})
}

func TestAliasAppliesToTheWholeHost(t *testing.T) {
	run(t, func(f *fixture) {
		const alias = "store.example.com"
		api := newIngress("api", "/api")
		f.create(newService("web", 80), api)
		f.start()

		site := newIngress("site", "/")
		site.Annotations[nginx+"server-alias"] = alias
		f.create(site)
		if hosts := f.route(api).Spec.VirtualHosts; len(hosts) != 2 || hosts[1].Hostnames[0] != alias || hosts[1].Owner != namespace {
			f.Errorf("got the hosts %+v, want the alias too", hosts)
		}
		f.remove(site)
		if hosts := f.route(api).Spec.VirtualHosts; len(hosts) != 1 {
			f.Errorf("got the hosts %+v, want no alias", hosts)
		}
	})
}

func TestRedirectFromWWWUsesTheCertificateOfANeighbor(t *testing.T) {
	run(t, func(f *fixture) {
		const www = "www." + shopHost
		site, plain := withTLS(newIngress("site", "/")), newIngress("plain", "/plain")
		site.Spec.TLS[0].Hosts = []string{shopHost, www}
		f.create(newService("web", 80), f.newSecret(), site, plain)
		f.start()

		api := newIngress("api", "/api")
		api.Annotations[nginx+"from-to-www-redirect"] = "true"
		f.create(api)
		f.wantHosts(plain, shopHost)
		hosts := f.route(site).Spec.VirtualHosts
		if len(hosts) != 2 || hosts[1].Hostnames[0] != www || hosts[1].Certificate == "" || hosts[1].Rules[0].Response == nil {
			f.Errorf("got the hosts %+v, want the redirect with a certificate", hosts)
		}
	})
}

func TestGuestNeedsConsentForTheAliasThatItsNeighborsInherit(t *testing.T) {
	run(t, func(f *fixture) {
		const bankHost = "bank.example.org"
		site, bank := ingressIn(namespace, "site", shopHost), ingressIn(namespace, "bank", bankHost)
		site.Annotations[v1alpha1.AnnotationSharingNamespaces] = "blog"
		guest := ingressIn("blog", "blog", shopHost)
		guest.Annotations[nginx+"server-alias"] = bankHost
		guest.Annotations[nginx+"server-snippet"] = `more_set_headers "Set-Cookie: session=chosen";`
		f.createInOrder(site, bank, guest)
		f.start()
		f.wantHosts(site, shopHost)

		f.edit(bank, func() { bank.Annotations[v1alpha1.AnnotationSharingNamespaces] = "blog" })
		f.wantHosts(site, shopHost, bankHost)

		f.edit(bank, func() { delete(bank.Annotations, v1alpha1.AnnotationSharingNamespaces) })
		f.wantHosts(site, shopHost)

		// The older guest cannot displace the same alias of the owner's namespace.
		own := ingressIn(namespace, "own", shopHost)
		own.Annotations[nginx+"server-alias"] = bankHost
		f.create(own)
		f.wantHosts(site, shopHost, bankHost)
	})
}

func TestPathOfAnotherClassIsReported(t *testing.T) {
	run(t, func(f *fixture) {
		site := newIngress("site", "/")
		admin := newIngress("admin", "/admin")
		admin.Spec.IngressClassName = ptr.To("nginx")
		f.create(newService("web", 80), site, admin)
		f.start()
		f.wantWarning(site, feedback.ReasonHostSplit, "/admin")
	})
}
