package nftables

import (
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSentinelWatcherDeletesFlowsOnlyAfterSentinelDisappears(t *testing.T) {
	s := sentinel{nodePort: netip.MustParseAddrPort("10.0.0.1:30053"), pod: netip.MustParseAddrPort("10.244.0.5:53")}
	inUse := map[sentinel][]flow{s: make([]flow, 2)}
	conntrack := &fakeConntrack{}
	w := newSentinelWatcher(discardLog(), conntrack)

	for _, step := range []struct {
		name        string
		renewErr    error
		wantDeleted int
	}{
		{name: "not created yet", renewErr: unix.ENOENT},
		{name: "present"},
		{name: "deleted by kube-proxy", renewErr: unix.ENOENT, wantDeleted: 2},
	} {
		conntrack.updateErr = step.renewErr
		if err := w.check(inUse); err != nil {
			t.Fatalf("%s: %v", step.name, err)
		}
		if conntrack.deleted != step.wantDeleted {
			t.Errorf("%s: deleted %d flows, want %d", step.name, conntrack.deleted, step.wantDeleted)
		}
	}
}
