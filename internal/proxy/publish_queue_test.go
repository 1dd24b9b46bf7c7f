package proxy

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
)

func TestPublishQueueHoldsOnlyAddressesWithHTTPChanges(t *testing.T) {
	added := func(address string, port uint16) lb.FrontendChange {
		id := lb.FrontendID{Address: netip.MustParseAddr(address), Port: port}
		return lb.FrontendChange{ID: id, New: &lb.Frontend{ID: id}}
	}
	http, sameAddress, otherAddress := added("192.0.2.1", 80), added("192.0.2.1", 22), added("192.0.2.2", 22)
	unconfirmed := newHTTPChanges()
	unconfirmed.await(1, time.Hour)
	q := newPublishQueue()
	expect := func(wantUpdates int, wantFrontends ...lb.FrontendChange) {
		t.Helper()
		if got := len(q.takeDue(unconfirmed)); got != wantUpdates {
			t.Errorf("got %d due updates, want %d", got, wantUpdates)
		}
		if got := q.takeUnannounced(); !slices.Equal(got, wantFrontends) {
			t.Errorf("got frontends %v, want %v", got, wantFrontends)
		}
	}

	changes := lb.Changes{
		Frontends:     []lb.FrontendChange{sameAddress, otherAddress},
		HTTPFrontends: []lb.FrontendChange{http},
	}
	q.hold(report.Update{}, changes, unconfirmed.awaited)
	expect(0, otherAddress)

	unconfirmed.confirm(1, &report.State{})
	expect(1, sameAddress, http)
}
