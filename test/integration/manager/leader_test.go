package manager_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testManagerRestart checks that a restarted manager keeps existing allocations, and neither
// allocates nor releases addresses until the proxies renew their Leases.
func testManagerRestart(h *hub) {
	stop := h.startManager(app.LeaderElection{})
	h.setup("192.0.2.104/29")
	p := h.startFakeProxy("1")
	p.stopRenewing() // the test renews the Lease explicitly
	p.catchUp()
	served := h.createLoadBalancer("served", 80)
	h.waitFor(served, "AddressAllocated=True")
	going := h.createLoadBalancer("going", 80)
	h.waitFor(going, "AddressAllocated=True")
	p.catchUp()
	h.waitFor(served, "Programmed=True")
	address := h.address(going)
	h.Delete(h.t, going)
	h.WaitDeleted(h.t, going)
	stop()

	meanwhile := h.createLoadBalancer("meanwhile", 80)
	p.catchUp()
	before := h.recordWrites()
	h.startManager(app.LeaderElection{})
	h.waitFor(meanwhile, "AddressAllocated=False/Pending") // a new manager allocates nothing until it hears from the proxy
	kubetest.Wait(h.t, h.API, address, "still Releasing before the proxy renews its Lease", checkReleasing)
	p.renew()
	h.waitFor(meanwhile, "AddressAllocated=True")
	if addressOf(meanwhile) == addressOf(served) {
		h.t.Errorf("address %s was allocated twice", addressOf(meanwhile))
	}
	p.catchUp()
	h.waitFor(meanwhile, "Programmed=True")
	if addressOf(meanwhile) != address.Name { // The old Address must be deleted, unless the new LoadBalancer has reused it.
		h.WaitDeleted(h.t, address)
	}
	for _, w := range before() {
		if w.Name == served.Name {
			h.t.Errorf("unexpected write after restart: %s %s %s", w.Verb, w.Resource, w.Name)
		}
	}
}

// testLeaseRefresh checks that a restarted manager requests Lease renewals from the proxies instead
// of waiting for periodic ones.
func testLeaseRefresh(h *hub) {
	stop := h.startManager(app.LeaderElection{})
	h.setup("192.0.2.208/30")
	p := h.startFakeProxy("1")
	p.stopRenewing() // The proxy now renews its Lease only when the manager asks.
	p.catchUp()
	stop()
	meanwhile := h.createLoadBalancer("meanwhile", 80)
	p.catchUp()
	p.renewOnRequest()
	h.startManager(app.LeaderElection{})
	h.waitFor(meanwhile, "AddressAllocated=True")
	p.catchUp()
	h.waitFor(meanwhile, "Programmed=True")
}

// testLeaderFailover checks that a standby manager takes over when the leader stops.
func testLeaderFailover(h *hub) {
	election := app.LeaderElection{Enabled: true, LeaseDuration: 15 * time.Second, RenewDeadline: 10 * time.Second, RetryPeriod: 500 * time.Millisecond}
	stopOne := h.startManager(election)
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: app.ManagerLease}}
	leader := func(not string) string {
		who := ""
		kubetest.Wait(h.t, h.API, lease, "acquired", func(l *coordinationv1.Lease) error {
			if l.Spec.HolderIdentity == nil || *l.Spec.HolderIdentity == "" || *l.Spec.HolderIdentity == not {
				return fmt.Errorf("no new leader")
			}
			who = *l.Spec.HolderIdentity
			return nil
		})
		return who
	}
	first := leader("")
	h.startManager(election)
	h.setup("192.0.2.112/29")
	p := h.startFakeProxy("1")
	p.catchUp()
	one := h.createLoadBalancer("one", 80)
	h.waitFor(one, "AddressAllocated=True")
	p.catchUp()
	h.waitFor(one, "Programmed=True")
	p.renew() // Both managers see this Lease renewal, so the proxy need not renew after the failover.

	stopOne()
	leader(first)
	two := h.createLoadBalancer("two", 80)
	h.waitFor(two, "AddressAllocated=True")
	p.catchUp()
	h.waitFor(two, "Programmed=True")
	address := h.address(one)
	h.Delete(h.t, one)
	h.WaitDeleted(h.t, one)
	p.catchUp()
	h.WaitDeleted(h.t, address)
	if addressOf(two) == address.Name {
		h.t.Errorf("both LoadBalancers had address %s", address.Name)
	}
}

