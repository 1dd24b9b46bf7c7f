//go:build long

package manager_test

import (
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/manager/leader"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// TestRestoredHub checks that after the hub is restored from a backup, the manager recreates the
// Addresses that proxies still serve and does not allocate them to other LoadBalancers.
func TestRestoredHub(t *testing.T) {
	t.Parallel()
	h := newHub(t)
	h.name = "restored"
	defer h.dumpOnFailure()
	h.startManager(app.LeaderElection{Enabled: true, LeaseDuration: 60 * time.Second, RenewDeadline: 50 * time.Second, RetryPeriod: 200 * time.Millisecond})
	h.setup("192.0.2.0-192.0.2.7")
	p := h.startFakeProxy("1")
	p.stopRenewing() // the test renews the Lease explicitly
	p.catchUp()
	one := h.createLoadBalancer("one", 80)
	h.waitFor(one, "AddressAllocated=True")
	p.catchUp()
	h.waitFor(one, "Programmed=True")
	older, err := h.SaveSnapshot()
	kubetest.Must(t, err)
	two := h.createLoadBalancer("two", 80)
	h.waitFor(two, "AddressAllocated=True")
	p.catchUp()
	h.waitFor(two, "Programmed=True")
	had := addressOf(two)
	kubetest.Must(t, h.Restore(t.Context(), older, 0))
	poll.Eventually(h.t, waitTimeout, "the manager to detect the restore", func(ctx) error { return h.log.checkContains(leader.ErrHubChanged.Error()) })

	three := h.createLoadBalancer("three", 80)
	h.waitFor(three, "AddressAllocated=False/Pending")
	// Like a real proxy, report that the hub was restored from a backup before renewing the Lease.
	p.hubChangedReason, p.claims = v1alpha1.ReasonHubRestored, []v1alpha1.AddressClaim{addressClaim(had, "two", "TCP/80")}
	p.catchUp()
	p.renew()
	h.waitFor(three, "AddressAllocated=False/HubChanged")
	address := &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: had}}
	kubetest.Wait(h.t, h.API, address, "adopted", h.allocatedTo("two", "[TCP/80]"))
	p.hubChangedReason, p.claims, p.epoch = "", nil, 1
	p.catchUp()
	h.waitFor(three, "AddressAllocated=True")
	if addressOf(three) == had {
		t.Errorf("address %s was allocated twice", had)
	}
	kubetest.Wait(h.t, h.API, &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: h.name}}, "to exist", func(*v1alpha1.LoadBalancerClass) error { return nil })
	if err := h.API.Get(t.Context(), client.ObjectKeyFromObject(one), one); err != nil {
		t.Error(err)
	}
}
