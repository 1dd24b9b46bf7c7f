package ingress_test

import (
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// wantUsedNodePorts checks the node ports to which the proxies send the requests of ing.
func (f *fixture) wantUsedNodePorts(ing *networkingv1.Ingress, want ...int32) {
	f.Helper()
	var got []int32
	for _, backend := range f.route(ing).Spec.Backends {
		if backend.Selector[v1alpha1.LabelTargets] == v1alpha1.TargetsNodes {
			got = append(got, backend.Port)
		}
	}
	if !slices.Equal(got, want) {
		f.Fatalf("requests go to the node ports %v, want %v", got, want)
	}
}

func (f *fixture) wantAddresses(ing *networkingv1.Ingress, want ...string) {
	f.Helper()
	if got := f.addresses(ing); !slices.Equal(got, want) {
		f.Fatalf("got the addresses %q, want %q", got, want)
	}
}

func (f *fixture) openNodePorts() {
	f.nodePorts.Closed.Store(false)
	f.advance(time.Second)
}

func TestClosedNodePortGetsNoRequests(t *testing.T) {
	for name, change := range map[string]func(*networkingv1.Ingress){
		"new host":          func(ing *networkingv1.Ingress) { ing.Spec.Rules[0].Host = rivalHost },
		"allow list":        func(ing *networkingv1.Ingress) { withSetting(ing, "allowlist-source-range", "10.0.0.0/8") },
		"first certificate": func(ing *networkingv1.Ingress) { withTLS(ing) },
		"default backend": func(ing *networkingv1.Ingress) {
			ing.Spec.DefaultBackend = &ing.Spec.Rules[0].HTTP.Paths[0].Backend
			ing.Spec.Rules = nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(f *fixture) {
				f.serveSite(newIngress("site", "/"))
				added := newAddition("/api")
				change(added)

				f.create(added)
				f.wantUsedNodePorts(added)
				f.start()
				f.wantUsedNodePorts(added)
				f.wantAddresses(added)

				f.openNodePorts()
				f.wantUsedNodePorts(added, 30081)
				f.wantAddresses(added, address)
			})
		})
	}
}

func TestClosedNodePortOfAuthenticatorGetsNoRequests(t *testing.T) {
	run(t, func(f *fixture) {
		site := newIngress("site", "/")
		f.serveSite(site)

		f.edit(site, func() { withSetting(site, "auth-url", "http://next.shop.svc.cluster.local:81/check") })
		f.wantUsedNodePorts(site, 30080)
		authenticates := func(rule v1alpha1.RouteRule) bool { return rule.ExternalAuth != nil }
		if !slices.ContainsFunc(f.route(site).Spec.VirtualHosts[0].Rules, authenticates) {
			f.Error("the restriction waits for the node port")
		}

		f.openNodePorts()
		f.wantUsedNodePorts(site, 30080, 30081)
	})
}

func TestNodePortStaysClosedUntilAfterFirstPod(t *testing.T) {
	run(t, func(f *fixture) {
		ing, endpoints := newIngress("cart", "/"), newEndpoints()
		endpoints.Endpoints = nil
		f.create(newService("web", 80), endpoints, ing)
		f.start()
		f.wantUsedNodePorts(ing)

		f.nodePorts.Closed.Store(true)
		f.patch(endpoints, `endpoints: [{addresses: [10.1.0.1]}]`)
		f.wantUsedNodePorts(ing)
		f.wantReasons(ing)

		f.openNodePorts()
		f.wantUsedNodePorts(ing, 30080)
		f.wantReasons(ing, clusterv1.ReasonProgrammed)
	})
}

func TestAddressWaitsUntilProxiesUseNodePort(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), ing)
		f.nodePorts.Closed.Store(true)
		f.start()

		f.hub.SetAdmission(nil)
		f.openNodePorts()
		f.wantAddresses(ing)

		f.setCondition(ing, metav1.ConditionTrue, clusterv1.ReasonProgrammed)
		f.wantAddresses(ing, address)
	})
}

func TestNodePortInUseNeedsNoProbe(t *testing.T) {
	run(t, func(f *fixture) {
		site := newIngress("site", "/")
		f.serveSite(site)
		f.start()
		f.wantUsedNodePorts(site, 30080)

		f.stop()
		f.must(f.hub.Delete(f.Context(), f.route(site)))
		f.start()
		f.wantUsedNodePorts(site, 30080)

		admin := withSetting(newIngress("admin", "/admin"), "allowlist-source-range", "10.0.0.0/8")
		f.create(admin)
		f.wantUsedNodePorts(admin, 30080)
	})
}
