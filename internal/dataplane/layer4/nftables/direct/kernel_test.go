//go:build e2e

package direct

import (
	"errors"
	"maps"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/portcount"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"github.com/vishvananda/netlink"
)

func TestSlotOfMatchesKernel(t *testing.T) {
	b := newTestbed(t)
	for address, first := range map[string]string{"198.51.100.1": "10.0.0.10", "2001:db8::5": "fd00::10"} {
		for _, hash := range []lb.Hash{lb.HashFlow, lb.HashClientIP} {
			nodes := []netip.Addr{netip.MustParseAddr(first)}
			for range 50 {
				nodes = append(nodes, nodes[len(nodes)-1].Next())
			}
			config := configFor(lb.TenantID(hash), netip.MustParseAddr(address), nodes...)
			config.Tenants[lb.TenantID(hash)].Pools["dns"].Hash = hash
			b.apply(config, epoch)

			for range 5 {
				key := b.send(netip.MustParseAddr(address), 1)
				p := b.model.frontends[key.socket].profile
				got := decodeMark([]byte(b.read(p.cache.flows)[string(key.bytes())]))
				if want := p.slots[slotOf(hash, key.client)]; got != want {
					t.Errorf("%s hash of %s: the kernel chose node %d, want %d", hash, key.client, got, want)
				}
			}
		}
	}
}

func TestReturnedFragmentsDoNotLoop(t *testing.T) {
	b := newTestbed(t)
	b.router.Sysctl("ipv4/ip_forward", "1")
	b.router.Sysctl("ipv4/conf/all/accept_local", "1")
	b.apply(configFor("shop", vip, nodeAddress(200)), epoch)
	b.send(vip, 4000)
	time.Sleep(200 * time.Millisecond)

	var link netlink.Link
	b.check(b.router.Do(func() (err error) {
		link, err = netlink.LinkByName("eth0")
		return err
	}))
	if got := link.Attrs().Statistics.RxPackets; got < 3 || got > 200 {
		t.Errorf("the node received %d packets for a datagram with 3 fragments", got)
	}
}

func TestRebuildKeepsFlowsOnlyForTheirTenant(t *testing.T) {
	b := newTestbed(t)
	b.apply(configFor("shop", vip, nodeAddress(3)), epoch)
	key := b.send(vip, 1)

	for want, tenant := range []lb.TenantID{"shop", "bank"} {
		b.model.dirty.table = true
		b.apply(configFor(tenant, vip, nodeAddress(4)), epoch)
		if got := len(b.read(b.model.frontends[key.socket].profile.cache.flows)); got != 1-want {
			t.Errorf("%s has %d flows, want %d", tenant, got, 1-want)
		}
	}
}

func TestLearnsOnlyFlowsToOwnTargets(t *testing.T) {
	b := newTestbed(t)
	b.apply(configFor("shop", vip, nodeAddress(3)), epoch)
	socket := lb.Socket{Address: vip, Protocol: lb.UDP, Port: 53}
	flows := []dataplane.Flow{
		{Frontend: socket, Client: netip.MustParseAddrPort("192.0.2.1:1"), Target: nodeAddress(3)},
		{Frontend: socket, Client: netip.MustParseAddrPort("192.0.2.1:2"), Target: nodeAddress(4)},
	}
	for _, step := range []struct {
		flows []dataplane.Flow
		want  int
	}{{flows, 1}, {nil, 0}} {
		b.check(b.LearnFlows("peer", step.flows))
		if got := len(b.read(onlyCache(b.Forwarder).learned)); got != step.want {
			t.Errorf("learned %d of the flows %v, want %d", got, step.flows, step.want)
		}
	}
}

func TestOutdatedTableCannotBypassSourceRanges(t *testing.T) {
	b := newTestbed(t)
	open, restricted := configFor("shop", vip, nodeAddress(3)), configFor("shop", vip, nodeAddress(3))
	restricted.Tenants["shop"].Frontends[0].Sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	b.apply(open, epoch)

	b.host.sockets.close()
	b.host.sockets = nil
	b.host.inNamespace = func(func() error) error { return errors.New("no sockets") }
	b.model.dirty.table = true
	problems := b.Apply(open, restricted, lb.Diff(open, restricted))

	b.mu.Lock()
	defer b.mu.Unlock()
	handle, err := b.layout.Handle(b.table.conn)
	b.check(err)
	if handle != 0 || len(problems) != 1 {
		t.Errorf("got table %d and problems %v, want no table and one problem", handle, problems)
	}
}

func TestNewHostAddressNeedsNoRebuild(t *testing.T) {
	b := newTestbed(t)
	b.apply(configFor("shop", vip, nodeAddress(3)), epoch)

	b.proxy.Address("eth0", "10.0.0.3/32")
	b.prober.refreshHost(b.host.sockets)
	if b.table.rebuilds != 1 {
		t.Error("the table was rebuilt")
	}
	socket := lb.Socket{Address: vip, Protocol: lb.UDP, Port: 53}
	if !b.LocalNode(socket).IsValid() || b.model.frontends[socket].profile.want[0]&markLocal == 0 {
		t.Error("the node is not local")
	}
	if s := b.layout.v4.nodes; !maps.Equal(b.read(s), b.wantedSets()[s]) {
		t.Error("the kernel's nodes differ from the model")
	}
}

