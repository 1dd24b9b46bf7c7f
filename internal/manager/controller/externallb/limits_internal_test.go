package externallb

import (
	"fmt"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

func TestTenantCannotUseUpNodePorts(t *testing.T) {
	f := newTrialFixture(t)
	for i := range int32(999) {
		f.hold("a", "TCP", 1000+i)
	}
	record := f.planner.plan(f.demand, f.demand.currentRecord(f.service), newEvidence(f.service, nil), f.now)
	if got := len(record.ports()); got != maxPorts {
		t.Errorf("got %d ports, want %d", got, maxPorts)
	}
}

func TestTenantCannotKeepChangingALoadBalancer(t *testing.T) {
	f := newTrialFixture(t)
	f.demand.mayRemovePorts = true
	for i := range int32(maxTrials) {
		port := f.hold("b", "TCP", 1000+i)
		f.expect(settleTime, fmt.Sprintf("tcp-80 tcp-%d?", port.Number))
		delete(f.demand.wanted, port)
		f.demand.held.Delete(port)
	}
	port := f.hold("b", "TCP", 99)
	f.expect(settleTime, "tcp-80")
	if state := f.demand.published[port]; state.Reason != clusterv1.ReasonQuotaExceeded {
		t.Errorf("state = %+v, want the limit as the reason", state)
	}
	f.hold("c", "TCP", 90)
	f.expect(0, "tcp-80 tcp-90?")
	f.expect(time.Hour, "tcp-80 tcp-90 tcp-99?")
}

func TestDroppedFailureDoesNotAcceptAPort(t *testing.T) {
	f := newTrialFixture(t)
	f.hold("b", "TCP", 90)
	f.expect(0, "tcp-80 tcp-90?")
	f.report("EnsuringLoadBalancer", "SyncLoadBalancerFailed")
	f.expect(settleTime, "tcp-80")
	f.expect(firstRetry, "tcp-80 tcp-90?")
	f.hold("c", "UDP", 91)
	f.expect(confirmationTimeout, "tcp-80 udp-91?")
	f.expect(confirmationTimeout, "tcp-80 tcp-90?")
	f.report("EnsuringLoadBalancer", "EnsuredLoadBalancer")
	f.expect(settleTime, "tcp-80 tcp-90")
}

func TestTenantCannotKeepReplacingLoadBalancers(t *testing.T) {
	f := newTrialFixture(t)
	r := New(Options{Now: func() time.Time { return f.now }})
	expect := func(want string) {
		t.Helper()
		if got := r.checkCreation(f.demand).Reason; got != want {
			t.Fatalf("reason = %q, want %q", got, want)
		}
	}
	a := &v1alpha1.Address{Spec: v1alpha1.AddressSpec{Holders: []v1alpha1.Holder{{Namespace: "a"}}}}

	r.countDeletion(a, f.service) // An old Service does not count.
	f.service.CreationTimestamp.Time = f.now
	for range maxShortLived {
		expect("")
		r.countDeletion(a, f.service)
	}
	expect(clusterv1.ReasonQuotaExceeded)

	port := f.hold("b", "TCP", 90)
	expect("")
	delete(f.demand.wanted, port)
	f.now = f.now.Add(time.Hour)
	expect("")
}
