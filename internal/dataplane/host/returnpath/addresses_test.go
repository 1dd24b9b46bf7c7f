package returnpath

import (
	"maps"
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestSharedAddressStaysUntilItsLastFrontendIsRemoved(t *testing.T) {
	shared, own := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	serving := func(addresses ...netip.Addr) *lb.Snapshot {
		s := &lb.Snapshot{}
		for _, a := range addresses {
			s.Frontends = append(s.Frontends, &lb.Frontend{ID: lb.FrontendID{Address: a}})
		}
		return s
	}
	type tenants = map[lb.TenantID]*lb.Snapshot
	unchanged := serving(shared, netip.MustParseAddr("2001:db8::1"))

	var old tenants
	got := addressCounts{}
	for i, step := range []struct {
		next tenants
		want addressCounts
	}{
		{tenants{"a": unchanged, "b": serving(shared)}, addressCounts{shared: 2}},
		{tenants{"a": unchanged, "b": serving(own)}, addressCounts{shared: 1, own: 1}},
		{tenants{"b": serving(own)}, addressCounts{own: 1}},
	} {
		got.update(families()[0], old, step.next)
		if !maps.Equal(got, step.want) {
			t.Errorf("step %d: got %v, want %v", i, got, step.want)
		}
		old = step.next
	}
}