func pick[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

// randomConfig returns two tenants that compete for a few sockets.
func randomConfig(r *rand.Rand) *lb.Config {
	config := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{}}
	for _, tenant := range []lb.TenantID{"bank", "shop"} {
		s := &lb.Snapshot{Pools: map[lb.PoolID]*lb.Pool{}, Groups: map[lb.GroupID]*lb.Group{}}
		for _, name := range []string{"a", "b"} {
			g := &lb.Group{ID: lb.GroupID(name)}
			for _, address := range []string{"10.0.0.1", "10.0.0.3", "10.0.0.4", "10.9.0.1"} {
				if r.IntN(3) > 0 {
					g.Targets = append(g.Targets, lb.Target{UID: address, Address: netip.MustParseAddr(address), Weight: 1, Draining: r.IntN(4) == 0})
				}
			}
			s.Groups[g.ID] = g
			s.Pools[lb.PoolID(name)] = &lb.Pool{ID: lb.PoolID(name), Group: pick[lb.GroupID](r, "a", "b"), Hash: pick(r, lb.HashFlow, lb.HashClientIP)}
		}
		config.Tenants[tenant] = s
	}

	for port := range uint16(4) {
		tenant := pick[lb.TenantID](r, "bank", "shop", "shop", "")
		if s := config.Tenants[tenant]; s != nil {
			s.Frontends = append(s.Frontends, &lb.Frontend{
				ID:         lb.FrontendID{Tenant: tenant, LoadBalancer: "web", Address: vip, Protocol: lb.TCP, Port: 80 + port},
				Pool:       pick[lb.PoolID](r, "a", "b"),
				Sources:    pick(r, nil, []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24"), netip.MustParsePrefix("2001:db8::/32")}),
				Forwarding: pick(r, lb.ForwardDirect, lb.ForwardDirect, lb.ForwardDirect, lb.ForwardProbeDirect, lb.ForwardNAT),
			})
		}
	}
	return config
}

// wantedSets returns the contents that the model implies for the shared sets.
func (b *testbed) wantedSets() map[*nft.Set]map[string]string {
	l, v4 := b.layout, b.layout.v4
	sets := map[*nft.Set]map[string]string{l.slots: {}, l.pending: {}, v4.frontends: {}, v4.counters[portcount.Accepted]: {}, v4.sources: {}, v4.nodes: {}, v4.caches: {}}
	for _, n := range b.model.nodes.byAddress {
		sets[v4.nodes][string(n.mark.bytes())] = string(n.address.AsSlice())
	}

	for socket, front := range b.model.frontends {
		p := front.profile
		sets[v4.frontends][string(nft.SocketKey(socket))] = string(p.mark.bytes())
		sets[v4.counters[portcount.Accepted]][string(nft.SocketKey(socket))] = ""
		sets[v4.caches][string(p.cache.mark.bytes())] = p.cache.name("packet") + "\x00"
		for _, e := range p.sourceElements() {
			sets[v4.sources][string(e.Key)] = ""
		}
		for slot, node := range p.slots {
			if front.closed == nil {
				sets[l.slots][string(slotKey(p.mark, slot))] = string(node.bytes())
			}
		}
		for slot, pending := range p.pending {
			sets[l.pending][string(slotKey(p.mark, slot))] = string(pending.node.bytes())
		}
	}
	return sets
}

func TestKernelFollowsRandomConfigurations(t *testing.T) {
	b := newTestbed(t)
	r := rand.New(rand.NewPCG(1, 2))
	now := epoch
	for step := range 80 {
		now = now.Add(pick(r, time.Second, settleDelay, 2*nodeRetention))
		hadTable, rebuilds := b.table.handle != 0, b.table.rebuilds
		config := randomConfig(r)
		b.apply(config, now)
		if r.IntN(2) == 0 {
			b.scanner.maintain(now)
			b.prober.updateProbes(nil, nil, now)
			for _, c := range b.model.caches {
				b.scanner.scan(c, now)
			}
		}
		if hadTable && b.table.rebuilds != rebuilds {
			t.Fatalf("step %d: the table was rebuilt", step)
		}

		for _, s := range config.Tenants {
			for _, want := range s.Frontends {
				front := b.model.frontends[want.ID.Socket()]
				if isServed := front != nil && front.closed == nil && front.Equal(want); isServed != (want.Forwarding == lb.ForwardDirect) {
					t.Fatalf("step %d: got %+v for %+v", step, front, want)
				}
			}
		}
		if b.table.handle == 0 {
			continue
		}
		for s, want := range b.wantedSets() {
			if got := b.read(s); !maps.Equal(got, want) {
				t.Fatalf("step %d: set %s differs from the model: got %d elements, want %d", step, s.Name, len(got), len(want))
			}
		}
	}
}
