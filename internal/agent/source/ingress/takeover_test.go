package ingress_test

import (
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	networkingv1 "k8s.io/api/networking/v1"
)

// serveSite serves site, and then keeps the node port of the Service "next" closed.
func (f *fixture) serveSite(site *networkingv1.Ingress) {
	f.Helper()
	secret := f.newSecret()
	secret.Data["ca.crt"] = secret.Data["tls.crt"]
	f.create(newService("web", 80), newService("next", 81), secret, site)
	f.start()
	f.nodePorts.Closed.Store(true)
}

// newAddition returns an Ingress that sends a path of shopHost to the Service "next".
func newAddition(path string) *networkingv1.Ingress {
	ing := newIngress("addition")
	ing.Spec.Rules[0] = newRule(shopHost, "next", path)
	return ing
}

func newWeightedCanary(weight string) *networkingv1.Ingress {
	return withSetting(withSetting(newAddition("/"), "canary", "true"), "canary-weight", weight)
}

func withSetting(ing *networkingv1.Ingress, annotation, value string) *networkingv1.Ingress {
	ing.Annotations[nginx+annotation] = value
	return ing
}

func TestNewIngressForServedHostWaitsForNodePort(t *testing.T) {
	for name, c := range map[string]struct{ site, added *networkingv1.Ingress }{
		"longer path":            {newIngress("site", "/"), newAddition("/api")},
		"same certificate":       {withTLS(newIngress("site", "/")), withTLS(newAddition("/api"))},
		"host under a wildcard":  {ingressIn(namespace, "site", "*.example.com"), newAddition("/")},
		"formerly unlisted host": {ingressIn(namespace, "site", ""), newAddition("/")},
		"canary":                 {newIngress("site", "/"), newWeightedCanary("10")},
		"canary that inherits a restriction": {
			withSetting(withTLS(newIngress("site", "/")), "auth-tls-secret", "tls"),
			newWeightedCanary("10"),
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				f.serveSite(c.site)

				f.create(c.added)
				f.advance(time.Second)
				if f.findRoute(c.added) != nil {
					f.Fatal("the Ingress has a Route while its node port is closed")
				}

				f.nodePorts.Closed.Store(false)
				f.advance(time.Second)
				f.wantPorts(c.added, 30081)
				if c.site.Annotations[nginx+"auth-tls-secret"] != "" {
					f.wantReasons(c.added, feedback.ReasonNodePortBypass, clusterv1.ReasonProgrammed)
				} else {
					f.wantReasons(c.added, clusterv1.ReasonProgrammed)
				}
			})
		})
	}
}

func TestFirstWeightOfCanaryWaitsForNodePort(t *testing.T) {
	run(t, func(f *fixture) {
		f.serveSite(newIngress("site", "/"))
		canary := newWeightedCanary("0")
		f.create(canary)

		f.edit(canary, func() { canary.Annotations[nginx+"canary-weight"] = "10" })
		f.wantPorts(canary)

		f.nodePorts.Closed.Store(false)
		f.advance(time.Second)
		f.wantPorts(canary, 30081)
	})
}

func TestNewIngressDoesNotWaitForNodePort(t *testing.T) {
	for name, change := range map[string]func(*fixture, *networkingv1.Ingress){
		"new host":            func(_ *fixture, ing *networkingv1.Ingress) { ing.Spec.Rules[0].Host = rivalHost },
		"allow list":          func(_ *fixture, ing *networkingv1.Ingress) { withSetting(ing, "allowlist-source-range", "10.0.0.0/8") },
		"client certificates": func(_ *fixture, ing *networkingv1.Ingress) { withSetting(ing, "auth-tls-secret", "tls") },
		"first certificate":   func(_ *fixture, ing *networkingv1.Ingress) { withTLS(ing) },
		"no Pods": func(f *fixture, ing *networkingv1.Ingress) {
			endpoints := newEndpoints()
			endpoints.Endpoints = nil
			f.create(endpoints)
			ing.Spec.Rules[0] = newRule(shopHost, "web", "/api")
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				f.serveSite(newIngress("site", "/"))
				added := newAddition("/api")
				change(f, added)

				f.create(added)
				if len(f.route(added).Spec.Backends) != 1 {
					f.Errorf("got no backend, and the events %+v", f.eventsOf(added))
				}
			})
		})
	}
}

func TestAuthenticatorDoesNotWaitForNodePort(t *testing.T) {
	for _, host := range []string{"$host", shopHost} {
		t.Run(host, func(t *testing.T) {
			run(t, func(f *fixture) {
				f.serveSite(newIngress("site", "/"))
				authenticator := newAddition("/oauth2")
				admin := withSetting(newIngress("admin", "/admin"), "auth-url", "https://"+host+"/oauth2/auth")

				f.create(authenticator, admin)
				f.wantPorts(authenticator, 30081)
			})
		})
	}
}
