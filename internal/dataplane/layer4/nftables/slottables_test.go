package nftables

import (
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestSlotTableSetKeepsMarkUntilConnectionsHaveClosed(t *testing.T) {
	tenant := webConfig().Tenants["acme"]
	user := &pool{p: tenant.Pools["web"]}
	all := newSlotTableSet()
	all.planGroup(lb.GroupChange{Tenant: "acme", ID: "nodes", New: tenant.Groups["nodes"]})
	s := all.ensure(slotTableKey{TableKey: user.p.Key("acme")})
	s.pool = user.p
	s.pools[user] = struct{}{}

	var becameAvailable *slotTable
	all.recompute(func(s *slotTable) { becameAvailable = s })
	all.markCommitted()
	if becameAvailable != s || len(s.have) != slots {
		t.Fatalf("got %d slots and a notification for %v, want %d slots and one for the table", len(s.have), becameAvailable, slots)
	}

	all.release(s, user)
	all.markCommitted()
	if all.byMark[s.mark] != s {
		t.Fatal("the mark was freed before a scan had looked for its connections")
	}

	s.emptyScans = requiredEmptyScans
	all.dirty[s] = struct{}{}
	all.markCommitted()
	if len(all.byMark)+len(all.byComment)+len(all.marks.used) > 0 {
		t.Error("the mark is still in use after the empty scans")
	}
}