// testAPIServerOutage checks that a manager that loses leadership during an API server outage
// restarts its controllers and recovers.
func testAPIServerOutage(h *hub) {
	h.startManager(app.LeaderElection{Enabled: true, LeaseDuration: 5 * time.Second, RenewDeadline: 4 * time.Second, RetryPeriod: 200 * time.Millisecond})
	h.setup("192.0.2.136/29")
	p := h.startFakeProxy("1")
	p.catchUp()
	one := h.createLoadBalancer("one", 80)
	h.waitFor(one, "AddressAllocated=True")
	kubetest.Must(h.t, h.StopAPIServer(h.t.Context()))
	poll.Eventually(h.t, waitTimeout, "the manager to restart its controllers", func(ctx) error { return h.log.checkContains("lost leadership; restarting controllers") })
	kubetest.Must(h.t, h.StartAPIServer(h.t.Context()))
	p.renewOnRequest()
	two := h.createLoadBalancer("two", 80)
	h.waitFor(two, "AddressAllocated=True")
	p.run() // The restarted controllers may require newer versions than those that exist now.
	h.waitFor(one, "Programmed=True")
	h.waitFor(two, "Programmed=True")
}

// testCreationBurst checks that concurrently created LoadBalancers each cost one Address creation
// and at most two status writes.
func testCreationBurst(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("198.51.100.0/24")
	const n = 64
	h.startFakeProxy("1").run()
	h.startFakeProxy("2").run()
	before := h.recordWrites()
	began := time.Now()
	failed := make(chan error, n)
	for i := range n {
		go func() { failed <- h.API.Create(h.t.Context(), h.newLoadBalancer(fmt.Sprintf("lb-%d", i), 80)) }()
	}
	for range n {
		kubetest.Must(h.t, <-failed)
	}
	h.t.Logf("%d created in %s", n, time.Since(began).Round(time.Millisecond))
	addresses := map[string]string{}
	poll.Every(h.t, 50*time.Millisecond, waitTimeout, "all LoadBalancers to be ready", func(ctx ctx) error {
		list := &clusterv1.LoadBalancerList{}
		if err := h.API.List(ctx, list, client.InNamespace(h.name)); err != nil {
			return err
		}
		clear(addresses)
		for i := range list.Items {
			l := &list.Items[i]
			if err := checkCondition(l.Status.Conditions, "Ready=True"); err != nil {
				return fmt.Errorf("%s: %w", l.Name, err)
			}
			if other, taken := addresses[addressOf(l)]; taken {
				h.t.Fatalf("%s and %s both have %s", other, l.Name, addressOf(l))
			}
			addresses[addressOf(l)] = l.Name
		}
		return nil
	})
	h.t.Logf("%d served after %s", n, time.Since(began).Round(time.Millisecond))
	perObject := map[string][]int{}
	sum := map[string]int{}
	for _, w := range before() {
		if w.Resource == "addresses" && !strings.HasPrefix(w.Name, "198.51.100.") {
			continue // The Address belongs to an earlier scenario.
		}
		if strings.Contains(w.User, "fairlead-manager") {
			sum[w.Verb+" "+w.Resource]++
			if w.Namespace == h.name {
				what := w.Resource + " " + w.Name
				perObject[what] = append(perObject[what], w.StatusCode)
			}
		}
	}
	h.t.Logf("the manager wrote %v", sum)
	// A LoadBalancer normally needs one status write. On a busy machine it needs two, because the
	// manager first reports Pending, and it can update that message every 10 s. Writes rejected with a
	// conflict are not counted.
	limit := 2 + int(time.Since(began)/(10*time.Second))
	for what, writes := range perObject {
		taken := slices.DeleteFunc(slices.Clone(writes), func(status int) bool { return status == http.StatusConflict })
		if strings.HasPrefix(what, "loadbalancers") && len(taken) > limit {
			h.t.Errorf("writes of %s: %v", what, writes)
		}
	}
	if got := sum["create addresses"]; got != n {
		h.t.Errorf("%d Addresses created for %d LoadBalancers", got, n)
	}
}
