package manager_test

import (
	"fmt"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// waitForPoolMessage waits until the pool is Ready with a message that contains want. An empty want
// requires an empty message.
func (h *hub) waitForPoolMessage(pool *v1alpha1.AddressPool, want string) {
	h.t.Helper()
	kubetest.Wait(h.t, h.API, pool, fmt.Sprintf("Ready with message %q", want), func(p *v1alpha1.AddressPool) error {
		if err := checkCondition(p.Status.Conditions, "Ready=True"); err != nil {
			return err
		}
		c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady)
		if c.ObservedGeneration != p.Generation || !strings.Contains(c.Message, want) || want == "" && c.Message != "" {
			return fmt.Errorf("got message %q for generation %d", c.Message, c.ObservedGeneration)
		}
		return nil
	})
}

func (h *hub) setRanges(pool *v1alpha1.AddressPool, ranges ...string) {
	h.t.Helper()
	h.update(pool, func(o client.Object) { o.(*v1alpha1.AddressPool).Spec.Ranges = ranges })
}

// testRangeRemoval removes a range that contains an allocated address. The address must keep
// working, even after a manager restart, but must not be allocated again once it is released.
func testRangeRemoval(h *hub) {
	stop := h.startManager(app.LeaderElection{})
	h.setup("203.0.113.112/32")
	p := h.startFakeProxy("1")
	p.catchUp()
	web := h.createLoadBalancer("web", 80)
	h.waitFor(web, "AddressAllocated=True")
	p.catchUp()
	h.waitFor(web, "Ready=True")
	address := h.address(web)
	h.Get(h.t, address)
	pool, version := h.newPool(), address.ResourceVersion
	h.waitForPoolMessage(pool, "")

	h.setRanges(pool, "203.0.113.113/32")
	h.waitForPoolMessage(pool, "1 allocation is outside the pool's current ranges")
	wants := h.newLoadBalancer("wants", 80)
	wants.Spec.Addresses = []string{address.Name}
	h.Create(h.t, wants)
	h.waitFor(wants, "AddressAllocated=False/AddressNotInPool")
	next := h.createLoadBalancer("next", 80)
	h.waitFor(next, "AddressAllocated=True")
	waiter := h.createLoadBalancer("waiter", 80)
	h.waitFor(waiter, "AddressAllocated=False/PoolExhausted")
	p.catchUp()
	h.waitFor(next, "Ready=True")
	stop()
	h.startManager(app.LeaderElection{})
	h.update(web, func(o client.Object) { o.SetLabels(map[string]string{"looked": "at"}) })
	h.waitFor(web, "AddressAllocated=True", "Programmed=True", "Ready=True", "Degraded=False")
	kubetest.Wait(h.t, h.API, address, "unchanged", func(a *v1alpha1.Address) error {
		if a.ResourceVersion != version || addressOf(web) != a.Name {
			h.t.Fatalf("Address changed to %+v; the LoadBalancer has %s", a, addressOf(web))
		}
		return nil
	})
	h.waitForPoolMessage(pool, "1 allocation is outside the pool's current ranges")

	h.Delete(h.t, web)
	h.WaitDeleted(h.t, web)
	kubetest.Wait(h.t, h.API, address, "Releasing", checkReleasing)
	again := h.createLoadBalancer("web", 80)
	h.waitFor(again, "AddressAllocated=False/PoolExhausted")
	p.catchUp()
	h.WaitDeleted(h.t, address)
	h.waitForPoolMessage(pool, "")
	h.waitFor(waiter, "AddressAllocated=False/PoolExhausted")
	h.waitFor(again, "AddressAllocated=False/PoolExhausted")

	h.setRanges(pool, "203.0.113.112/31")
	kubetest.Wait(h.t, h.API, address, "allocated again after the range is restored", func(a *v1alpha1.Address) error {
		if a.Spec.Phase != v1alpha1.AddressAllocated {
			return fmt.Errorf("%+v", a.Spec)
		}
		return nil
	})
}

// testReleasePolicy checks that a pool with unreachableProxyPolicy Release frees an address as soon
// as all reachable proxies have stopped serving it.
func testReleasePolicy(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("203.0.113.116/32")
	one, two := h.startFakeProxy("1"), h.startFakeProxy("2")
	l := h.createLoadBalancer("web", 80)
	h.waitFor(l, "AddressAllocated=True")
	one.catchUp()
	two.catchUp()
	h.waitFor(l, "Programmed=True")
	address := h.address(l)
	two.expireLease()
	h.Delete(h.t, l)
	h.WaitDeleted(h.t, l)
	next := h.createLoadBalancer("next", 80)
	one.catchUp()
	pool := h.newPool()
	h.waitForPool(pool, "Degraded=True/ReleaseBlocked")
	h.waitFor(next, "AddressAllocated=False/PoolExhausted")

	h.setUnreachableProxyPolicy(pool, "Release")
	h.waitFor(next, "AddressAllocated=True")
	if addressOf(next) != address.Name {
		h.t.Errorf("got address %s, want %s", addressOf(next), address.Name)
	}
	h.waitForPool(pool, "Degraded=False")
	one.catchUp()
	h.waitFor(next, "Programmed=True")

	// The reachable proxy must still stop serving an address before the address is freed.
	h.Delete(h.t, next)
	h.WaitDeleted(h.t, next)
	third := h.createLoadBalancer("third", 80)
	h.waitFor(third, "AddressAllocated=False/PoolExhausted")
	kubetest.Wait(h.t, h.API, address, "Releasing", checkReleasing)
	one.catchUp()
	h.waitFor(third, "AddressAllocated=True")
	one.catchUp()
	h.waitFor(third, "Programmed=True")

	// After the proxy reconnects, the manager again waits for it to stop serving an address before
	// freeing that address.
	h.setUnreachableProxyPolicy(pool, "Retain")
	h.waitForPool(pool, "Degraded=False")
	h.Delete(h.t, third)
	h.WaitDeleted(h.t, third)
	one.catchUp()
	h.waitForPool(pool, "Degraded=True/ReleaseBlocked")
	two.renew()
	two.repeat(renewInterval, two.tryRenew)
	h.waitForPool(pool, "Degraded=False")
	h.setUnreachableProxyPolicy(pool, "Release")
	h.waitForPool(pool, "Degraded=False")
	fourth := h.createLoadBalancer("fourth", 80)
	h.waitFor(fourth, "AddressAllocated=False/PoolExhausted")
	kubetest.Wait(h.t, h.API, address, "Releasing", checkReleasing)
	two.catchUp()
	h.waitFor(fourth, "AddressAllocated=True")
}

func (h *hub) setUnreachableProxyPolicy(pool *v1alpha1.AddressPool, what v1alpha1.UnreachableProxyPolicy) {
	h.t.Helper()
	h.update(pool, func(o client.Object) { o.(*v1alpha1.AddressPool).Spec.UnreachableProxyPolicy = what })
}

func (h *hub) waitForPool(pool *v1alpha1.AddressPool, want string) {
	h.t.Helper()
	kubetest.Wait(h.t, h.API, pool, want, func(p *v1alpha1.AddressPool) error {
		kind, _, _ := strings.Cut(want, "=")
		if c := meta.FindStatusCondition(p.Status.Conditions, kind); c != nil && c.ObservedGeneration != p.Generation {
			return fmt.Errorf("condition %s has observedGeneration %d, want %d", kind, c.ObservedGeneration, p.Generation)
		}
		return checkCondition(p.Status.Conditions, want)
	})
}
