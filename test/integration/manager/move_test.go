package manager_test

import (
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testMovedAddress checks that the address of a LoadBalancer deleted by clusterctl move stays
// reserved until an operator deletes the Address.
func testMovedAddress(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.196/32")
	p := h.startFakeProxy("1")
	p.catchUp()
	l := h.newLoadBalancer("web", 80)
	l.Annotations["clusterctl.cluster.x-k8s.io/delete-for-move"] = ""
	h.Create(h.t, l)
	h.waitFor(l, "AddressAllocated=True")
	address := h.address(l)
	h.Delete(h.t, l)
	h.WaitDeleted(h.t, l)
	isMoved := func(a *v1alpha1.Address) error {
		if a.Spec.Phase != v1alpha1.AddressMoved || len(a.Spec.Holders) != 1 || a.Spec.Holders[0].Name != "web" {
			return fmt.Errorf("got phase %s and holders %v", a.Spec.Phase, a.Spec.Holders)
		}
		return nil
	}
	kubetest.Wait(h.t, h.API, address, "Moved", isMoved)
	again := h.createLoadBalancer("web", 80)
	h.waitFor(again, "AddressAllocated=False/PoolExhausted")
	requesting := h.newLoadBalancer("requesting", 80)
	requesting.Spec.Addresses = []string{address.Name}
	h.Create(h.t, requesting)
	h.waitFor(requesting, "AddressAllocated=False/AddressInUse")
	p.catchUp()
	kubetest.Wait(h.t, h.API, address, "Moved", isMoved)
	kubetest.Wait(h.t, h.API, &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}, "no addresses in use", func(t *v1alpha1.Tenant) error {
		if t.Status.Usage == nil || t.Status.Usage.Addresses != 0 {
			return fmt.Errorf("usage %+v", t.Status.Usage)
		}
		return nil
	})
	// An address that stays reserved after `clusterctl move` counts toward the tenant's quota.
	// Otherwise repeated moves could exhaust the pool.
	one := int32(1)
	h.update(&v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}, func(o client.Object) {
		o.(*v1alpha1.Tenant).Spec.Quota = &v1alpha1.TenantQuota{Addresses: &one}
	})
	h.waitFor(again, "AddressAllocated=False/QuotaExceeded")
	h.Delete(h.t, address)
	poll.Eventually(h.t, waitTimeout, "a pending LoadBalancer to get the address", func(ctx ctx) error {
		for _, l := range []*clusterv1.LoadBalancer{again, requesting} {
			if err := h.API.Get(ctx, types.NamespacedName{Namespace: l.Namespace, Name: l.Name}, l); err != nil {
				return err
			}
			if addressOf(l) == address.Name {
				return nil
			}
		}
		return fmt.Errorf("neither LoadBalancer has address %s", address.Name)
	})
}
