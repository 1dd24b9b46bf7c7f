package builtin

import (
	"errors"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/test/framework/poll"
)

// tcpService returns a TCP service with two running targets.
func pair(t *testing.T) (web service, m1, m2 *backend) {
	port := freePort(t, "127.0.1.1", "127.0.1.2", "127.0.0.1")
	m1, m2 = listen(t, "m1", at("127.0.1.1", port)), listen(t, "m2", at("127.0.1.2", port))
	return service{
		name: "web", at: at("127.0.0.1", port), port: port,
		members: []lb.Member{memberAt("m1", "127.0.1.1"), memberAt("m2", "127.0.1.2")},
	}, m1, m2
}

// connectTo opens connections until one reaches the named target.
func on(t *testing.T, where netip.AddrPort, name string) *client {
	t.Helper()
	for range 1000 {
		if c := mustConnect(t, where); c.name == name {
			return c
		}
	}
	t.Fatalf("no connection to %s", name)
	return nil
}

// expectOnlyTarget checks that all new connections reach the named target.
func onlyOn(t *testing.T, where netip.AddrPort, name string) {
	t.Helper()
	for range 30 {
		c := mustConnect(t, where)
		if c.name != name {
			t.Fatalf("got target %s, want only %s", c.name, name)
		}
		c.Close()
	}
}

func draining(web service, drainFor time.Duration) service {
	web.members = append([]lb.Member(nil), web.members...)
	web.members[0].Draining, web.members[0].DrainFor = true, drainFor
	return web
}

func removed(web service) service {
	web.members = web.members[1:]
	return web
}

// expectReset waits for the connection to be reset.
func (c *client) mustBeCut(t *testing.T) {
	t.Helper()
	if _, err := c.in.ReadByte(); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("got %v, want a reset", err)
	}
}

func (p *plane) draining(key lb.MemberKey) int64 { return p.Observe().Draining["tenant"][key] }

func TestDrainingMemberKeepsItsConnectionsUntilTheyEnd(t *testing.T) {
	web, _, _ := pair(t)
	key := web.members[0].Key()
	p := start(t, Options{})
	p.apply(web)
	c := on(t, web.at, "m1")
	if n := drainingOf(p.Observe()); n != 0 {
		t.Errorf("got %d draining connections before the drain, want 0", n)
	}
	p.apply(draining(web, 0))
	onlyOn(t, web.at, "m2")
	if p.draining(key) == 0 {
		t.Error("got 0 connections on the draining target, want at least 1")
	}
	if err := c.echoes(); err != nil {
		t.Fatal(err)
	}
	select { // Discard any pending signal.
	case <-p.Changed():
	default:
	}
	was := p.draining(key)
	c.Close()
	<-p.Changed()
	poll.True(t, patience, "the draining connection count drops by one", func() bool { return p.draining(key) == was-1 })
}

func TestLaterBoundCountsFromTheDrain(t *testing.T) {
	web, _, _ := pair(t)
	key := web.members[0].Key()
	p := start(t, Options{})
	p.apply(web)
	c := on(t, web.at, "m1")
	p.apply(draining(web, 0))
	p.apply(draining(web, time.Nanosecond))
	c.mustBeCut(t)
	poll.True(t, patience, "m1 is drained", func() bool { return p.draining(key) == 0 })
}

func TestPoolsNewDrainTimeoutReachesWhatDrainsAlready(t *testing.T) {
	web, _, _ := pair(t)
	web.pool.DrainTimeout = time.Hour
	p := start(t, Options{})
	p.apply(web)
	c := on(t, web.at, "m1")
	p.apply(draining(web, lb.DrainUnset))
	web.pool.DrainTimeout = time.Nanosecond
	p.apply(draining(web, lb.DrainUnset))
	c.mustBeCut(t)
}

