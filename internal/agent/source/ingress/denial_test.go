package ingress_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	networkingv1 "k8s.io/api/networking/v1"
)

// maxItems is the Route schema's limit for hosts and for the rules of a host.
const maxItems = 256

// restrictions returns the annotations for each way to restrict access.
func restrictions() map[string]map[string]string {
	return map[string]map[string]string{
		"allow list":     {nginx + "whitelist-source-range": "10.0.0.0/8"},
		"authentication": {nginx + "enable-modsecurity": "true"},
	}
}

// droppedRule is a reason why a Route cannot hold a rule for shopHost.
type droppedRule struct {
	rules []networkingv1.IngressRule
	// fix is part of the warning.
	fix string
}

func droppedRules() map[string]droppedRule {
	var paths []string
	var otherHosts []networkingv1.IngressRule
	for i := range maxItems + 20 {
		paths = append(paths, fmt.Sprint("/page", i))
		otherHosts = append(otherHosts, newRule(fmt.Sprintf("host%d.example.com", i), "web", "/admin"))
	}
	onShopHost := func(paths ...string) []networkingv1.IngressRule {
		return []networkingv1.IngressRule{newRule(shopHost, "web", paths...)}
	}

	return map[string]droppedRule{
		"invalid expression": {rules: onShopHost("/cart", "/admin(?!/health)"), fix: "use RE2 syntax"},
		"long path":          {rules: onShopHost("/" + strings.Repeat("a", 1024)), fix: "use at most 1,000 characters"},
		"too many paths":     {rules: onShopHost(paths...), fix: "to another Ingress"},
		"too many hosts":     {rules: append(otherHosts, onShopHost("/admin")...), fix: "to another Ingress"},
	}
}

func (d droppedRule) newIngress() *networkingv1.Ingress {
	ing := newIngress("admin")
	ing.Annotations[nginx+"use-regex"] = "true"
	ing.Spec.Rules = d.rules
	return ing
}

// refuses reports whether route, which may be nil, refuses all requests for hostname.
func refuses(route *v1alpha1.Route, hostname string) bool {
	if route == nil {
		return false
	}
	for _, host := range route.Spec.VirtualHosts {
		denies := slices.ContainsFunc(host.Rules, func(rule v1alpha1.RouteRule) bool { return rule.DenyHost })
		if denies && slices.Contains(host.Hostnames, hostname) {
			return true
		}
	}
	return false
}

func (f *fixture) wantWithinSchema(route *v1alpha1.Route) {
	f.Helper()
	if len(route.Spec.VirtualHosts) > maxItems {
		f.Errorf("the Route has %d virtual hosts", len(route.Spec.VirtualHosts))
	}
	for _, host := range route.Spec.VirtualHosts {
		if len(host.Rules) > maxItems || len(host.Hostnames) > 16 {
			f.Errorf("a virtual host has %d rules and %d hostnames", len(host.Rules), len(host.Hostnames))
		}
	}
}

// Without a denial, another Ingress with the same host would serve the restricted path to everyone.
func TestDroppedRestrictedRuleRefusesItsHost(t *testing.T) {
	for cause, dropped := range droppedRules() {
		for restriction, annotations := range restrictions() {
			t.Run(cause+" with "+restriction, func(t *testing.T) {
				run(t, func(f *fixture) {
					ing := dropped.newIngress()
					maps.Copy(ing.Annotations, annotations)
					f.create(newService("web", 80), ing)
					f.start()

					route := f.route(ing)
					if !refuses(route, shopHost) {
						f.Errorf("the Route does not refuse %s", shopHost)
					}
					f.wantWithinSchema(route)
					f.wantWarning(ing, feedback.ReasonIngressRejected, "are refused")
					f.wantWarning(ing, feedback.ReasonIngressRejected, dropped.fix)
					if slices.ContainsFunc(f.eventsOf(ing), func(e syncer.Event) bool { return !e.Warning }) {
						f.Error("an event says that the Ingress is ready")
					}
				})
			})
		}
	}
}

func TestDroppedUnrestrictedRuleIsOnlyIgnored(t *testing.T) {
	for cause, dropped := range droppedRules() {
		t.Run(cause, func(t *testing.T) {
			run(t, func(f *fixture) {
				// The Service is missing, which does not count as a restriction.
				ing := dropped.newIngress()
				f.create(ing)
				f.start()

				route := f.route(ing)
				if refuses(route, shopHost) {
					f.Errorf("the Route refuses %s", shopHost)
				}
				f.wantWithinSchema(route)
				if !slices.ContainsFunc(f.eventsOf(ing), func(e syncer.Event) bool { return strings.Contains(e.Note, dropped.fix) }) {
					f.Errorf("got the events %+v, want one that contains %q", f.eventsOf(ing), dropped.fix)
				}
			})
		})
	}
}

