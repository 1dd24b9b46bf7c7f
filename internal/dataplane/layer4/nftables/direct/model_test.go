package direct

import (
	"errors"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"github.com/vishvananda/netlink"
)

var (
	epoch = time.Unix(1e9, 0)
	vip   = netip.MustParseAddr("198.51.100.1")
)

// configFor returns a tenant with one directly forwarded UDP port.
func configFor(tenant lb.TenantID, address netip.Addr, nodes ...netip.Addr) *lb.Config {
	g := &lb.Group{ID: "nodes"}
	for _, a := range nodes {
		g.Targets = append(g.Targets, lb.Target{UID: a.String(), Address: a, Weight: 1})
	}
	id := lb.FrontendID{Tenant: tenant, LoadBalancer: "dns", Address: address, Protocol: lb.UDP, Port: 53}
	return &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{tenant: {
		Frontends: []*lb.Frontend{{ID: id, Pool: "dns", Forwarding: lb.ForwardDirect}},
		Pools:     map[lb.PoolID]*lb.Pool{"dns": {ID: "dns", Group: g.ID}},
		Groups:    map[lb.GroupID]*lb.Group{g.ID: g},
	}}}
}

func nodeAddress(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}) }

// newOffline returns a Forwarder that cannot reach the kernel.
func newOffline() *Forwarder {
	f := New(Options{Logger: slog.New(slog.DiscardHandler), InNamespace: func(func() error) error { return errors.New("offline") }})
	f.host.current = &host{devices: []device{{index: 2, subnets: []netip.Prefix{netip.MustParsePrefix("10.0.0.1/16")}}}}
	return f
}

func (m *model) planConfig(next *lb.Config, now time.Time) {
	changes := lb.Diff(m.config, next)
	m.config = next
	m.plan(&changes, now)
}

func onlyCache(f *Forwarder) *cache { return f.model.caches[cacheKey{"shop", f.layout.v4}] }

func TestLocateFindsNarrowestSubnet(t *testing.T) {
	wide, narrow, pair := netip.MustParsePrefix("10.0.0.1/16"), netip.MustParsePrefix("10.0.1.1/24"), netip.MustParsePrefix("10.1.0.0/31")
	h := &host{
		devices:   []device{{index: 2, subnets: []netip.Prefix{wide}}, {index: 3, subnets: []netip.Prefix{narrow, pair}}},
		addresses: map[netip.Addr]bool{wide.Addr(): true},
	}
	for address, want := range map[string]location{
		"10.0.0.1":     {isLocal: true},
		"10.0.0.255":   {device: 2, source: wide.Addr()},
		"10.0.1.2":     {device: 3, source: narrow.Addr()},
		"10.1.0.1":     {device: 3, source: pair.Addr()},
		"10.2.0.1":     {},
		"10.0.1.255":   {},
		"10.0.255.255": {},
	} {
		if got := h.locate(netip.MustParseAddr(address)); got != want {
			t.Errorf("%s: got %+v, want %+v", address, got, want)
		}
	}
}

func TestBridgeFacesPodsUnlessItHasUplink(t *testing.T) {
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Index: 5}}
	pod := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{MasterIndex: 5}}
	uplink := &netlink.Device{LinkAttrs: netlink.LinkAttrs{MasterIndex: 5}}
	if !facesPods(bridge, []netlink.Link{bridge, pod}) {
		t.Error("a bridge with only Pods faces clients")
	}
	if facesPods(bridge, []netlink.Link{bridge, pod, uplink}) {
		t.Error("a bridge with an uplink faces Pods")
	}
}

func TestIDPoolReusesNumbersLate(t *testing.T) {
	p := idPool{limit: 4}
	p.free(p.allocate())
	for _, want := range []int{2, 3, 1, 0} {
		if got := p.allocate(); got != want {
			t.Fatalf("got %d, want %d", got, want)
		}
	}
}

func TestProbeResultFollowsAnswers(t *testing.T) {
	var s probeState
	now := epoch
	for i, step := range []struct {
		duration           time.Duration
		answers, isPresent bool
		want               probeResult
	}{
		{9 * time.Second, false, true, probeUndecided},
		{3 * time.Second, false, true, probeFailed},
		{time.Second, true, true, probePassed},
		{8 * time.Second, false, false, probePassed},
		{8 * time.Second, false, false, probeAbsent},
		{8 * time.Second, false, true, probeUndecided},
	} {
		for end := now.Add(step.duration); now.Before(end); now = now.Add(undecidedProbeInterval) {
			s.update(step.answers, step.isPresent, now)
			s.startProbe(now)
		}
		if s.result != step.want {
			t.Fatalf("step %d: got result %d, want %d", i, s.result, step.want)
		}
	}
}

func TestDrainWaitsForHandshakesAndEmptyScans(t *testing.T) {
	d := drain{since: epoch}
	settled := epoch.Add(settleDelay)
	d.record(0, epoch)
	d.record(0, settled)
	if d.isEmpty() {
		t.Error("a scan counted while handshakes could complete")
	}
	d.record(0, settled)
	if !d.isEmpty() {
		t.Error("two empty scans did not complete the drain")
	}
}

