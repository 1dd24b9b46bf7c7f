package ingress_test

import (
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	networkingv1 "k8s.io/api/networking/v1"
)

const (
	rivalHost    = "rival.example.org"
	wildcardHost = "*.example.com"
	// catchAll stands for the virtual host without hostnames.
	catchAll = ""

	reasonConflict = "HostnameConflict"
	// reservation is how long a host stays with a namespace that no longer lists it.
	reservation = 10 * time.Minute
)

// ingressIn returns an Ingress that sends all requests for hosts to the Service "web".
func ingressIn(namespace, name string, hosts ...string) *networkingv1.Ingress {
	ing := newIngress(name)
	ing.Namespace = namespace
	ing.Spec.Rules = nil
	for _, host := range hosts {
		ing.Spec.Rules = append(ing.Spec.Rules, newRule(host, "web", "/"))
	}
	return ing
}

// createInOrder creates Ingresses one second apart.
func (f *fixture) createInOrder(ingresses ...*networkingv1.Ingress) {
	f.Helper()
	for _, ing := range ingresses {
		f.create(ing)
		f.advance(time.Second)
	}
}

// wantHosts checks all hostnames in the Route of ing, in any order. No hostnames means no Route.
func (f *fixture) wantHosts(ing *networkingv1.Ingress, want ...string) {
	f.Helper()
	var got []string
	if route := f.findRoute(ing); route != nil {
		for _, host := range route.Spec.VirtualHosts {
			got = append(got, routespec.Hostnames(host)...)
		}
	}

	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		f.Errorf("Ingress %s/%s has the hosts %q, want %q", ing.Namespace, ing.Name, got, want)
	}
}

func TestOtherNamespaceCannotUseHost(t *testing.T) {
	attempts := map[string]func(*networkingv1.Ingress){
		"expression": func(ing *networkingv1.Ingress) {
			ing.Annotations[nginx+"use-regex"] = "true"
			ing.Spec.Rules[1] = newRule(shopHost, "web", "/.*")
		},
		"denial": func(ing *networkingv1.Ingress) {
			ing.Annotations[nginx+"use-regex"] = "true"
			ing.Annotations[nginx+"allowlist-source-range"] = "192.0.2.0/24"
			ing.Spec.Rules[1] = newRule(shopHost, "web", "/(?!z)")
		},
		"passthrough": func(ing *networkingv1.Ingress) { ing.Annotations[nginx+"ssl-passthrough"] = "true" },
		"other class": func(ing *networkingv1.Ingress) { ing.Annotations["fairlead.dev/class"] = "other" },
		"own consent": func(ing *networkingv1.Ingress) { ing.Annotations[v1alpha1.AnnotationSharingNamespaces] = "*" },
		"forged solver": func(ing *networkingv1.Ingress) {
			ing.Labels = map[string]string{"acme.cert-manager.io/http01-solver": "true"}
			ing.Spec.Rules[1] = newRule(shopHost, "web", "/.well-known/acme-challenge/x")
		},
	}
	for name, attempt := range attempts {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				site := ingressIn(namespace, "site", shopHost)
				take := ingressIn("rival", "take", rivalHost, shopHost)
				attempt(take)
				f.createInOrder(site, take)
				f.start()

				f.wantHosts(site, shopHost)
				f.wantHosts(take, rivalHost)
				f.wantWarning(take, reasonConflict, "shop/site")
				f.wantWarning(site, reasonConflict, "rival/take")
			})
		})
	}
}

func TestOtherNamespaceCannotUseHostThroughTLS(t *testing.T) {
	run(t, func(f *fixture) {
		site, take := ingressIn(namespace, "site", shopHost), ingressIn("rival", "take", catchAll)
		take.Spec.TLS = []networkingv1.IngressTLS{{Hosts: []string{shopHost}, SecretName: "tls"}}
		f.createInOrder(site, take)
		f.start()

		f.wantHosts(take, catchAll)
	})
}

func TestEditedOlderIngressDoesNotTakeHost(t *testing.T) {
	run(t, func(f *fixture) {
		take, site := ingressIn("rival", "take", rivalHost), ingressIn(namespace, "site", shopHost)
		f.createInOrder(take, site)
		f.start()
		f.advance(time.Hour)

		f.edit(take, func() { take.Spec.Rules = append(take.Spec.Rules, newRule(shopHost, "web", "/")) })
		f.wantHosts(take, rivalHost)

		f.start()
		f.wantHosts(take, rivalHost)
		f.wantHosts(site, shopHost)
	})
}

func TestHostIsReservedWhileItsIngressIsRecreated(t *testing.T) {
	run(t, func(f *fixture) {
		site, take := ingressIn(namespace, "site", shopHost), ingressIn("rival", "take", shopHost)
		f.createInOrder(site, take)
		f.start()
		f.advance(time.Hour)

		f.remove(site)
		f.advance(reservation - time.Minute)
		f.wantHosts(take)
		if got := f.addresses(take); len(got) > 0 {
			f.Errorf("an Ingress without hosts has the addresses %v", got)
		}

		site = ingressIn(namespace, "site", shopHost)
		f.create(site)
		f.advance(time.Hour)
		f.wantHosts(site, shopHost)
		f.wantHosts(take)

		f.remove(site)
		f.advance(reservation + time.Minute)
		f.wantHosts(take, shopHost)
	})
}

