package manager_test

import (
	"fmt"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func addressClaim(address, loadBalancer string, ports ...string) v1alpha1.AddressClaim {
	return v1alpha1.AddressClaim{Address: address, LoadBalancer: loadBalancer, Ports: ports}
}

// allocatedTo returns a check that an Address is allocated only to the named LoadBalancer, with the
// given ports.
func (h *hub) allocatedTo(name, ports string) func(*v1alpha1.Address) error {
	return func(a *v1alpha1.Address) error {
		if len(a.Spec.Holders) != 1 {
			return fmt.Errorf("holders %v", a.Spec.Holders)
		}
		have := a.Spec.Holders[0]
		if a.Spec.Phase != v1alpha1.AddressAllocated || have.Namespace != h.name || have.Name != name || fmt.Sprint(have.Ports) != ports {
			return fmt.Errorf("got phase %s and holder %v", a.Spec.Phase, have)
		}
		return nil
	}
}

// waitForPoolCondition waits until the scenario's AddressPool has the condition and its message
// contains all names.
func (h *hub) waitForPoolCondition(want string, names ...string) {
	h.t.Helper()
	kubetest.Wait(h.t, h.API, h.newPool(), want, func(p *v1alpha1.AddressPool) error {
		kind, _, _ := strings.Cut(want, "=")
		if err := checkCondition(p.Status.Conditions, want); err != nil {
			return err
		}
		for _, name := range names {
			if c := meta.FindStatusCondition(p.Status.Conditions, kind); !strings.Contains(c.Message, name) {
				return fmt.Errorf("no %s in %q", name, c.Message)
			}
		}
		return nil
	})
}

// testFrozenPool checks that no address is allocated or released while any proxy, even an
// unreachable one, reports a hub restore.
func testFrozenPool(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.160/30")
	one, two := h.startFakeProxy("1"), h.startFakeProxy("2")
	both := func() { one.catchUp(); two.catchUp() }
	both()
	web, going := h.createLoadBalancer("web", 80), h.createLoadBalancer("going", 80)
	h.waitFor(web, "AddressAllocated=True")
	h.waitFor(going, "AddressAllocated=True")
	both()
	h.waitFor(web, "Programmed=True")
	released := h.address(going)
	one.addressConns = 1
	h.Delete(h.t, going)
	h.WaitDeleted(h.t, going)
	both()
	kubetest.Wait(h.t, h.API, released, "Releasing", checkReleasing)

	one.hubChangedReason = v1alpha1.ReasonHubRestored
	both()
	h.waitForPoolCondition("Degraded=True/HubRestored", one.name)
	one.addressConns = 0
	both()
	fresh := h.createLoadBalancer("new", 80)
	h.waitFor(fresh, "AddressAllocated=False/HubChanged", "Ready=False/HubChanged")
	if c := meta.FindStatusCondition(fresh.Status.Conditions, clusterv1.ConditionAddressAllocated); c.Message != proxystate.MessageFrozen {
		h.t.Errorf("message %q", c.Message)
	}
	h.Delete(h.t, web)
	h.waitFor(web, "Ready=False/HubChanged")
	kubetest.Wait(h.t, h.API, h.address(web), "kept", h.allocatedTo("web", "[TCP/80]"))
	kubetest.Wait(h.t, h.API, released, "Releasing", checkReleasing)

	// When the proxy becomes unreachable, the message explains how to recover.
	one.expireLease()
	h.waitForPoolCondition("Degraded=True/HubRestored", one.name, "unreachable", "kubectl fairlead fence "+one.name)
	two.catchUp()
	h.waitFor(fresh, "AddressAllocated=False/HubChanged")
	h.update(&v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: one.name}}, func(o client.Object) {
		o.(*v1alpha1.Proxy).Spec.Fenced = &v1alpha1.Fence{By: "operator", Reason: "host failed"}
	})
	h.waitFor(fresh, "AddressAllocated=True")
	h.WaitDeleted(h.t, web)
	two.catchUp()
	h.WaitDeleted(h.t, released)
	h.waitForPoolCondition("Degraded=False")
}

