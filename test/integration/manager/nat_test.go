package manager_test

import (
	"fmt"
	"net/netip"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testNAT adds, changes and removes the NAT of a pool that is in use.
func testNAT(h *hub) {
	const private = "198.19.91.1-198.19.91.4"
	h.startManager(app.LeaderElection{})
	h.setup(private)
	setNAT := func(nat ...v1alpha1.NATMapping) {
		h.update(h.newPool(), func(o client.Object) { o.(*v1alpha1.AddressPool).Spec.NAT = nat })
	}
	web := h.createLoadBalancer("web", 80)
	h.waitForAddresses(web, netip.MustParseAddr("198.19.91.1"))

	setNAT(v1alpha1.NATMapping{Private: private, Public: "198.19.92.11-198.19.92.14"})
	h.waitForAddresses(web, netip.MustParseAddr("198.19.92.11"))
	requester := h.newLoadBalancer("requester", 80)
	requester.Spec.Addresses = []string{"198.19.92.13"}
	h.Create(h.t, requester)
	h.waitForAddresses(requester, netip.MustParseAddr("198.19.92.13"))

	setNAT(v1alpha1.NATMapping{Private: private, Public: "198.19.92.21-198.19.92.24"})
	h.waitForAddresses(web, netip.MustParseAddr("198.19.92.21"))
	address := &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: "198.19.91.3"}}
	kubetest.Wait(h.t, h.API, address, "the new public address", func(a *v1alpha1.Address) error {
		if len(a.Spec.Public) != 1 || a.Spec.Public[0].IP != "198.19.92.23" {
			return fmt.Errorf("got %v", a.Spec.Public)
		}
		return nil
	})

	setNAT()
	h.waitForAddresses(web, netip.MustParseAddr("198.19.91.1"))
}
