package manager_test

import (
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testForeignAddress lets other hosts answer for new addresses, before and after a manager restart.
func testForeignAddress(h *hub) {
	stop := h.startManager(app.LeaderElection{})
	h.setup("198.19.81.1-198.19.81.9")
	p := h.startFakeProxy("1")
	reportForeign := func(addresses ...string) {
		p.announcement = &v1alpha1.ProxyAnnouncement{
			Links:            []v1alpha1.HostLink{{Address: "198.19.81.2/24", MAC: "02:00:00:00:00:01"}},
			Gateways:         []string{"198.19.81.1"},
			ForeignAddresses: addresses,
		}
		p.catchUp()
	}
	expect := func(l *clusterv1.LoadBalancer, address string) {
		h.t.Helper()
		h.waitForAddresses(l, netip.MustParseAddr(address))
	}
	reportForeign()
	h.waitForPoolMessage(h.newPool(), "skips 2 of its addresses")

	takeover := h.newLoadBalancer("takeover", 80)
	takeover.Spec.PublishedAddresses = []string{"198.19.81.9"}
	endpoint := h.newLoadBalancer("endpoint", 6443)
	endpoint.Annotations[v1alpha1.AnnotationOrigin] = "LoadBalancer/default/endpoint"
	h.Create(h.t, takeover, endpoint)
	expect(endpoint, "198.19.81.3")
	web := h.createLoadBalancer("web", 80)
	expect(web, "198.19.81.4")

	reportForeign("198.19.81.3", "198.19.81.4", "198.19.81.9")
	expect(web, "198.19.81.5")
	stop()
	reportForeign("198.19.81.3", "198.19.81.5", "198.19.81.9")
	h.startManager(app.LeaderElection{})
	expect(web, "198.19.81.6")
	p.run()
	h.waitFor(web, "Ready=True", "Degraded=True/AddressReplaced")

	address := h.address(web)
	h.Get(h.t, address)
	if got := address.Spec.Holders[0].Replaces; !slices.Equal(got, []string{"198.19.81.4", "198.19.81.5"}) {
		h.t.Errorf("the Address replaces %v, want both earlier addresses", got)
	}
	for want, l := range map[string]*clusterv1.LoadBalancer{"198.19.81.3": endpoint, "198.19.81.9": takeover} {
		h.update(l, func(client.Object) { l.Spec.Ports[0].TargetPort = 31000 })
		h.waitFor(l, "Ready=True")
		if got := addressOf(l); got != want {
			h.t.Errorf("%s moved from %s to %s", l.Name, want, got)
		}
	}
}
