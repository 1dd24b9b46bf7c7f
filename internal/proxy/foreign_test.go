package proxy

import (
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"k8s.io/apimachinery/pkg/util/sets"
)

func (w *httpFixture) setForeign(addresses ...netip.Addr) {
	w.announcer.mu.Lock()
	w.announcer.foreign = sets.New(addresses...)
	w.announcer.mu.Unlock()

	w.announcer.changed <- struct{}{}
	advance(time.Second)
}

func (w *httpFixture) expectHTTPFrontends(want int) {
	w.t.Helper()
	w.http.mu.Lock()
	defer w.http.mu.Unlock()
	if got := len(w.http.config.Tenants["shop"].HTTPFrontends); got != want {
		w.t.Errorf("got %d HTTP frontends, want %d", got, want)
	}
}

// expectAllocated checks all addresses that the announcer was told are new.
func (w *httpFixture) expectAllocated(want ...string) {
	w.t.Helper()
	w.announcer.mu.Lock()
	defer w.announcer.mu.Unlock()
	if got := slices.Sorted(slices.Values(w.announcer.allocated)); !slices.Equal(got, want) {
		w.t.Errorf("new addresses = %v, want %v", got, want)
	}
}

func TestDataplanesLackForeignAddressesUntilTheirHostsLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHTTPFixture(t).run()

		w.setForeign(netip.MustParseAddr(layer4Address), netip.MustParseAddr(httpAddress))
		w.expectListeners()
		w.expectHTTPFrontends(0)

		w.addHTTPLoadBalancer()
		advance(time.Second)
		w.expectListeners()
		w.expectHTTPFrontends(1)

		w.setForeign()
		w.expectListeners(layer4Address + ":80/TCP")
		w.expectHTTPFrontends(2)
	})
}

func TestAddressesOfCheckpointAreNotNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, dir := newHTTPFixture(t), t.TempDir()
		w.start(dir)
		w.sync().stop()
		w.expectAllocated(layer4Address, httpAddress)

		w.restart(dir)
		defer w.stop()
		w.sync().addHTTPLoadBalancer()
		advance(time.Second)
		w.expectAllocated(layer4Address, httpAddress, newAddress)
	})
}

func TestInitialAddressesAreNotNewWithoutStateDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHTTPFixture(t)
		w.start("")
		defer w.stop()

		w.sync().addHTTPLoadBalancer()
		advance(time.Second)
		w.expectAllocated(newAddress)
	})
}

// allocationLog records the calls to an allocationListener.
type allocationLog []string

func (l *allocationLog) Allocated(a netip.Addr) { *l = append(*l, "allocated "+a.String()) }
func (l *allocationLog) Freed(a netip.Addr)     { *l = append(*l, "freed "+a.String()) }

func TestAllocationTrackerReportsFirstAndLastPortOfNewAddress(t *testing.T) {
	var got allocationLog
	tracker := newAllocationTracker(&got)
	change := func(name string, object watch.Object) watch.Change {
		return watch.Change{Resource: watch.Addresses, Key: watch.Key{Name: name}, Object: object}
	}

	tracker.record(change("192.0.2.1", &v1alpha1.Address{}), false) // The previous process may have served it.
	tracker.record(change("192.0.2.2.tcp.80", &v1alpha1.Address{}), true)
	tracker.record(change("192.0.2.2.tcp.443", &v1alpha1.Address{}), true)
	tracker.record(change("192.0.2.2.tcp.80", nil), true)
	tracker.record(change("192.0.2.2.tcp.443", nil), true)

	if want := (allocationLog{"allocated 192.0.2.2", "freed 192.0.2.2"}); !slices.Equal(got, want) {
		t.Errorf("got calls %q, want %q", got, want)
	}
}
