package nftables

import (
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/direct"
	"fairlead.dev/fairlead/internal/model/lb"
)

type fakeDirectCounts map[lb.TenantID]direct.TenantCounts

func (c fakeDirectCounts) Counts() (map[lb.TenantID]direct.TenantCounts, uint64) { return c, 0 }

func TestLimiterReportsUsageAndDirectRefusals(t *testing.T) {
	const capacity = 1000
	model := newEmptyModel()
	refused := fakeDirectCounts{}
	l := newLimiter(Options{}.withDefaults(), model.layout, &connections{}, sharedTable{mu: &sync.Mutex{}, model: model}, refused, nil)
	// After a recent count that blocked no tenant, the limiter does not need the kernel.
	l.open = map[lb.TenantID]int{"acme": 5}
	l.counted, l.took = time.Now(), time.Second
	l.blocked = map[blockKey]blocked{}

	// The count of package direct is cumulative, so further steps must not add it again.
	refused["acme"] = direct.TenantCounts{Limited: 3}
	for range 2 {
		if err := l.limitTenants(webConfig(), 10, capacity); err != nil {
			t.Fatal(err)
		}
	}
	if got := l.usage()["acme"]; got.Open != 5 || got.Rejected != 3 {
		t.Errorf("got %+v, want 5 open and 3 rejected connections", got)
	}
}
