package manager_test

import (
	"context"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

type ctx = context.Context

// update applies f to o and retries until the update succeeds.
func (h *hub) update(o client.Object, f func(client.Object)) {
	h.t.Helper()
	kubetest.Update(h.t, h.API, o, f)
}

// testUnreachableProxy checks that an address is not freed while an unreachable proxy may still
// serve it, until an operator declares that proxy stopped with spec.fenced.
func testUnreachableProxy(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.40/32")
	one, two := h.startFakeProxy("1"), h.startFakeProxy("2")
	one.catchUp()
	two.catchUp()
	l := h.createLoadBalancer("web", 80)
	h.waitFor(l, "AddressAllocated=True")
	one.catchUp()
	two.catchUp()
	h.waitFor(l, "Programmed=True")
	two.expireLease()

	address := h.address(l)
	h.Delete(h.t, l)
	h.WaitDeleted(h.t, l)
	waiter := h.createLoadBalancer("waiter", 80)
	one.catchUp()
	pool := h.newPool()
	kubetest.Wait(h.t, h.API, pool, "Degraded", func(p *v1alpha1.AddressPool) error {
		if err := checkCondition(p.Status.Conditions, "Degraded=True/ReleaseBlocked"); err != nil {
			return err
		}
		if c := meta.FindStatusCondition(p.Status.Conditions, clusterv1.ConditionDegraded); !strings.Contains(c.Message, two.name) || strings.Contains(c.Message, one.name) {
			return fmt.Errorf("message %q", c.Message)
		}
		return nil
	})
	h.waitFor(waiter, "AddressAllocated=False/PoolExhausted", "Ready=False/PoolExhausted")
	kubetest.Wait(h.t, h.API, address, "Releasing", checkReleasing)

	h.update(&v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: two.name}}, func(o client.Object) {
		o.(*v1alpha1.Proxy).Spec.Fenced = &v1alpha1.Fence{By: "operator", Reason: "host failed"}
	})
	h.waitFor(waiter, "AddressAllocated=True")
	if addressOf(waiter) != address.Name {
		h.t.Errorf("got address %s, want %s", addressOf(waiter), address.Name)
	}
	kubetest.Wait(h.t, h.API, pool, "no longer degraded", func(p *v1alpha1.AddressPool) error { return checkCondition(p.Status.Conditions, "Degraded=False") })

	// An address is also not freed while it has open connections.
	one.catchUp()
	h.waitFor(waiter, "Programmed=True")
	one.addressConns = 2
	h.Delete(h.t, waiter)
	h.WaitDeleted(h.t, waiter)
	next := h.createLoadBalancer("next", 80)
	one.catchUp()
	h.waitFor(next, "AddressAllocated=False/PoolExhausted")
	one.addressConns = 0
	one.catchUp()
	h.waitFor(next, "AddressAllocated=True")
}

// testExpiredProxyStatus checks that a Proxy does not stay ready after its Lease has expired.
func testExpiredProxyStatus(h *hub) {
	h.proxyLease = 2 * renewInterval
	h.startManager(app.LeaderElection{})
	fake := h.startFakeProxy("1")
	fake.stopRenewing()

	proxy := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: fake.name}}
	kubetest.Wait(h.t, h.API, proxy, "set to ready", func(p *v1alpha1.Proxy) error {
		p.Status.Sequence++
		p.Status.Phase = v1alpha1.ProxyServing
		meta.SetStatusCondition(&p.Status.Conditions, metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionTrue, Reason: "Serving"})
		return h.API.Status().Update(h.t.Context(), p)
	})
	kubetest.Wait(h.t, h.API, proxy, "marked as unreachable", func(p *v1alpha1.Proxy) error {
		return checkCondition(p.Status.Conditions, "Ready=Unknown/LeaseExpired")
	})
}

