package manager_test

import (
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testAddressQuota checks that a Tenant's address quota is enforced and that raising it unblocks
// allocation.
func testAddressQuota(h *hub) {
	h.startManager(app.LeaderElection{})
	h.Create(h.t, h.newPool("192.0.2.88/29"), h.newClass())
	one := int32(1)
	h.createTenant(func(t *v1alpha1.Tenant) { t.Spec.Quota = &v1alpha1.TenantQuota{Addresses: &one} })
	first := h.createLoadBalancer("first", 80)
	h.waitFor(first, "AddressAllocated=True")
	second := h.createLoadBalancer("second", 80)
	h.waitFor(second, "AddressAllocated=False/QuotaExceeded", "Ready=False/QuotaExceeded")
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}
	kubetest.Wait(h.t, h.API, tenant, "usage", func(t *v1alpha1.Tenant) error {
		if u := t.Status.Usage; u == nil || u.Addresses != 1 || u.LoadBalancers != 1 || u.Ports != 1 {
			return fmt.Errorf("usage %+v", u)
		}
		return nil
	})
	two := int32(2)
	h.update(tenant, func(o client.Object) { o.(*v1alpha1.Tenant).Spec.Quota.Addresses = &two })
	h.waitFor(second, "AddressAllocated=True")
}

// testPoolOverlap checks that the older of two pools keeps the addresses they share, and that
// invalid pools and classes are reported.
func testPoolOverlap(h *hub) {
	h.startManager(app.LeaderElection{})
	h.Create(h.t, h.newPool("192.0.2.96/30"))
	young := h.newPool("192.0.2.98/31", "192.0.2.100/32")
	young.Name += "-young"
	young.CreationTimestamp = metav1.Time{}
	h.Create(h.t, young)
	kubetest.Wait(h.t, h.API, h.newPool(), "counted", func(p *v1alpha1.AddressPool) error {
		if p.Status.Free != 4 {
			return fmt.Errorf("%d free", p.Status.Free)
		}
		return checkCondition(p.Status.Conditions, "Ready=True")
	})
	kubetest.Wait(h.t, h.API, young, "overlap", func(p *v1alpha1.AddressPool) error {
		if p.Status.Free != 1 {
			return fmt.Errorf("%d free", p.Status.Free)
		}
		return checkCondition(p.Status.Conditions, "Ready=False/RangesOverlap")
	})
	nowhere := h.newPool("0.0.0.0/30")
	nowhere.Name += "-nowhere"
	h.Create(h.t, nowhere)
	kubetest.Wait(h.t, h.API, nowhere, "not usable", func(p *v1alpha1.AddressPool) error {
		return checkCondition(p.Status.Conditions, "Ready=False/NotSupported")
	})

	class := h.newClass()
	class.Spec.AddressPools = []string{h.name, "nonesuch"}
	h.Create(h.t, class)
	kubetest.Wait(h.t, h.API, class, "Accepted", func(c *v1alpha1.LoadBalancerClass) error { return checkCondition(c.Status.Conditions, "Accepted=True") })
}
