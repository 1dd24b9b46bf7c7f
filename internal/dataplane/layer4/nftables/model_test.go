package nftables

import (
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

func discardLog() *slog.Logger { return slog.New(slog.DiscardHandler) }

// newEmptyModel returns the model of a host without a table. It supports no direct forwarding.
func newEmptyModel() *tableModel {
	return newTableModel(discardLog(), newLayout(DefaultTable), nil, DefaultOrphanTimeout)
}

func webFrontend() lb.FrontendID {
	return lb.FrontendID{Tenant: "acme", LoadBalancer: "web", Address: netip.MustParseAddr("192.0.2.1"), Protocol: lb.TCP, Port: 80}
}

// webConfig returns a configuration in which webFrontend has one target.
func webConfig() *lb.Config {
	id := webFrontend()
	target := lb.Target{UID: "node", Address: netip.MustParseAddr("10.0.0.1"), Weight: 1, Ready: true}
	tenant := &lb.Snapshot{
		Frontends: []*lb.Frontend{{ID: id, Pool: "web"}},
		Pools:     map[lb.PoolID]*lb.Pool{"web": {ID: "web", Group: "nodes", Port: 8080}},
		Groups:    map[lb.GroupID]*lb.Group{"nodes": {ID: "nodes", Targets: []lb.Target{target}}},
	}
	return &lb.Config{
		Tenants:   map[lb.TenantID]*lb.Snapshot{id.Tenant: tenant},
		Listeners: []*lb.Listener{{Socket: id.Socket(), Frontends: []lb.FrontendID{id}}},
	}
}

// newWebModel returns a model that has planned webConfig, but not committed it.
func newWebModel() *tableModel {
	m := newEmptyModel()
	m.load(&kernelState{})
	changes := lb.Diff(nil, webConfig())
	m.plan(&changes)
	return m
}

func TestModelWritesNothingWhenSameConfigIsRebuilt(t *testing.T) {
	m := newWebModel()
	if c := m.buildChange(); !c.createTable || len(c.adds[m.layout.v4.frontends.ID].elements) != 1 {
		t.Fatal("the first transaction does not create the table with one frontend")
	}
	m.markCommitted()

	m.resetDesired()
	changes := lb.Diff(nil, webConfig())
	m.plan(&changes)
	if c := m.buildChange(); !c.empty() {
		t.Errorf("got %d deletions and %d additions, want none", c.numDeletes, c.numAdds)
	}
}

func TestModelOmitsFrontendThatKernelRejected(t *testing.T) {
	m := newWebModel()
	m.revertRejected(owner{socket: m.sockets[webFrontend().Socket()]}, "rejected")

	if added := m.buildChange().adds[m.layout.v4.frontends.ID].elements; len(added) > 0 {
		t.Errorf("the next transaction adds %d frontends, want none", len(added))
	}
	if got := m.problems(nil); len(got) != 1 || got[0].Reason != reasonPending {
		t.Errorf("got the problems %v, want one with reason %s", got, reasonPending)
	}
}

// The comment of a slot table omits the interval of the health check, so two keys can have the same comment.
func TestModelServesPoolThatReturnsToEarlierCheckInterval(t *testing.T) {
	m := newEmptyModel()
	m.load(&kernelState{})
	var previous *lb.Config
	apply := func(next *lb.Config) {
		changes := lb.Diff(previous, next)
		m.plan(&changes)
		m.markCommitted()
		previous = next
	}
	withInterval := func(interval time.Duration) *lb.Config {
		config := webConfig()
		config.Tenants["acme"].Pools["web"].Check = lb.Check{Kind: lb.CheckTCP, Port: 8080, Interval: interval}
		return config
	}

	apply(withInterval(time.Second))
	apply(withInterval(time.Minute))
	apply(&lb.Config{})
	apply(withInterval(time.Second))

	if got := len(m.pools[poolKey{"acme", "web"}].slotTable.have); got != slots {
		t.Errorf("got %d slots, want %d", got, slots)
	}
}
