package integration_test

import (
	"errors"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// testRouteStatus checks that a Route gets its address only after its LoadBalancer exists and the
// proxies have applied it.
func testRouteStatus(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("203.0.113.32/30")
	h.startFakeProxy("1").run()
	l := h.newLoadBalancer("ingress", 80)
	l.Spec.Ports[0].Mode = clusterv1.ModeHTTP
	r := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: "shop"}, Spec: v1alpha1.RouteSpec{
		ClassName: h.name, LoadBalancer: l.Name,
		VirtualHosts: []v1alpha1.VirtualHost{{Hostnames: []string{"shop.example.com"}, Rules: []v1alpha1.RouteRule{{Backend: "web"}}}},
		Backends:     []v1alpha1.RouteBackend{{Name: "web", Selector: l.Spec.Selector.MatchLabels, Port: 30080}},
	}}
	waitFor := func(condition string, addresses ...string) {
		h.t.Helper()
		kubetest.Wait(h.t, h.API, r, condition, func(r *v1alpha1.Route) (err error) {
			if !slices.Equal(r.Status.Addresses, addresses) {
				err = fmt.Errorf("got addresses %v, want %v", r.Status.Addresses, addresses)
			}
			return errors.Join(err, checkCondition(r.Status.Conditions, condition))
		})
	}
	h.Create(h.t, r)
	waitFor("Programmed=False/Pending")
	h.Create(h.t, l)
	waitFor("Programmed=True", addressOf(h.waitFor(l, "Ready=True")))
}
