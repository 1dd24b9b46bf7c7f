package manager_test

import (
	"fmt"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	eventsv1 "k8s.io/api/events/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testForeignProxy checks that a proxy cannot freeze or claim the addresses of another proxy pool
// by reporting that the hub was replaced.
func testForeignProxy(h *hub) {
	h.startManager(app.LeaderElection{})
	h.Create(h.t, h.newPool("198.19.77.4/30"), kubetest.ProxyClass(h.name, h.name+"-other", h.name))
	h.createTenant()
	h.waitForPool(h.newPool(), "Ready=True") // The manager reports only its first reason to reject a claim.
	p := h.startFakeProxy("1")
	p.hubChangedReason, p.claims = v1alpha1.ReasonHubReplaced, []v1alpha1.AddressClaim{addressClaim("198.19.77.6", "ghost", "TCP/80")}
	p.catchUp()
	poll.Eventually(h.t, waitTimeout, "the claim to be rejected", func(ctx ctx) error {
		var list eventsv1.EventList
		if err := h.API.List(ctx, &list); err != nil {
			return err
		}
		for _, e := range list.Items {
			if e.Regarding.Name == p.name && strings.Contains(e.Note, "no LoadBalancerClass") {
				return nil
			}
		}
		return fmt.Errorf("no match among %d events", len(list.Items))
	})
	kubetest.Must(h.t, checkNotFound(h.API.Get(h.t.Context(), client.ObjectKey{Name: "198.19.77.6"}, &v1alpha1.Address{})))
	h.waitFor(h.createLoadBalancer("web", 80), "AddressAllocated=True")
	h.Delete(h.t, &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: p.name}})
}
