package hybrid

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

// tenant returns one frontend for each PROXY protocol version, on consecutive ports.
func tenant(id lb.TenantID, firstPort uint16, versions ...int) *lb.Snapshot {
	t := &lb.Snapshot{
		Limits: lb.Limits{Connections: 7},
		Pools:  map[lb.PoolID]*lb.Pool{},
		Groups: map[lb.GroupID]*lb.Group{"nodes": {ID: "nodes"}},
	}
	for i, version := range versions {
		port := firstPort + uint16(i)
		pool := &lb.Pool{ID: lb.PoolID(fmt.Sprint(port)), Group: "nodes"}
		t.Pools[pool.ID] = pool
		t.Frontends = append(t.Frontends, &lb.Frontend{
			ID:            lb.FrontendID{Tenant: id, Address: netip.MustParseAddr("192.0.2.1"), Protocol: lb.TCP, Port: port},
			Pool:          pool.ID,
			ProxyProtocol: version,
		})
	}
	return t
}

func (s *split) with(tenants ...*lb.Snapshot) *split {
	next := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{}}
	for _, t := range tenants {
		for _, f := range t.Frontends {
			next.Tenants[f.ID.Tenant] = t
			next.Listeners = append(next.Listeners, &lb.Listener{Socket: f.ID.Socket(), Frontends: []lb.FrontendID{f.ID}})
		}
	}
	changes := lb.Diff(s.whole, next)
	return s.update(next, &changes)
}

func expectPorts(t *testing.T, c *lb.Config, want ...uint16) {
	t.Helper()
	var listeners []uint16
	for _, l := range c.Listeners {
		listeners = append(listeners, l.Socket.Port)
	}
	all := lb.Diff(nil, c)
	if !slices.Equal(listeners, want) || len(all.Frontends) != len(want) || len(all.Pools) != len(want) {
		t.Errorf("got ports %v with %s, want %v", listeners, all.String(), want)
	}
}

func TestSplitSeparatesPortsAndReusesUnchangedTenants(t *testing.T) {
	shop := tenant("shop", 80, 0, 2, 0)
	first := emptySplit().with(shop, tenant("blog", 90, 0))
	expectPorts(t, first.kernel, 80, 82, 90)
	expectPorts(t, first.userSpace, 81)
	if got := first.userSpace.Tenants["shop"].Limits; got != shop.Limits {
		t.Errorf("user space has the limits %+v, want %+v", got, shop.Limits)
	}

	second := first.with(shop, tenant("blog", 90, 1))
	expectPorts(t, second.kernel, 80, 82)
	expectPorts(t, second.userSpace, 81, 90)
	if second.kernel.Tenants["shop"] != first.kernel.Tenants["shop"] || second.userSpace.Tenants["shop"] != first.userSpace.Tenants["shop"] {
		t.Error("the unchanged tenant was split again")
	}

	third := second.with(tenant("blog", 90, 0))
	expectPorts(t, third.userSpace)
	if third.kernel != third.whole {
		t.Error("the configuration was copied although it needs no user space")
	}
}

func TestSplitMovesPortsThatNeedSockets(t *testing.T) {
	shop := tenant("shop", 80, 0, 0)
	shop.Frontends[1].ID.Protocol = lb.UDP
	shop.Frontends[1].NeedsSockets = true

	parts := emptySplit().with(shop)
	expectPorts(t, parts.kernel, 80)
	expectPorts(t, parts.userSpace, 81)
}
