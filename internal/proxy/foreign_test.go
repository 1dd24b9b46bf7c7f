package proxy

import (
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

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
