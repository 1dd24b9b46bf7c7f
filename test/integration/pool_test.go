package integration_test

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
func (h *hub) poolSays(pool *v1alpha1.AddressPool, want string) {
	h.t.Helper()
	kubetest.Wait(h.t, h.API, pool, fmt.Sprintf("Ready with message %q", want), func(p *v1alpha1.AddressPool) error {
		if err := condition(p.Status.Conditions, "Ready=True"); err != nil {
			return err
		}
		c := meta.FindStatusCondition(p.Status.Conditions, v1alpha1.ConditionReady)
		if c.ObservedGeneration != p.Generation || !strings.Contains(c.Message, want) || want == "" && c.Message != "" {
			return fmt.Errorf("got message %q for generation %d", c.Message, c.ObservedGeneration)
		}
		return nil
	})
}

func (h *hub) ranges(pool *v1alpha1.AddressPool, ranges ...string) {
	h.t.Helper()
	h.change(pool, func(o client.Object) { o.(*v1alpha1.AddressPool).Spec.Ranges = ranges })
}

// testRangeRemoval removes a range that contains an allocated address. The address must keep
// working, even after a manager restart, but must not be allocated again once it is released.
func narrowed(h *hub) {
	stop := h.manager(app.LeaderElection{})
	h.stage("203.0.113.112/32")
	p := h.proxy("1")
	p.catchUp()
	web := h.loadBalancer("web", 80)
	h.waitFor(web, "AddressAllocated=True")
	p.catchUp()
	h.waitFor(web, "Ready=True")
	address := h.address(web)
	h.Get(h.t, address)
	pool, version := h.newPool(), address.ResourceVersion
	h.poolSays(pool, "")

	h.ranges(pool, "203.0.113.113/32")
	h.poolSays(pool, "1 allocation is outside the pool's current ranges")
	wants := h.newLoadBalancer("wants", 80)
	wants.Spec.Addresses = []string{address.Name}
	h.Create(h.t, wants)
	h.waitFor(wants, "AddressAllocated=False/AddressNotInPool")
	next := h.loadBalancer("next", 80)
	h.waitFor(next, "AddressAllocated=True")
	waiter := h.loadBalancer("waiter", 80)
	h.waitFor(waiter, "AddressAllocated=False/PoolExhausted")
	p.catchUp()
	h.waitFor(next, "Ready=True")
	stop()
	h.manager(app.LeaderElection{})
	h.change(web, func(o client.Object) { o.SetLabels(map[string]string{"looked": "at"}) })
	h.waitFor(web, "AddressAllocated=True", "Programmed=True", "Ready=True", "Degraded=False")
	kubetest.Wait(h.t, h.API, address, "unchanged", func(a *v1alpha1.Address) error {
		if a.ResourceVersion != version || addressOf(web) != a.Name {
			h.t.Fatalf("Address changed to %+v; the LoadBalancer has %s", a, addressOf(web))
		}
		return nil
	})
	h.poolSays(pool, "1 allocation is outside the pool's current ranges")

	h.Delete(h.t, web)
	h.WaitDeleted(h.t, web)
	kubetest.Wait(h.t, h.API, address, "Releasing", isReleasing)
	again := h.loadBalancer("web", 80)
	h.waitFor(again, "AddressAllocated=False/PoolExhausted")
	p.catchUp()
	h.WaitDeleted(h.t, address)
	h.poolSays(pool, "")
	h.waitFor(waiter, "AddressAllocated=False/PoolExhausted")
	h.waitFor(again, "AddressAllocated=False/PoolExhausted")

	h.ranges(pool, "203.0.113.112/31")
	kubetest.Wait(h.t, h.API, address, "allocated again after the range is restored", func(a *v1alpha1.Address) error {
		if a.Spec.Phase != v1alpha1.AddressGranted {
			return fmt.Errorf("%+v", a.Spec)
		}
		return nil
	})
}

// testReleasePolicy checks that with unreachableProxyPolicy Release, releasing an address waits
// only for live proxies.
func letGo(h *hub) {
	h.manager(app.LeaderElection{})
	h.stage("203.0.113.116/32")
	one, two := h.proxy("1"), h.proxy("2")
	l := h.loadBalancer("web", 80)
	h.waitFor(l, "AddressAllocated=True")
	one.catchUp()
	two.catchUp()
	h.waitFor(l, "Programmed=True")
	address := h.address(l)
	two.die()
	h.Delete(h.t, l)
	h.WaitDeleted(h.t, l)
	next := h.loadBalancer("next", 80)
	one.catchUp()
	pool := h.newPool()
	h.poolIs(pool, "Degraded=True/ReleaseBlocked")
	h.waitFor(next, "AddressAllocated=False/PoolExhausted")

	h.onSilent(pool, "Release")
	h.waitFor(next, "AddressAllocated=True")
	if addressOf(next) != address.Name {
		h.t.Errorf("got address %s, want %s", addressOf(next), address.Name)
	}
	h.poolIs(pool, "Degraded=False")
	one.catchUp()
	h.waitFor(next, "Programmed=True")

	// With the policy already set, the release still waits for the live proxy.
	h.Delete(h.t, next)
	h.WaitDeleted(h.t, next)
	third := h.loadBalancer("third", 80)
	h.waitFor(third, "AddressAllocated=False/PoolExhausted")
	kubetest.Wait(h.t, h.API, address, "Releasing", isReleasing)
	one.catchUp()
	h.waitFor(third, "AddressAllocated=True")
	one.catchUp()
	h.waitFor(third, "Programmed=True")

	// Once the unreachable proxy reconnects, releases wait for it again.
	h.onSilent(pool, "Retain")
	h.poolIs(pool, "Degraded=False")
	h.Delete(h.t, third)
	h.WaitDeleted(h.t, third)
	one.catchUp()
	h.poolIs(pool, "Degraded=True/ReleaseBlocked")
	two.renew()
	two.repeat(renewEvery, two.tryRenew)
	h.poolIs(pool, "Degraded=False")
	h.onSilent(pool, "Release")
	h.poolIs(pool, "Degraded=False")
	fourth := h.loadBalancer("fourth", 80)
	h.waitFor(fourth, "AddressAllocated=False/PoolExhausted")
	kubetest.Wait(h.t, h.API, address, "Releasing", isReleasing)
	two.catchUp()
	h.waitFor(fourth, "AddressAllocated=True")
}

func (h *hub) onSilent(pool *v1alpha1.AddressPool, what v1alpha1.OnSilentProxy) {
	h.t.Helper()
	h.change(pool, func(o client.Object) { o.(*v1alpha1.AddressPool).Spec.OnSilentProxy = what })
}

// waitForPool waits until the pool has the condition for its current generation.
func (h *hub) poolIs(pool *v1alpha1.AddressPool, want string) {
	h.t.Helper()
	kubetest.Wait(h.t, h.API, pool, want, func(p *v1alpha1.AddressPool) error {
		kind, _, _ := strings.Cut(want, "=")
		if c := meta.FindStatusCondition(p.Status.Conditions, kind); c != nil && c.ObservedGeneration != p.Generation {
			return fmt.Errorf("condition %s has observedGeneration %d, want %d", kind, c.ObservedGeneration, p.Generation)
		}
		return condition(p.Status.Conditions, want)
	})
}
