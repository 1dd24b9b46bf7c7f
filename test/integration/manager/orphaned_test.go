package manager_test

import (
	"fmt"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	eventsv1 "k8s.io/api/events/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// checkRetained returns an error unless the Address is allocated and its retain-until annotation is
// about a day in the future.
func checkRetained(a *v1alpha1.Address) error {
	until, err := time.Parse(time.RFC3339, a.Annotations[v1alpha1.AnnotationRetainUntil])
	if err != nil {
		return err
	}
	if left := time.Until(until); a.Spec.Phase != v1alpha1.AddressAllocated || left < 23*time.Hour || left > 25*time.Hour {
		return fmt.Errorf("got phase %s and retention %s, want Allocated and about 24h", a.Spec.Phase, left)
	}
	return nil
}

func checkNotRetained(a *v1alpha1.Address) error {
	if len(a.Annotations) > 0 {
		return fmt.Errorf("annotations %v", a.Annotations)
	}
	return nil
}

// createOrphanedAddress creates an Address whose LoadBalancer does not exist.
func (h *hub) createOrphanedAddress(address, holder string) *v1alpha1.Address {
	h.t.Helper()
	a := &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: address}, Spec: v1alpha1.AddressSpec{
		Address: address, Pool: h.name, ProxyPool: h.name, Phase: v1alpha1.AddressAllocated, Holders: []v1alpha1.Holder{{Namespace: h.name, Name: holder, Ports: []string{"TCP/80"}}},
	}}
	h.Create(h.t, a)
	return a
}

// testOrphanedAddress checks that an Address whose LoadBalancer is missing is retained for a day,
// unless an operator shortens that period.
func testOrphanedAddress(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.56/30")
	p := h.startFakeProxy("1")
	p.catchUp()
	l := h.createLoadBalancer("web", 80)
	h.waitFor(l, "AddressAllocated=True")
	address := h.address(l)
	h.update(l, func(o client.Object) { o.SetFinalizers([]string{"example.com/other"}) })
	// The manager restores its finalizer.
	kubetest.Wait(h.t, h.API, l, "our finalizer", func(l *clusterv1.LoadBalancer) error {
		if len(l.Finalizers) != 2 {
			return fmt.Errorf("finalizers %v", l.Finalizers)
		}
		return nil
	})
	h.Delete(h.t, l)
	kubetest.Wait(h.t, h.API, address, "Releasing", checkReleasing)
	h.update(l, func(o client.Object) { o.SetFinalizers(nil) })
	h.WaitDeleted(h.t, l)
	p.catchUp()
	h.WaitDeleted(h.t, address)

	stray := h.createOrphanedAddress("192.0.2.59", "ghost")
	kubetest.Wait(h.t, h.API, stray, "retained", checkRetained)
	pool := h.newPool()
	kubetest.Wait(h.t, h.API, pool, "one orphaned address", func(p *v1alpha1.AddressPool) error {
		if p.Status.Orphaned != 1 {
			return fmt.Errorf("got %d orphaned addresses", p.Status.Orphaned)
		}
		if c := meta.FindStatusCondition(p.Status.Conditions, clusterv1.ConditionDegraded); c == nil || !strings.Contains(c.Message, "192.0.2.59 for orphaned/ghost") {
			return fmt.Errorf("condition %+v", c)
		}
		return checkCondition(p.Status.Conditions, "Degraded=True/HolderMissing")
	})
	poll.Eventually(h.t, waitTimeout, "an event on the Address", func(ctx ctx) error {
		var list eventsv1.EventList
		if err := h.API.List(ctx, &list); err != nil {
			return err
		}
		for _, e := range list.Items {
			if e.Regarding.Kind == "Address" && e.Regarding.Name == stray.Name && e.Reason == v1alpha1.ReasonHolderMissing && e.Type == "Warning" {
				return nil
			}
		}
		return fmt.Errorf("no match among %d events", len(list.Items))
	})

	// The recreated LoadBalancer gets its previous address back.
	ghost := h.createLoadBalancer("ghost", 80)
	h.waitFor(ghost, "AddressAllocated=True")
	if addressOf(ghost) != stray.Name {
		h.t.Errorf("got %s", addressOf(ghost))
	}
	kubetest.Wait(h.t, h.API, stray, "no longer retained", checkNotRetained)
	kubetest.Wait(h.t, h.API, pool, "no longer degraded", func(p *v1alpha1.AddressPool) error {
		if p.Status.Orphaned != 0 {
			return fmt.Errorf("got %d orphaned addresses", p.Status.Orphaned)
		}
		return checkCondition(p.Status.Conditions, "Degraded=False")
	})

	// An operator can release an orphaned address before its retention period ends.
	other := h.createOrphanedAddress("192.0.2.58", "other")
	kubetest.Wait(h.t, h.API, other, "retained", checkRetained)
	h.expire(other)
	kubetest.Wait(h.t, h.API, other, "annotations removed", checkNotRetained)
	p.catchUp()
	h.WaitDeleted(h.t, other)

	// Deleting the Tenant releases its Addresses whose LoadBalancer is missing.
	last := h.createOrphanedAddress("192.0.2.57", "last")
	kubetest.Wait(h.t, h.API, last, "retained", checkRetained)
	h.update(&v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}, func(o client.Object) { o.(*v1alpha1.Tenant).Spec.Suspend = true })
	h.Delete(h.t, &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}})
	kubetest.Wait(h.t, h.API, last, "Releasing", checkReleasing)
}