func TestMemberIsCountedWhileItIsDialled(t *testing.T) {
	web, _, _ := pair(t)
	web.members = web.members[:1]
	key := web.members[0].Key()
	p := start(t, Options{})
	p.apply(web)
	p.Dataplane.mu.Lock()
	m := p.groups[groupKey{"tenant", "web"}].members[key]
	p.Dataplane.mu.Unlock()
	c := &conn{front: p.frontends[p.now.Listeners[0].Frontends[0]]}
	c.inMember.of = c
	if !m.admit(&c.inMember) {
		t.Fatal("active target did not admit the connection")
	}
	p.apply(draining(web, 0))
	if n := p.draining(key); n != 1 {
		t.Errorf("got %d open connections during the dial, want 1", n)
	}
	if m.admit(&tie{}) {
		t.Error("draining target admitted a connection")
	}
	m.dismiss(&c.inMember)
	if n := p.draining(key); n != 0 {
		t.Errorf("got %d open connections, want 0", n)
	}
}

func TestCountsAreOverAllPoolsOfATenantAndOfNoOther(t *testing.T) {
	web, _, _ := pair(t)
	shop, other := web, web
	shop.name, shop.group, web.group = "shop", "nodes", "nodes"
	shop.at = at("127.0.0.1", freePort(t, "127.0.0.1"))
	other.tenant, other.at = "other", at("127.0.0.1", freePort(t, "127.0.0.1"))
	p := start(t, Options{})
	all := func(change func(service) service) {
		p.apply(change(web), change(shop), other)
	}
	all(func(s service) service { return s })
	var clients []*client
	for _, s := range []service{web, shop, other} {
		clients = append(clients, on(t, s.at, "m1"))
	}
	all(func(s service) service { return draining(s, 0) })
	key := web.members[0].Key()
	if n := p.draining(key); n < 2 {
		t.Errorf("got %d open connections, want at least one from each of the two pools", n)
	}
	if n := len(p.Observe().Draining["other"]); n != 0 {
		t.Errorf("got %d draining targets in the other tenant, want 0", n)
	}
	onlyOn(t, web.at, "m2")
	onlyOn(t, shop.at, "m2")
	on(t, other.at, "m1")
	for _, c := range clients {
		if err := c.echoes(); err != nil {
			t.Error(err)
		}
	}
}

func TestRebornFrontendServesAtOnce(t *testing.T) {
	web, _, _ := pair(t)
	p := start(t, Options{})
	p.apply(web)
	c := mustConnect(t, web.at)
	p.apply()
	out := p.apply(web)
	if len(out.Refused) != 0 {
		t.Fatalf("got rejected frontends %v, want none", out.Refused)
	}
	if n := len(p.Observe().Closing); n != 0 {
		t.Errorf("got %d closing frontends after recreation, want 0", n)
	}
	mustConnect(t, web.at)
	if err := c.echoes(); err != nil {
		t.Error(err)
	}
	p.apply()
	if n := p.Observe().Closing[lb.FrontendID{Tenant: "tenant", LoadBalancer: "web", Address: web.at.Addr(), Protocol: lb.TCP, Port: web.at.Port()}]; n != 2 {
		t.Errorf("got %d closing connections, want 2 (old and new frontend)", n)
	}
}

func TestSocketGoesFromOneLoadBalancerToAnother(t *testing.T) {
	web, _, _ := pair(t)
	a, z := web, web
	a.name, z.name = "a", "z"
	a.members, z.members = web.members[:1], web.members[1:]
	p := start(t, Options{})
	p.apply(z)
	onlyOn(t, web.at, "m2")
	ln := p.listeners[p.now.Listeners[0].Socket].ln
	for range 20 {
		p.apply(a)
		onlyOn(t, web.at, "m1")
		p.apply(z)
		onlyOn(t, web.at, "m2")
	}
	if p.listeners[p.now.Listeners[0].Socket].ln != ln {
		t.Error("the socket was reopened, want it reused")
	}
}

func TestAnotherTargetPortDrainsTheFormer(t *testing.T) {
	web, _, _ := pair(t)
	web.members = web.members[:1]
	web.pool.DrainTimeout = 100 * time.Millisecond
	p := start(t, Options{})
	p.apply(web)
	c := mustConnect(t, web.at)
	next := web
	next.port = freePort(t, "127.0.1.1")
	listen(t, "m1 at its new port", at("127.0.1.1", next.port))
	p.apply(next)
	onlyOn(t, web.at, "m1 at its new port")
	if n := len(p.Observe().Closing); n != 0 {
		t.Errorf("got %d closing frontends after the port change, want 0", n)
	}
	c.mustBeCut(t)
}
