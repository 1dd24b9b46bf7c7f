package manager_test

import (
	"net/netip"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testHostAddressesInPool uses a pool that includes the addresses of a proxy and a Node.
func testHostAddressesInPool(h *hub) {
	const ofProxy, ofNode, free, notAllowed = "198.19.80.1", "198.19.80.2", "198.19.80.3", "198.19.80.4"
	stop := h.startManager(app.LeaderElection{})
	h.Create(h.t, h.newPool(ofProxy+"-"+notAllowed), h.newClass())
	h.createTenant(func(t *v1alpha1.Tenant) { t.Spec.TargetCIDRs = []string{"198.19.80.0/30"} })
	stop()

	// A new manager must know these hosts before it allocates.
	nodes := h.newTargetGroup(ofNode, notAllowed)
	proxy := &v1alpha1.Proxy{
		ObjectMeta: metav1.ObjectMeta{Name: h.name},
		Spec:       v1alpha1.ProxySpec{Pool: h.name + "-other", Addresses: []string{ofProxy}},
	}
	h.Create(h.t, nodes, proxy)
	defer h.Delete(h.t, proxy)
	first := h.createLoadBalancer("first", 80)
	h.startManager(app.LeaderElection{})
	h.waitFor(first, "AddressAllocated=True")
	if got := addressOf(first); got != free {
		h.t.Fatalf("got address %s, want %s", got, free)
	}
	h.waitForAddresses(h.createLoadBalancer("second", 80), netip.MustParseAddr(notAllowed))

	requester := h.newLoadBalancer("requester", 80)
	requester.Spec.Addresses = []string{ofNode}
	h.Create(h.t, requester)
	h.waitFor(requester, "AddressAllocated=False/AddressInUse")
	h.waitForPoolMessage(h.newPool(), "Nodes or Machines of namespace "+h.name)

	// The Node gives up its address, and claims one that is allocated.
	h.update(nodes, func(client.Object) { nodes.Spec.Targets[0].Addresses = []string{free} })
	h.waitForAddresses(requester, netip.MustParseAddr(ofNode))
	h.update(first, func(client.Object) { first.Spec.Ports[0].Port = 81 })
	h.waitFor(first, "AddressAllocated=True")
	if got := addressOf(first); got != free {
		h.t.Errorf("a Node moved the LoadBalancer from %s to %s", free, got)
	}
}