// testClaimConflict simulates proxies that disagree, after a hub restore, about which LoadBalancer
// owns an address. The manager must report the conflict and take an outdated proxy out of service.
func testClaimConflict(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.176/30")
	one, two, three := h.startFakeProxy("1"), h.startFakeProxy("2"), h.startFakeProxy("3")
	three.epoch = 1
	three.catchUp()
	one.hubChangedReason, one.claims = v1alpha1.ReasonHubRestored, []v1alpha1.AddressClaim{addressClaim("192.0.2.177", "x", "TCP/80")}
	two.hubChangedReason, two.claims = v1alpha1.ReasonHubRestored, []v1alpha1.AddressClaim{addressClaim("192.0.2.177", "y", "TCP/80")}
	one.catchUp()
	two.catchUp()
	h.waitForPoolCondition("Degraded=True/AddressClaimConflict", one.name, two.name, "192.0.2.177", "spec.fenced")

	// Proxy two stops claiming the address for LoadBalancer y, so the manager allocates it to
	// LoadBalancer x. If an outdated proxy later claims the address for y, the manager must take that
	// proxy out of service (spec.fenced).
	two.claims = nil
	two.catchUp()
	address := &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: "192.0.2.177"}}
	kubetest.Wait(h.t, h.API, address, "allocated to x", h.allocatedTo("x", "[TCP/80]"))
	one.hubChangedReason, one.claims, one.epoch = "", nil, 1
	two.hubChangedReason, two.epoch = "", 1
	for _, s := range []*fakeProxy{one, two, three} {
		s.catchUp()
		s.run() // The manager also updates the Address, because LoadBalancer x is missing.
	}
	late := h.startFakeProxy("4")
	late.hubChangedReason, late.claims = v1alpha1.ReasonHubRestored, []v1alpha1.AddressClaim{addressClaim("192.0.2.177", "y", "TCP/80")}
	late.catchUp()
	kubetest.Wait(h.t, h.API, &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: late.name}}, "fenced", func(p *v1alpha1.Proxy) error {
		if p.Spec.Fenced == nil || p.Spec.Fenced.By != "fairlead-manager" || !strings.Contains(p.Spec.Fenced.Reason, address.Name) {
			return fmt.Errorf("fenced: %+v", p.Spec.Fenced)
		}
		return nil
	})
	kubetest.Wait(h.t, h.API, address, "allocated to x", h.allocatedTo("x", "[TCP/80]"))
}

// testRestoringPool checks that spec.restoring stops a pool from allocating and releasing
// addresses, except for allocating explicitly requested ones.
func testRestoringPool(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.184/29")
	p := h.startFakeProxy("1")
	p.catchUp()
	web := h.createLoadBalancer("web", 80)
	h.waitFor(web, "AddressAllocated=True")
	h.update(h.newPool(), func(o client.Object) {
		s := &o.(*v1alpha1.AddressPool).Spec
		s.Restoring, s.Requestable = true, false
	})
	h.waitForPoolCondition("Degraded=True/Restoring", "spec.restoring")
	fresh := h.createLoadBalancer("new", 80)
	h.waitFor(fresh, "AddressAllocated=False/Pending")
	requesting := h.newLoadBalancer("requesting", 80)
	requesting.Spec.Addresses = []string{"192.0.2.189"}
	h.Create(h.t, requesting)
	h.waitFor(requesting, "AddressAllocated=True")
	address := h.address(web)
	h.Delete(h.t, web)
	h.WaitDeleted(h.t, web)
	p.catchUp()
	kubetest.Wait(h.t, h.API, address, "Releasing", checkReleasing)
	ghost := h.createOrphanedAddress("192.0.2.188", "ghost")
	kubetest.Wait(h.t, h.API, ghost, "retained", checkRetained)
	h.update(ghost, func(o client.Object) {
		o.GetAnnotations()[v1alpha1.AnnotationRetainUntil] = time.Now().UTC().Format(time.RFC3339)
	})
	p.catchUp()

	// The manager has seen the proxy confirm the release once it reports a later change as programmed.
	later := h.newLoadBalancer("later", 80)
	later.Spec.Addresses = []string{"192.0.2.190"}
	h.Create(h.t, later)
	h.waitFor(later, "AddressAllocated=True")
	p.catchUp()
	h.waitFor(later, "Programmed=True")
	kubetest.Wait(h.t, h.API, address, "still Releasing", checkReleasing)

	// The release and the pending allocation resume together, so the released address may be reused.
	h.update(h.newPool(), func(o client.Object) { o.(*v1alpha1.AddressPool).Spec.Restoring = false })
	h.waitFor(fresh, "AddressAllocated=True")
	if addressOf(fresh) == ghost.Name {
		h.t.Errorf("allocated %s, which was retained", addressOf(fresh))
	}
	h.WaitDeleted(h.t, address)
	h.expire(ghost)
}
