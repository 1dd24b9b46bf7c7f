package announce

import (
	"log/slog"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestDuplicateDetectorReportsOnlyUnservedAddressAsForeign(t *testing.T) {
	for _, unserved := range []bool{true, false} {
		changes := 0
		d := newDuplicateDetector(slog.New(slog.DiscardHandler), &hostLinks{}, func() { changes++ })
		r := &vipState{VIP: VIP{Address: address4, Mode: lb.AnnounceLayer2}, subnet: &subnet{}}
		if unserved {
			d.markUnserved(address4, nil)
		}
		d.restart(r)

		if d.recordClaim(r, foreignMAC, nil) || r.probe.allowsAnnouncement() {
			t.Errorf("unserved %t: the address of a foreign host may be announced", unserved)
		}
		var status Status
		d.describeForeign(&status)
		if got := status.Foreign.Has(address4); got != unserved {
			t.Errorf("unserved %t: got foreign %t", unserved, got)
		}

		d.markUnique(r)
		if !r.probe.allowsAnnouncement() || changes != 2 {
			t.Errorf("unserved %t: got probe %+v and %d changes, want a unique address and 2", unserved, r.probe, changes)
		}
	}
}
