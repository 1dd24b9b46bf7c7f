package manager_test

import (
	"errors"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	kstatus "sigs.k8s.io/cli-utils/pkg/kstatus/status"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testRouteStatus checks that a Route gets its address only after its LoadBalancer exists and the
// proxies have applied it, and that GitOps tools see the health of the objects involved.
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
	h.waitForHealth(kstatus.InProgressStatus, r)
	h.Create(h.t, l)
	waitFor("Programmed=True", addressOf(h.waitFor(l, "Ready=True")))

	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}
	h.waitForHealth(kstatus.CurrentStatus, r, l, tenant, h.newPool(), h.newClass(), h.newTargetGroup())

	kubetest.Update(h.t, h.API, r, func(r *v1alpha1.Route) { r.Spec.Backends[0].Port++ })
	h.waitForHealth(kstatus.CurrentStatus, r)
}

// waitForHealth waits until kstatus, the library of Helm and Flux, reports want for each object.
func (h *hub) waitForHealth(want kstatus.Status, objects ...client.Object) {
	h.t.Helper()
	for _, o := range objects {
		kubetest.Wait(h.t, h.API, o, want.String(), func(o client.Object) error {
			fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
			if err != nil {
				return err
			}
			got, err := kstatus.Compute(&unstructured.Unstructured{Object: fields})
			if err != nil {
				return err
			}
			if got.Status != want {
				return fmt.Errorf("got %s: %s", got.Status, got.Message)
			}
			return nil
		})
	}
}
