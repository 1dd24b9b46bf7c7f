package ingress_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/test/golden"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

var adminRequest = request{shopHost, "/api/admin/users"}

// newEmptyWorld returns a world whose agent has Services, but no Ingresses.
func newEmptyWorld(f *fixture) *world {
	w := &world{fixture: f, random: rand.New(rand.NewPCG(0, 0)), admission: budget.NewAdmission()}
	f.hub.Observe(w.recordWrite)

	guestService := newService("web", 81)
	guestService.Namespace = guestNamespace
	f.create(newService("web", 80), newEndpoints(), guestService)
	return w
}

// wantNeverOpen applies an edit, and fails if adminRequest is open at any address after any write.
func (w *world) wantNeverOpen(edit func()) {
	w.Helper()
	before := w.routes()
	w.forgetWrites()
	edit()
	w.advance(10 * time.Second)

	for _, state := range w.intermediateStates(before, false) {
		for address, routes := range byAddress(state) {
			if rule := w.serve(routes).open[adminRequest]; rule != nil {
				w.Fatalf("%s of %s serves %v at %s", rule.Path, rule.Route, adminRequest, address)
			}
		}
	}
}

// byAddress groups Routes by their LoadBalancer. The copies have the class that world.serve knows.
func byAddress(routes map[string]*v1alpha1.Route) map[string]map[string]*v1alpha1.Route {
	groups := map[string]map[string]*v1alpha1.Route{}
	for name, route := range routes {
		if groups[route.Spec.LoadBalancer] == nil {
			groups[route.Spec.LoadBalancer] = map[string]*v1alpha1.Route{}
		}
		route = route.DeepCopy()
		route.Spec.ClassName = golden.Class
		groups[route.Spec.LoadBalancer][name] = route
	}
	return groups
}

// newNeighbors returns an Ingress for each restricted path on shopHost, and several open ones for openHost.
// With that many, some are almost always reconciled in the wrong order.
func newNeighbors(namespace, openHost string, restricted ...string) (all []*networkingv1.Ingress) {
	for _, path := range restricted {
		all = append(all, withSetting(newIngress(fmt.Sprint("restricted-", len(all)), path), allowList, "10.0.0.0/8"))
	}
	for range 8 {
		open := newIngress(fmt.Sprint("open-", len(all)))
		open.Spec.Rules = []networkingv1.IngressRule{newRule(openHost, "web", "/api")}
		all = append(all, open)
	}
	for _, ing := range all {
		ing.Namespace = namespace
	}
	return all
}

func TestChangeOfConsentOpensNoPathThroughWildcard(t *testing.T) {
	t.Parallel()
	run(t, func(f *fixture) {
		w := newEmptyWorld(f)
		f.start()
		owner := withSetting(newIngress("owner", "/owner"), allowList, "10.0.0.0/8")
		owner.Spec.Rules = append(owner.Spec.Rules, newRule(wildcardHost, "web", "/"))
		w.add(owner)
		guests := newNeighbors(guestNamespace, wildcardHost, "/api/admin")
		for _, guest := range guests {
			w.add(guest)
		}

		for i := range 6 {
			w.wantNeverOpen(func() { f.edit(owner, func() { toggleConsent(owner) }) })
			if isServed := w.serve(w.routes()).open[request{shopHost, "/api/v1"}] != nil; isServed != (i%2 == 0) {
				f.Fatalf("after edit %d, the open path of the guests is served: %t", i, isServed)
			}
		}
	})
}

func TestChangeOfClassOpensNoPath(t *testing.T) {
	t.Parallel()
	run(t, func(f *fixture) {
		w := newEmptyWorld(f)
		parameters := &ingressv1.IngressClassParameters{ObjectMeta: metav1.ObjectMeta{Name: "fairlead"}}
		f.create(parameters)
		f.start()
		ingresses := newNeighbors(namespace, shopHost, "/api/admin", "/other")
		for _, ing := range ingresses {
			w.add(ing)
		}

		for _, class := range []string{"edge", golden.Class, "edge", golden.Class} {
			w.wantNeverOpen(func() { f.patch(parameters, "spec: {loadBalancerClass: "+class+"}") })
			for _, ing := range ingresses {
				if spec := f.route(ing).Spec; spec.ClassName != class || len(spec.Backends) == 0 || spec.VirtualHosts[0].Rejected {
					f.Fatalf("%s is not served in the class %s: %+v", ing.Name, class, spec)
				}
			}
		}

		w.wantNeverOpen(func() { f.patch(parameters, "spec: {namespaces: [other]}") })
		wantCount[*v1alpha1.Route](f, f.hub, 0)
	})
}

// withoutPathStyles returns a copy of route as an agent writes it, or as a proxy reads it, that predates the
// fields for the style of paths.
func withoutPathStyles(route *v1alpha1.Route) *v1alpha1.Route {
	route = route.DeepCopy()
	for i := range route.Spec.VirtualHosts {
		host := &route.Spec.VirtualHosts[i]
		host.PathsAreExpressions = false
		for _, rule := range host.Rules {
			rule.Path.AmongExpressions = ""
			rule.Path.OnlyAmong = ""
			rule.Path.WasExact = false
		}
	}
	return route
}

func TestRestrictionsHoldWhileVersionsDiffer(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ restricted, open, request string }{
		{"/app/", "/(.*)", "/app/secret"},
		{"/api/v[0-9]+", "/(.*)", "/api/v1"},
		{"/api/v", "/(.*)", "/api/version"},
		{"/app", "/app/", "/app/secret"},
	} {
		run(t, func(f *fixture) {
			w := newEmptyWorld(f)
			f.start()
			restricted, open := withSetting(newIngress("restricted", c.restricted), allowList, "10.0.0.0/8"), newIngress("open", c.open)
			if c.open == "/(.*)" {
				withSetting(open, "rewrite-target", "/$1")
			}
			w.add(restricted)
			w.add(open)

			for _, older := range [][]*networkingv1.Ingress{nil, {restricted}, {open}, {restricted, open}} {
				routes := w.routes()
				for _, ing := range older {
					routes[f.route(ing).Name] = withoutPathStyles(f.route(ing))
				}
				if !w.serve(routes).isRestricted(request{shopHost, c.request}) {
					f.Errorf("%+v: the request is open with %d Routes in the older form", c, len(older))
				}
			}
		})
	}
}
