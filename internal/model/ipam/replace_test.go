package ipam

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
)

// afterRestart returns the index that a new manager builds.
func afterRestart(l *Allocations) *Allocations {
	next := withPools(l.pools["public"].Pool)
	for _, e := range l.All() {
		next.Set(e)
	}
	return next
}

func withForeign(n Request, host byte) Request {
	n.Foreign = endingIn(host)
	return n
}

func TestReplacementsAreBoundedAcrossRestarts(t *testing.T) {
	forEachGranularity(t, "192.0.2.1-192.0.2.99", func(t *testing.T, l *Allocations) {
		n := newRequest("a", "web", 80)
		expectHost(t, l, n, 1)
		for host := byte(1); host <= MaxReplacements; host++ {
			expectHost(t, l, withForeign(n, host), host+1)
			l = afterRestart(l)
		}
		expectHost(t, l, withForeign(n, MaxReplacements+1), MaxReplacements+1)
	})
}

func TestNextManagerCompletesReplacement(t *testing.T) {
	forEachGranularity(t, "192.0.2.1-192.0.2.9", func(t *testing.T, l *Allocations) {
		n := newRequest("a", "web", 80)
		old := expectHost(t, l, n, 1).Entry
		l.Set(decide(l, withForeign(n, 1)).Entry)

		if d := expectHost(t, afterRestart(l), n, 2); len(d.Surplus) != 1 || d.Surplus[0].Name != old.Name {
			t.Errorf("got surplus %+v, want %s", d.Surplus, old.Name)
		}
	})
}

func TestReplacedAddressIsAllocatedLast(t *testing.T) {
	forEachGranularity(t, "192.0.2.1-192.0.2.3", func(t *testing.T, l *Allocations) {
		n := newRequest("a", "web", 80)
		old := expectHost(t, l, n, 1).Entry
		expectHost(t, l, withForeign(n, 1), 2)
		l.Delete(old.Name)

		expectHost(t, l, newRequest("b", "web", 80), 3)
		if d := expectHost(t, l, withForeign(n, 2), 2); d.Reason != clusterv1.ReasonDuplicateAddress {
			t.Errorf("got reason %q without a replacement", d.Reason)
		}
		expectHost(t, l, newRequest("c", "web", 80), 1)
	})
}

func TestRequestedOrPublishedAddressIsNotReplaced(t *testing.T) {
	l := withPools(pool(t, "public", 1, "192.0.2.1-192.0.2.9"))
	requested := newRequest("a", "requested", 80)
	requested.Addresses = endingIn(1)
	published := newRequest("a", "published", 80)
	published.Published = endingIn(2)

	for host, n := range map[byte]Request{1: requested, 2: published} {
		expectHost(t, l, n, host)
		expectHost(t, l, withForeign(n, host), host)
	}
}

func TestTenantAtItsLimitsGetsReplacement(t *testing.T) {
	p := pool(t, "public", 1, "192.0.2.1-192.0.2.9")
	p.MaxPerTenant = 1
	l := withPools(p)
	n := newRequest("a", "web", 80)
	n.Owner.Quota.Addresses = 1

	old := expectHost(t, l, n, 1).Entry
	expectHost(t, l, withForeign(n, 1), 2)
	expectHost(t, l, withForeign(n, 2), 2)
	l.Delete(old.Name)
	expectHost(t, l, withForeign(n, 2), 3)
}

func TestSharersMoveToSameAddress(t *testing.T) {
	l := withPools(pool(t, "public", 1, "192.0.2.1-192.0.2.9"))
	http, https := newRequest("a", "http", 80), newRequest("a", "https", 443)
	http.Settings.SharingKey, https.Settings.SharingKey = "web", "web"

	expectHost(t, l, http, 1)
	expectHost(t, l, https, 1)
	expectHost(t, l, withForeign(http, 1), 2)
	expectHost(t, l, withForeign(https, 1), 2)
}
