package manager_test

import (
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testServiceNameConflict checks that when the manager needs to create a Service for a
// LoadBalancer, it leaves an unrelated Service of the same name alone.
func testServiceNameConflict(h *hub) {
	h.startManager(app.LeaderElection{})
	h.Create(h.t, h.newServiceClass("ClusterIP"))
	h.createTenant()
	h.Create(h.t, h.newTargetGroup("10.0.0.1"))
	s := h.service("web")
	s.Spec.Ports = []corev1.ServicePort{{Port: 80}}
	h.Create(h.t, s)
	version := s.ResourceVersion
	l := h.createLoadBalancer("web", 80)
	h.waitFor(l, "AddressAllocated=False/NameConflict", "Ready=False/NameConflict")
	h.waitForEndpointSlices("web")
	kubetest.Wait(h.t, h.API, s, "untouched", func(s *corev1.Service) error {
		if s.ResourceVersion != version {
			return fmt.Errorf("resourceVersion = %s, want %s", s.ResourceVersion, version)
		}
		return nil
	})
	h.Delete(h.t, l)
	h.WaitDeleted(h.t, l)
	kubetest.Wait(h.t, h.API, s, "untouched", func(s *corev1.Service) error {
		if s.ResourceVersion != version {
			return fmt.Errorf("resourceVersion = %s, want %s", s.ResourceVersion, version)
		}
		return nil
	})

	// A LoadBalancer works even if its name is not a valid Service name.
	odd := h.createLoadBalancer("9.web", 80)
	h.waitFor(odd, "Programmed=True", "Ready=True")
	if addressOf(odd) == "" {
		h.t.Error("LoadBalancer has no address")
	}
	// The status reports when the API server rejects the Service.
	v6 := h.newLoadBalancer("v6", 80)
	v6.Spec.IPFamilies = []clusterv1.IPFamily{clusterv1.IPv6}
	h.Create(h.t, v6)
	h.waitFor(v6, "AddressAllocated=False/ServiceRejected", "Ready=False/ServiceRejected")
	// A ClusterIP Service cannot enforce sourceRanges, so the LoadBalancer is rejected.
	closed := h.newLoadBalancer("closed", 80)
	closed.Spec.SourceRanges = []string{"198.51.100.0/24"}
	h.Create(h.t, closed)
	h.waitFor(closed, "Accepted=False/NotSupported", "Ready=False/NotSupported")
}

// testBackendSwitch checks that LoadBalancers migrate when their class switches from proxies to
// Services and back.
func testBackendSwitch(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.224/30")
	p := h.startFakeProxy("1")
	p.catchUp()
	l := h.createLoadBalancer("web", 80)
	h.waitFor(l, "AddressAllocated=True")
	p.catchUp()
	h.waitFor(l, "Programmed=True")
	address := h.address(l)
	class := h.newClass()
	h.update(class, func(client.Object) {
		class.Spec.Proxy, class.Spec.Service = nil, &v1alpha1.ClassService{Type: "ClusterIP"}
	})
	kubetest.Wait(h.t, h.API, address, "Releasing", checkReleasing)
	s := h.service("web")
	kubetest.Wait(h.t, h.API, l, "served by the Service", func(l *clusterv1.LoadBalancer) error {
		if err := h.API.Get(h.t.Context(), client.ObjectKeyFromObject(s), s); err != nil {
			return err
		}
		if addressOf(l) != s.Spec.ClusterIP {
			return fmt.Errorf("got address %q, want %s", addressOf(l), s.Spec.ClusterIP)
		}
		return checkCondition(l.Status.Conditions, "Ready=True")
	})
	p.catchUp()
	h.WaitDeleted(h.t, address)
	// Suspending the Tenant keeps the Service but removes its endpoints.
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}
	h.update(tenant, func(client.Object) { tenant.Spec.Suspend = true })
	h.waitFor(l, "Accepted=False/Suspended")
	h.waitForEndpointSlices("web")
	h.update(tenant, func(client.Object) { tenant.Spec.Suspend = false })
	h.waitFor(l, "Ready=True")
	h.waitForEndpointSlices("web", "10.0.0.1 ready serving")
	h.update(class, func(client.Object) {
		class.Spec.Service, class.Spec.Proxy = nil, &v1alpha1.ClassProxy{Pool: h.name}
	})
	h.WaitDeleted(h.t, s)
	p.run()
	kubetest.Wait(h.t, h.API, l, "served by proxies", func(l *clusterv1.LoadBalancer) error {
		if !strings.HasPrefix(addressOf(l), "192.0.2.") {
			return fmt.Errorf("got address %s", addressOf(l))
		}
		return checkCondition(l.Status.Conditions, "Programmed=True")
	})
	h.waitForEndpointSlices("web")
}

// testServiceQuota checks that a Tenant's quota counts all its LoadBalancers, whether proxies or
// Services in the hub serve them.
func testServiceQuota(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setupQuota("192.0.2.228/30", 2)
	byProxy := h.newLoadBalancer("by-proxy", 80)
	byProxy.Spec.ClassName = h.name + "-proxy"
	h.Create(h.t, byProxy)
	h.waitFor(byProxy, "AddressAllocated=True")
	first := h.createLoadBalancer("first", 80)
	h.waitFor(first, "Ready=True")
	second := h.createLoadBalancer("second", 80)
	h.waitFor(second, "AddressAllocated=False/QuotaExceeded", "Ready=False/QuotaExceeded")
	h.Delete(h.t, byProxy)
	h.waitFor(second, "Ready=True")
	other := h.newLoadBalancer("other", 81)
	other.Spec.ClassName = h.name + "-proxy"
	h.Create(h.t, other)
	h.waitFor(other, "AddressAllocated=False/QuotaExceeded")
	h.Delete(h.t, first)
	h.waitFor(other, "AddressAllocated=True")
}

// setupQuota creates a Tenant with a LoadBalancer quota, a proxy class and a Service class.
func (h *hub) setupQuota(addresses string, loadBalancers int32) {
	h.t.Helper()
	proxies := h.newClass()
	proxies.Name += "-proxy"
	h.Create(h.t, h.newPool(addresses), proxies, h.newServiceClass("ClusterIP"))
	h.createTenant(func(t *v1alpha1.Tenant) { t.Spec.Quota = &v1alpha1.TenantQuota{LoadBalancers: &loadBalancers} })
	h.Create(h.t, h.newTargetGroup("10.0.0.1"))
}