func TestEveryExcessHostOfRestrictedIngressIsServedOrRefused(t *testing.T) {
	run(t, func(f *fixture) {
		ing := droppedRules()["too many hosts"].newIngress()
		maps.Copy(ing.Annotations, restrictions()["allow list"])
		f.create(newService("web", 80), ing)
		f.start()

		var hostnames []string
		for _, host := range f.route(ing).Spec.VirtualHosts {
			hostnames = append(hostnames, host.Hostnames...)
		}
		for _, rule := range ing.Spec.Rules {
			if !slices.Contains(hostnames, rule.Host) {
				f.Errorf("the Route has no rule for %s", rule.Host)
			}
		}
		if refuses(f.route(ing), "host0.example.com") {
			f.Error("the Route refuses its first host")
		}
	})
}

func TestRestrictedIngressRefusesItsHostUntilHubAcceptsIt(t *testing.T) {
	for restriction, annotations := range restrictions() {
		t.Run(restriction, func(t *testing.T) {
			run(t, func(f *fixture) {
				f.hub.SetAdmission(rejectTimeouts)
				ing := newIngress("admin", "/admin")
				ing.Annotations[timeoutAnnotation] = "5"
				maps.Copy(ing.Annotations, annotations)
				f.create(newService("web", 80), ing)
				f.start()
				f.advance(syncer.RejectedRetry)

				if !refuses(f.findRoute(ing), shopHost) {
					f.Fatalf("no Route refuses %s", shopHost)
				}
				if got := f.route(ing).Generation; got != 1 {
					f.Errorf("the Route has generation %d, want no update after the denial", got)
				}
				f.wantWarning(ing, clusterv1.ReasonInvalid, "a policy forbids timeouts")
				f.wantWarning(ing, feedback.ReasonIngressRejected, shopHost+" are refused")

				f.edit(ing, func() { delete(ing.Annotations, timeoutAnnotation) })
				if refuses(f.route(ing), shopHost) {
					f.Errorf("the accepted Route still refuses %s", shopHost)
				}
			})
		})
	}
}

func TestRejectedNewPathOfRestrictedIngressRefusesOnlyItsHost(t *testing.T) {
	run(t, func(f *fixture) {
		const otherHost = "blog.example.com"
		f.hub.SetAdmission(rejectTimeouts)
		ing := newIngress("admin", "/admin")
		ing.Spec.Rules = append(ing.Spec.Rules, newRule(otherHost, "web", "/admin"))
		maps.Copy(ing.Annotations, restrictions()["allow list"])
		f.create(newService("web", 80), ing)
		f.start()

		f.edit(ing, func() {
			ing.Spec.Rules[0] = newRule(shopHost, "web", "/admin", "/reports")
			ing.Annotations[timeoutAnnotation] = "5"
		})
		route := f.route(ing)
		if !refuses(route, shopHost) || refuses(route, otherHost) {
			f.Errorf("got %+v, want a denial only for %s", route.Spec.VirtualHosts, shopHost)
		}
		f.wantPorts(ing, 30080)
	})
}

func TestIngressThatBecomesInternalIsClosedUntilHubAcceptsIt(t *testing.T) {
	run(t, func(f *fixture) {
		f.hub.SetAdmission(rejectTimeouts)
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), ing)
		f.start()
		f.setTenant(v1alpha1.TenantSpec{InternalClass: "private"})

		f.edit(ing, func() {
			ing.Annotations[v1alpha1.AnnotationInternal] = "true"
			ing.Annotations[timeoutAnnotation] = "5"
		})
		f.advance(syncer.RejectedRetry)
		if spec := f.route(ing).Spec; len(spec.Backends) > 0 {
			f.Errorf("the Route still has backends in the class %q", spec.ClassName)
		}

		f.edit(ing, func() { delete(ing.Annotations, timeoutAnnotation) })
		if spec := f.route(ing).Spec; spec.ClassName != "private" || len(spec.Backends) == 0 {
			f.Errorf("got the class %q and %d backends, want private and one", spec.ClassName, len(spec.Backends))
		}
	})
}

func TestRejectedIngressKeepsItsStatus(t *testing.T) {
	const allowList = "nginx.ingress.kubernetes.io/allowlist-source-range"
	run(t, func(f *fixture) {
		rejected := newIngress("admin", "/admin")
		rejected.Annotations[allowList] = "office"
		served := newIngress("cart", "/cart")
		f.create(newService("web", 80), rejected, served)
		f.start()
		if got := f.addresses(rejected); len(got) > 0 {
			f.Errorf("a new rejected Ingress shows %v, want no address", got)
		}

		f.patch(served, `{"metadata":{"annotations":{"`+allowList+`":"office"}}}`)
		if len(f.addresses(served)) == 0 {
			f.Error("an Ingress lost its address when it was rejected")
		}
	})
}
