package manager_test

import (
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kstatus "sigs.k8s.io/cli-utils/pkg/kstatus/status"
)

// testProxyPoolStatus checks that a ProxyPool is healthy before its proxies exist, and then follows them.
func testProxyPoolStatus(h *hub) {
	h.startManager(app.LeaderElection{})
	pool := &v1alpha1.ProxyPool{ObjectMeta: metav1.ObjectMeta{Name: h.name}}
	waitFor := func(condition string) {
		h.t.Helper()
		kubetest.Wait(h.t, h.API, pool, condition, func(p *v1alpha1.ProxyPool) error {
			return checkCondition(p.Status.Conditions, condition)
		})
	}

	h.Create(h.t, pool)
	h.waitForHealth(kstatus.CurrentStatus, pool)
	waitFor("Degraded=True/NoProxies")

	h.startFakeProxy("1").run()
	waitFor("Degraded=False")
}

// testDNSZoneStatus checks that a DNSZone names the permissions that the manager lacks, and that a
// Route reports a name that the zone refuses.
func testDNSZoneStatus(h *hub) {
	h.startManager(app.LeaderElection{})
	zone := &v1alpha1.DNSZone{ObjectMeta: metav1.ObjectMeta{Name: h.name}, Spec: v1alpha1.DNSZoneSpec{
		Zone:    h.name + ".test",
		OwnerID: "hub",
		Allow:   []v1alpha1.DNSGrant{},
		PowerDNS: &v1alpha1.PowerDNS{
			URL:             "http://127.0.0.1:1",
			APIKeySecretRef: v1alpha1.SecretKeyReference{Name: v1alpha1.DNSSecret, Key: "powerdns"},
		},
	}}
	h.Create(h.t, zone)
	defer h.Delete(h.t, zone)

	kubetest.Wait(h.t, h.API, zone, "to name the permissions", func(z *v1alpha1.DNSZone) error {
		ready := meta.FindStatusCondition(z.Status.Conditions, v1alpha1.ConditionReady)
		if ready == nil || !strings.Contains(ready.Message, "config/rbac/dns") {
			return fmt.Errorf("got conditions %+v", z.Status.Conditions)
		}
		return nil
	})
	h.waitForHealth(kstatus.InProgressStatus, zone)

	h.setup("198.19.78.8/30")
	h.startFakeProxy("1").run()
	l := h.newLoadBalancer("ingress", 80)
	l.Spec.Ports[0].Mode = clusterv1.ModeHTTP
	route := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: "shop"}, Spec: v1alpha1.RouteSpec{
		ClassName:    h.name,
		LoadBalancer: l.Name,
		VirtualHosts: []v1alpha1.VirtualHost{{Hostnames: []string{"shop." + zone.Spec.Zone}}},
	}}
	h.Create(h.t, l, route)
	kubetest.Wait(h.t, h.API, route, "to report its name", func(r *v1alpha1.Route) error {
		return checkCondition(r.Status.Conditions, "DNSFailed=True/DNSNameNotAllowed")
	})
	h.waitForHealth(kstatus.CurrentStatus, route)
}
