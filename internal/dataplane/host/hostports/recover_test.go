//go:build e2e

package hostports

import (
	"log/slog"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

func TestUnclaimedAddressIsClosedAfterFlush(t *testing.T) {
	h := newTestHost(t)
	h.nft("flush ruleset")

	next := New(Options{Proxy: "p"})
	next.stop()
	t.Cleanup(next.Close)
	h.do(func() error {
		next.ReleaseInherited()
		return next.Sync()
	})
	if !strings.Contains(h.nft("list ruleset"), h.public.Address.String()) {
		t.Error("the address of the previous process is open")
	}
}

// blockTable replaces the table with one that only another socket may change.
func (h *testHost) blockTable() (unblock func()) {
	const flagOwner = 2
	table := h.table.kernel.table
	var attrs nl.Attrs
	attrs.String(unix.NFTA_TABLE_NAME, table.Name)
	attrs.U32(unix.NFTA_TABLE_FLAGS, flagOwner)
	var b nl.Batch
	table.Delete(&b)
	b.Add(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, table.Family, attrs)

	var owner nft.Conn
	h.t.Cleanup(owner.Close)
	h.do(func() error { return owner.Commit(&b) })
	return owner.Close
}

func TestFailedRepairIsReported(t *testing.T) {
	h := newTestHost(t)
	var log strings.Builder
	h.table.o.Logger = slog.New(slog.NewTextHandler(&log, nil))

	unblock := h.blockTable()
	h.repair()
	h.repair()
	if strings.Count(log.String(), "level=ERROR") != 1 {
		t.Errorf("want one error in the log:\n%s", &log)
	}
	if h.table.RepairError() == nil {
		t.Error("got no RepairError")
	}

	unblock()
	h.repair()
	h.nft("list chain TABLE close")
	h.do(h.table.RepairError)
}
