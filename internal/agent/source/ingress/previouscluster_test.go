package ingress_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer/syncertest"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	"fairlead.dev/fairlead/test/golden"
	networkingv1 "k8s.io/api/networking/v1"
)

// serveAndReplaceCluster serves an Ingress, and then starts the agent of an empty cluster, whose Nodes the hub has
// accepted.
func (f *fixture) serveAndReplaceCluster() {
	f.create(newService("web", 80), newEndpoints(), newIngress("cart", "/"))
	f.start()
	f.stop()

	scheme, err := newScheme()
	f.must(err)
	f.tenant, f.clusterID = syncertest.NewTenant(scheme), "b"
	f.indexEndpointSlices()
	f.must(f.hub.Create(f.Context(), syncertest.AcceptedNodes(golden.Tenant, f.clusterID)))
	f.create(newIngressClass())
	f.start()
}

// wantCluster checks that the Route of ing names a cluster, and selects that cluster's Nodes.
func (f *fixture) wantCluster(ing *networkingv1.Ingress, want clusterid.ID) {
	f.Helper()
	route := f.route(ing)
	if clusterid.Of(route) != want || !maps.Equal(route.Spec.Backends[0].Selector, nodetargets.Labels(want)) {
		f.Fatalf("got the cluster %q and the backends %+v, want the cluster %q", clusterid.Of(route), route.Spec.Backends, want)
	}
}

func TestPreviousClusterServesIngressUntilThisOneCan(t *testing.T) {
	run(t, func(f *fixture) {
		f.serveAndReplaceCluster()
		ing := newIngress("cart", "/")
		f.advance(48 * time.Hour)
		f.wantCluster(ing, "")

		f.create(ing)
		f.advance(time.Minute)
		f.wantCluster(ing, "")
		f.wantWarning(ing, feedback.ReasonServedByPreviousCluster, "a backend cannot be used")

		f.nodePorts.Closed.Store(true)
		f.create(newService("web", 80))
		f.advance(time.Minute)
		f.wantCluster(ing, "")
		f.wantWarning(ing, feedback.ReasonServedByPreviousCluster, "Service shop/web has no ready endpoint")

		f.create(newEndpoints())
		f.advance(time.Minute)
		f.wantCluster(ing, "")
		f.wantWarning(ing, feedback.ReasonServedByPreviousCluster, "check kube-proxy")

		f.nodePorts.Closed.Store(false)
		f.advance(10 * time.Second)
		f.wantCluster(ing, f.clusterID)
	})
}

func TestTakeoverNeverWithholdsTargets(t *testing.T) {
	run(t, func(f *fixture) {
		f.serveAndReplaceCluster()
		f.nodePorts.OpensAfterCheck.Store(true)
		web, ing := newService("web", 80), newIngress("cart", "/")
		web.Spec.Ports[0].NodePort++
		f.create(web, newEndpoints(), ing)
		f.wantCluster(ing, "")
	})
}

func TestRestrictionDoesNotWaitForNewCluster(t *testing.T) {
	run(t, func(f *fixture) {
		f.serveAndReplaceCluster()
		ing := newIngress("cart", "/")
		ing.Annotations = map[string]string{nginx + "allowlist-source-range": "10.0.0.0/8"}
		f.create(newService("web", 80), ing)

		if rules := f.route(ing).Spec.VirtualHosts[0].Rules; len(rules[0].SourceRanges) == 0 {
			f.Errorf("got the rules %+v, want source ranges", rules)
		}
	})
}

func TestIngressOfOtherControllerLeavesPreviousClustersRoute(t *testing.T) {
	run(t, func(f *fixture) {
		f.serveAndReplaceCluster()
		ing := newIngress("cart", "/")
		ing.Spec.IngressClassName = new("other")
		f.create(ing)
		f.advance(time.Minute)
		f.wantCluster(ing, "")
	})
}

func TestPreviousClusterServesIngressThatThisOneDeletes(t *testing.T) {
	run(t, func(f *fixture) {
		f.serveAndReplaceCluster()
		ing := newIngress("cart", "/")
		f.create(ing)
		f.remove(ing)
		f.advance(time.Minute)
		f.wantCluster(ing, "")
	})
}

func TestIdleBackendDoesNotExcuseOthers(t *testing.T) {
	run(t, func(f *fixture) {
		f.serveAndReplaceCluster()
		ing := newIngress("cart", "/")
		ing.Spec.DefaultBackend = &networkingv1.IngressBackend{
			Service: &networkingv1.IngressServiceBackend{Name: "idle", Port: networkingv1.ServiceBackendPort{Number: 80}},
		}
		route := f.route(ing)
		route.Annotations[v1alpha1.AnnotationIdleBackends] = "true"
		f.must(f.hub.Update(f.Context(), route))

		f.nodePorts.Closed.Store(true)
		f.create(newService("web", 80), newEndpoints(), ing)
		f.advance(time.Minute)
		f.wantCluster(ing, "")

		f.nodePorts.Closed.Store(false)
		f.advance(10 * time.Second)
		if got := clusterid.Of(f.route(ing)); got != f.clusterID {
			f.Errorf("got the cluster %q, want %q", got, f.clusterID)
		}
	})
}

func TestClassKeepsSourceRangesWhilePreviousClusterServesIt(t *testing.T) {
	run(t, func(f *fixture) {
		wantRanges := func(want ...string) {
			f.Helper()
			f.advance(2 * time.Minute)
			if got := syncertest.All[*clusterv1.LoadBalancer](f.hub)[0].Spec.SourceRanges; !slices.Equal(got, want) {
				f.Fatalf("got the source ranges %v, want %v", got, want)
			}
		}
		parameters := &ingressv1.IngressClassParameters{Name: "fairlead"}
		parameters.Spec.SourceRanges = []string{"10.0.0.0/8"}
		f.create(parameters)
		f.serveAndReplaceCluster()

		f.create(newService("web", 80), newEndpoints(), newIngress("other", "/other"))
		wantRanges("10.0.0.0/8")

		f.create(newIngress("cart", "/"))
		wantRanges()
	})
}

func TestEqualPasswordsDoNotHurryTakeover(t *testing.T) {
	run(t, func(f *fixture) {
		f.createVault("shop-2", "users", "ann:{PLAIN}a\n")
		f.serveAndReplaceCluster()
		ing, secret := f.createVault("shop-2", "users", "ann:{PLAIN}a\n")
		f.patch(secret, `{metadata: {labels: {changes: resource-version}}}`)
		f.advance(time.Minute)
		f.wantCluster(ing, "")
	})
}
