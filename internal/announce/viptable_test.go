package announce

import (
	"log/slog"
	"net/netip"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/announce/membership"
	"fairlead.dev/fairlead/internal/model/lb"
	"github.com/prometheus/client_golang/prometheus"
)

func TestVIPTableKeepsRetiredVIPUntilItsConnectionsClose(t *testing.T) {
	table := newVIPTable(slog.New(slog.DiscardHandler), NewMetrics(prometheus.NewRegistry()), func() {})
	web := viaLayer2(address4)

	table.countFrontends([]lb.FrontendChange{{ID: web.ID, New: web}}, membership.Version{})
	if table.digest == 0 {
		t.Error("the digest lacks the new VIP")
	}

	table.countFrontends([]lb.FrontendChange{{ID: web.ID, Old: web}}, membership.Version{})
	if table.digest != 0 {
		t.Error("the digest still includes the retired VIP")
	}
	if got := table.closed(map[lb.FrontendID]int64{web.ID: 1}); len(got) != 0 {
		t.Errorf("got %d closed VIPs with an open connection, want 0", len(got))
	}
	if got := table.closed(nil); len(got) != 1 {
		t.Errorf("got %d closed VIPs without connections, want 1", len(got))
	}
}

func TestVIPTableFailsAddressOnlyIfAllFrontendsAreRejected(t *testing.T) {
	table := newVIPTable(slog.New(slog.DiscardHandler), NewMetrics(prometheus.NewRegistry()), func() {})
	http, https := viaLayer2(address4), viaLayer2(address4)
	https.ID.Port = 443
	table.countFrontends([]lb.FrontendChange{{ID: http.ID, New: http}, {ID: https.ID, New: https}}, membership.Version{})
	rejected := lb.Problem{Object: lb.ObjectRef{Address: address4}}

	if table.updateFailed([]lb.Problem{rejected}) {
		t.Errorf("got failed addresses %v with one working frontend, want none", table.failed)
	}
	if !table.updateFailed([]lb.Problem{rejected, rejected}) || !slices.Equal(table.failed, []netip.Addr{address4}) {
		t.Errorf("got failed addresses %v, want a change to %s", table.failed, address4)
	}
}