// testPendingOrder checks that pending LoadBalancers get addresses in creation order, not name
// order.
func testPendingOrder(h *hub) {
	stop := h.startManager(app.LeaderElection{})
	h.setup("192.0.2.48/32")
	p := h.startFakeProxy("1")
	p.catchUp()
	holder := h.createLoadBalancer("holder", 80)
	h.waitFor(holder, "AddressAllocated=True")
	p.catchUp()
	old := h.createLoadBalancer("z-old", 80)
	h.waitFor(old, "AddressAllocated=False/PoolExhausted")
	young := h.createNewerLoadBalancer(old, "a-young")
	h.waitFor(young, "AddressAllocated=False/PoolExhausted")

	h.Delete(h.t, holder)
	h.WaitDeleted(h.t, holder)
	p.catchUp()
	h.waitFor(old, "AddressAllocated=True")
	h.waitFor(young, "AddressAllocated=False/PoolExhausted")

	// After a manager restart, the oldest pending LoadBalancer must still get an address first.
	older := h.createNewerLoadBalancer(young, "b-third")
	h.waitFor(older, "AddressAllocated=False/PoolExhausted")
	h.Delete(h.t, old)
	h.WaitDeleted(h.t, old)
	stop()
	p.run()
	p.renewOnRequest()
	before := h.recordWrites()
	h.startManager(app.LeaderElection{})
	h.waitFor(young, "AddressAllocated=True")
	for _, w := range before() {
		if w.Resource == "addresses" && w.Name == addressOf(young) && w.Verb != "delete" && w.Verb != "create" {
			h.t.Errorf("unexpected %s of Address %s by the new leader, which delays its release", w.Verb, w.Name)
		}
	}
	h.waitFor(older, "AddressAllocated=False/PoolExhausted")

	// Growing the pool unblocks the remaining LoadBalancer.
	h.update(h.newPool(), func(o client.Object) { o.(*v1alpha1.AddressPool).Spec.Ranges = []string{"192.0.2.48/31"} })
	h.waitFor(older, "AddressAllocated=True")
}

// testForeignFinalizer checks that a deleted LoadBalancer with a third-party finalizer releases its
// address, reports Deleting and is not written again.
func testForeignFinalizer(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.44/32")
	p := h.startFakeProxy("1")
	p.catchUp()
	l := h.newLoadBalancer("kept", 80)
	l.Finalizers = append(l.Finalizers, "example.com/kept")
	h.Create(h.t, l)
	h.waitFor(l, "AddressAllocated=True")
	p.catchUp()
	h.waitFor(l, "Ready=True")
	h.Delete(h.t, l)
	h.waitFor(l, "AddressAllocated=False/Deleting", "Programmed=False/Deleting", "Ready=False/Deleting", "Degraded=False/AsExpected")
	c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionReady)
	if len(l.Status.Addresses)+len(l.Status.Ports) > 0 || len(l.Finalizers) != 1 || !strings.Contains(c.Message, l.Finalizers[0]) {
		h.t.Errorf("finalizers %q, status %+v", l.Finalizers, l.Status)
	}
	p.catchUp()
	next := h.createLoadBalancer("next", 80)
	h.waitFor(next, "AddressAllocated=True")
	version := l.ResourceVersion
	if h.waitFor(l, "Ready=False/Deleting"); l.ResourceVersion != version {
		h.t.Errorf("LoadBalancer was written again: %+v", l.Status)
	}
	h.update(l, func(o client.Object) { o.SetFinalizers(nil) })
	h.WaitDeleted(h.t, l)
}

func (h *hub) createNewerLoadBalancer(than *clusterv1.LoadBalancer, name string) *clusterv1.LoadBalancer {
	h.t.Helper()
	var l *clusterv1.LoadBalancer
	poll.Eventually(h.t, waitTimeout, "a younger LoadBalancer", func(ctx ctx) error {
		dry := h.newLoadBalancer(name, 80)
		if err := h.API.Create(ctx, dry, client.DryRunAll); err != nil {
			return err
		}
		if !dry.CreationTimestamp.After(than.CreationTimestamp.Time) {
			return fmt.Errorf("created in the same second")
		}
		l = h.newLoadBalancer(name, 80)
		return h.API.Create(ctx, l)
	})
	return l
}

// testQuarantine checks that a released address is not reused during the quarantine period.
func testQuarantine(h *hub) {
	h.startManager(app.LeaderElection{})
	pool := h.newPool("192.0.2.64/32")
	pool.Spec.Quarantine = &metav1.Duration{Duration: 720 * 3600e9}
	h.Create(h.t, pool, h.newClass())
	h.createTenant()
	p := h.startFakeProxy("1")
	p.catchUp()
	l := h.createLoadBalancer("web", 80)
	h.waitFor(l, "AddressAllocated=True")
	address := h.address(l)
	h.Delete(h.t, l)
	h.WaitDeleted(h.t, l)
	p.catchUp()
	waiter := h.createLoadBalancer("waiter", 80)
	h.waitFor(waiter, "AddressAllocated=False/PoolExhausted")
	kubetest.Wait(h.t, h.API, address, "Releasing", checkReleasing)
	h.update(pool, func(o client.Object) { o.(*v1alpha1.AddressPool).Spec.Quarantine = nil })
	h.waitFor(waiter, "AddressAllocated=True")
}
