//go:build e2e

package nftables

import (
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/netns"
)

func TestKernelTableTellsOwnChangesFromOthers(t *testing.T) {
	n := netns.New()
	t.Cleanup(n.Close)
	host := n.Namespace("host")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(n.Err())
	conns, err := openConnections(host.Path())
	must(err)
	t.Cleanup(conns.close)

	l := newLayout(DefaultTable)
	l.sourcePorts = sourcePortsAround(DefaultFirstNodePort, DefaultLastNodePort)
	k := newKernelTable(discardLog(), l, conns.tables)
	expect := func(when string, after time.Duration, want driftAction) {
		t.Helper()
		if got, err := k.check(time.Now().Add(after)); got != want || err != nil {
			t.Errorf("%s: got action %d and error %v, want action %d", when, got, err, want)
		}
	}

	must(k.startDriftChecks())
	create := newChange(l)
	create.createTable = true
	must(k.commit(create))
	expect("after its own commit", fullReadInterval, leaveTable)

	other := newChange(l)
	other.add(l.targetPorts, owner{}, targetPortKey(80), nil, "")
	must(other.commit(conns.reads))
	expect("just after another program's commit", 0, leaveTable)
	expect("when a full read is due", fullReadInterval, compareTable)

	must(l.table.Purge(conns.reads))
	expect("after the table was deleted", 0, restoreTable)
}