func TestSolverAndCanaryShareHostOfTheirNamespace(t *testing.T) {
	run(t, func(f *fixture) {
		solver := newIngress("cm-acme-http-solver-x", "/.well-known/acme-challenge/x")
		canary, foreign := ingressIn(namespace, "next", shopHost), ingressIn("rival", "next", shopHost)
		for _, ing := range []*networkingv1.Ingress{canary, foreign} {
			ing.Annotations[nginx+"canary"] = "true"
			ing.Annotations[nginx+"canary-weight"] = "50"
		}
		rivalBackend := newService("web", 81)
		rivalBackend.Namespace = "rival"
		f.create(newService("web", 80), rivalBackend)
		f.createInOrder(foreign, ingressIn(namespace, "site", shopHost), ingressIn("rival", "take", shopHost), solver, canary)
		f.start()

		f.wantHosts(solver, shopHost)
		f.wantHosts(canary, shopHost)
		f.wantHosts(foreign)
	})
}

func TestHostIsSharedOnlyWhileItsOwnerConsents(t *testing.T) {
	run(t, func(f *fixture) {
		guest, site := ingressIn("blog", "blog", rivalHost), ingressIn(namespace, "site", shopHost)
		f.createInOrder(guest, site)
		f.start()
		f.edit(guest, func() { guest.Spec.Rules = append(guest.Spec.Rules, newRule(shopHost, "web", "/blog")) })

		f.edit(site, func() { site.Annotations[v1alpha1.AnnotationSharingNamespaces] = "docs, blog" })
		f.wantHosts(guest, rivalHost, shopHost)

		// The guest is older, but does not become the owner. Nor can it stay by making its updates fail.
		f.start()
		f.hub.SetAdmission(rejectTimeouts)
		f.edit(guest, func() { guest.Annotations[timeoutAnnotation] = "30" })
		f.edit(site, func() { delete(site.Annotations, v1alpha1.AnnotationSharingNamespaces) })
		f.advance(time.Minute)
		f.wantHosts(guest, rivalHost)
		f.wantHosts(site, shopHost)
	})
}

func TestGuestKeepsHostThatItsOwnerLeaves(t *testing.T) {
	run(t, func(f *fixture) {
		site, guest := ingressIn(namespace, "site", shopHost), ingressIn("blog", "blog", shopHost)
		site.Annotations[v1alpha1.AnnotationSharingNamespaces] = "blog"
		take := ingressIn("rival", "take", shopHost)
		f.createInOrder(site, take, guest)
		f.start()

		f.remove(site)
		f.wantHosts(guest, shopHost)

		f.advance(time.Hour)
		f.wantHosts(guest, shopHost)
		f.wantHosts(take)
	})
}

func TestHostUnderForeignWildcardNeedsConsentUnlessItIsOlder(t *testing.T) {
	run(t, func(f *fixture) {
		older := ingressIn(namespace, "site", shopHost)
		wildcard := ingressIn("platform", "all", wildcardHost)
		newer := ingressIn("blog", "blog", "blog.example.com")
		f.createInOrder(older, wildcard, newer)
		f.start()

		f.wantHosts(older, shopHost)
		f.wantHosts(wildcard, wildcardHost)
		f.wantHosts(newer)
		f.wantWarning(wildcard, reasonConflict, "blog/blog")

		// The consent does not extend to the hosts that other namespaces have.
		take := ingressIn("rival", "take", "blog.example.com")
		f.edit(wildcard, func() { wildcard.Annotations[v1alpha1.AnnotationSharingNamespaces] = "*" })
		f.create(take)
		f.wantHosts(newer, "blog.example.com")
		f.wantHosts(take)
	})
}

func TestGeneratedHostnameBelongsToItsIngress(t *testing.T) {
	run(t, func(f *fixture) {
		f.settings.tenant.Domain = "lb.test"
		site, take := ingressIn(namespace, "site", shopHost), ingressIn("rival", "take", "site.lb.test")
		f.createInOrder(site, take)
		f.start()

		f.wantHosts(site, shopHost, "site.lb.test")
		f.wantHosts(take, "take.lb.test")
	})
}

func TestCatchAllOfAnAddressBelongsToOneNamespace(t *testing.T) {
	run(t, func(f *fixture) {
		f.settings.tenant.Domain = "lb.test"
		first, second := ingressIn(namespace, "first", catchAll), ingressIn("blog", "second", catchAll)
		elsewhere := ingressIn("docs", "third", catchAll)
		elsewhere.Annotations["fairlead.dev/class"] = "other"
		f.createInOrder(first, second, elsewhere)
		f.start()

		f.wantHosts(first, catchAll, "first.lb.test")
		f.wantHosts(second, "second.lb.test")
		f.wantHosts(elsewhere, catchAll, "third.lb.test")
		if got := f.route(second).Spec.VirtualHosts[0].AliasOf; got != "" {
			f.Errorf("the generated name is an alias of %q, so the other namespace can close it", got)
		}

		// The generated name must not become a way around a restriction.
		admin := ingressIn("blog", "admin")
		admin.Spec.Rules = []networkingv1.IngressRule{newRule(catchAll, "web", "/admin")}
		admin.Annotations[nginx+"allowlist-source-range"] = "10.0.0.0/8"
		f.create(admin)
		f.wantHosts(second)
	})
}

func TestTenantCanMergeNamespaces(t *testing.T) {
	run(t, func(f *fixture) {
		site, blog := ingressIn(namespace, "site", shopHost), ingressIn("blog", "blog", shopHost)
		f.createInOrder(site, blog)
		f.start()

		f.setTenant(v1alpha1.TenantSpec{MergeIngressNamespaces: true})
		f.wantHosts(blog, shopHost)

		f.setTenant(v1alpha1.TenantSpec{})
		f.wantHosts(site, shopHost)
		f.wantHosts(blog)
	})
}