func TestSlotIsPendingBeforeItMoves(t *testing.T) {
	l := newLayout("test")
	p := &profile{cache: &cache{}, pending: map[int]pendingSlot{}}
	for i, step := range []struct {
		at                  time.Duration
		want, slot, pending mark
	}{
		{0, 5, 5, 0},
		{0, 6, 5, 6},
		{time.Second, 5, 5, 0},
		{time.Second, 6, 5, 6},
		{time.Second + settleDelay, 6, 6, 0},
		{time.Minute, 0, 0, 0},
	} {
		p.want[0] = step.want
		l.writeSlot(newTransaction(), p, 0, epoch.Add(step.at))
		if p.slots[0] != step.slot || p.pending[0].node != step.pending {
			t.Fatalf("step %d: got node %d and pending node %d, want %+v", i, p.slots[0], p.pending[0].node, step)
		}
	}
}

func TestCheckFlowEndsFlowsThatLostTheirTarget(t *testing.T) {
	f := newOffline()
	f.model.planConfig(configFor("shop", vip, nodeAddress(2), nodeAddress(3)), epoch)
	f.model.planConfig(configFor("shop", vip, nodeAddress(2)), epoch)
	c, front := onlyCache(f), f.model.frontends[lb.Socket{Address: vip, Protocol: lb.UDP, Port: 53}]
	keeps := func(c *cache, node int) bool {
		_, keep := f.model.checkFlow(c, front, f.model.nodes.byAddress[nodeAddress(node)], epoch)
		return keep
	}

	if !keeps(c, 2) {
		t.Error("a flow to a serving node ends")
	}
	if keeps(c, 3) || keeps(c, 4) || keeps(&cache{}, 2) {
		t.Error("a flow to a removed or unknown node, or in another tenant's cache, continues")
	}
	f.model.config.Permissions = map[lb.TenantID]*lb.Permission{"shop": {Suspended: true}}
	if keeps(c, 2) {
		t.Error("a flow of a suspended tenant continues")
	}
}

func TestGroupForgetsTargetsThatChangeConstantly(t *testing.T) {
	f := newOffline()
	for i := range 10 * maxIdleDrains {
		f.model.planConfig(configFor("shop", vip, nodeAddress(2+i)), epoch)
	}

	c := onlyCache(f)
	for range requiredEmptyScans {
		f.scanner.recordDrains(c, nil, epoch.Add(settleDelay))
	}
	if got := len(c.groups["nodes"].drains); got != maxIdleDrains+1 {
		t.Errorf("the group has %d drains, want %d", got, maxIdleDrains+1)
	}
}

func TestModelSurvivesFailedRebuilds(t *testing.T) {
	f := newOffline()
	f.model.planConfig(configFor("shop", vip, nodeAddress(2)), epoch)

	probed := configFor("shop", vip, nodeAddress(2))
	probed.Tenants["shop"].Frontends[0].Forwarding = lb.ForwardProbeDirect
	for _, config := range []*lb.Config{probed, configFor("shop", vip, nodeAddress(2))} {
		f.model.planConfig(config, epoch)
		if f.sync(epoch) == nil {
			t.Fatal("the rebuild succeeded")
		}
	}
	if onlyCache(f) == nil {
		t.Error("the frontend has lost its cache")
	}
}

func TestRemovedCacheWithdrawsDisplacedFlows(t *testing.T) {
	f := newOffline()
	f.model.planConfig(configFor("shop", vip, nodeAddress(2)), epoch)
	f.peers.recordDisplaced(onlyCache(f), []dataplane.Flow{{Target: nodeAddress(2)}})
	if flows := f.DisplacedFlows(); len(flows) != 1 {
		t.Fatalf("got flows %v, want one", flows)
	}

	probed := configFor("shop", vip, nodeAddress(2))
	probed.Tenants["shop"].Frontends[0].Forwarding = lb.ForwardProbeDirect
	f.model.planConfig(probed, epoch)
	f.syncInBackground(epoch)
	if flows := f.DisplacedFlows(); len(flows) > 0 {
		t.Errorf("got flows %v", flows)
	}
}

func TestHealthChangeReplansOnlyProfilesOfTarget(t *testing.T) {
	check := lb.Check{Kind: lb.CheckTCP, Port: 10256}
	config := configFor("shop", vip, nodeAddress(2))
	config.Tenants["shop"].Pools["dns"].Check = check
	f := newOffline()
	f.model.planConfig(config, epoch)

	for want, node := range []int{3, 2} {
		f.model.dirty.take()
		next := *config
		next.Health = lb.HealthWithUnhealthy([]lb.Probe{{Check: check, Address: nodeAddress(node)}})
		f.model.planConfig(&next, epoch)
		if got := len(f.model.dirty.profiles); got != want {
			t.Errorf("node %d: %d profiles are replanned, want %d", node, got, want)
		}
	}
}

func TestSourceRangesEndFlowsOfMovedFrontend(t *testing.T) {
	f := newOffline()
	config := configFor("shop", vip, nodeAddress(2))
	f.model.planConfig(config, epoch)
	f.model.planConfig(&lb.Config{}, epoch)

	successor := *config.Tenants["shop"].Frontends[0]
	successor.Sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	f.RestrictDraining(map[lb.FrontendID]*lb.Frontend{successor.ID: &successor})

	c := onlyCache(f)
	from := func(client string) entry {
		return entry{c.flows, flowKey{successor.ID.Socket(), netip.MustParseAddrPort(client)}, f.model.nodes.byAddress[nodeAddress(2)].mark}
	}
	allowed, denied := from("192.0.2.1:1"), from("203.0.113.1:1")
	if ended := f.scanner.evaluate(c, []entry{allowed, denied}, epoch); len(ended) != 1 || ended[0] != denied {
		t.Errorf("ended the flows %v, want only %v", ended, denied)
	}
}
