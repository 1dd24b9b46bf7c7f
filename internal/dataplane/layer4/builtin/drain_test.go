package builtin

import (
	"errors"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/poll"
)

func tcpService(t *testing.T) (web service, m1, m2 *backend) {
	port := freePort(t, "127.0.1.1", "127.0.1.2", "127.0.0.1")
	m1, m2 = listen(t, "m1", addrPort("127.0.1.1", port)), listen(t, "m2", addrPort("127.0.1.2", port))
	return service{
		name: "web", address: addrPort("127.0.0.1", port), port: port,
		targets: []lb.Target{targetAt("m1", "127.0.1.1"), targetAt("m2", "127.0.1.2")},
	}, m1, m2
}

// connectTo opens connections until one reaches the named target.
func connectTo(t *testing.T, addr netip.AddrPort, name string) *client {
	t.Helper()
	for range 1000 {
		if c := mustConnect(t, addr); c.name == name {
			return c
		}
	}
	t.Fatalf("no connection to %s", name)
	return nil
}

// expectOnlyTarget checks that all new connections reach the named target.
func expectOnlyTarget(t *testing.T, addr netip.AddrPort, name string) {
	t.Helper()
	for range 30 {
		c := mustConnect(t, addr)
		if c.name != name {
			t.Fatalf("got target %s, want only %s", c.name, name)
		}
		c.Close()
	}
}

func draining(web service, drainTimeout time.Duration) service {
	web.targets = append([]lb.Target(nil), web.targets...)
	web.targets[0].Draining, web.targets[0].DrainTimeout = true, drainTimeout
	return web
}

func removed(web service) service {
	web.targets = web.targets[1:]
	return web
}

// expectReset waits for the connection to be reset.
func (c *client) expectReset(t *testing.T) {
	t.Helper()
	if _, err := c.in.ReadByte(); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("got %v, want a reset", err)
	}
}

func (p *plane) draining(key lb.TargetKey) int64 { return p.Observe().Draining["tenant"][key] }

func TestDrainingTargetKeepsOpenConnections(t *testing.T) {
	web, _, _ := tcpService(t)
	key := web.targets[0].Key()
	p := start(t, Options{})
	p.apply(web)
	c := connectTo(t, web.address, "m1")
	if n := drainingOf(p.Observe()); n != 0 {
		t.Errorf("got %d draining connections before the drain, want 0", n)
	}
	p.apply(draining(web, 0))
	expectOnlyTarget(t, web.address, "m2")
	if p.draining(key) == 0 {
		t.Error("got 0 connections on the draining target, want at least 1")
	}
	if err := c.checkEcho(); err != nil {
		t.Fatal(err)
	}
	select { // Discard any pending signal.
	case <-p.Changed():
	default:
	}
	previous := p.draining(key)
	c.Close()
	<-p.Changed()
	poll.True(t, testTimeout, "the draining connection count drops by one", func() bool { return p.draining(key) == previous-1 })
}

func TestUpdatedDrainTimeoutCountsFromDrainStart(t *testing.T) {
	web, _, _ := tcpService(t)
	key := web.targets[0].Key()
	p := start(t, Options{})
	p.apply(web)
	c := connectTo(t, web.address, "m1")
	p.apply(draining(web, 0))
	p.apply(draining(web, time.Nanosecond))
	c.expectReset(t)
	poll.True(t, testTimeout, "m1 is drained", func() bool { return p.draining(key) == 0 })
}

func TestPoolDrainTimeoutUpdateAppliesToDrainingTargets(t *testing.T) {
	web, _, _ := tcpService(t)
	web.pool.DrainTimeout = time.Hour
	p := start(t, Options{})
	p.apply(web)
	c := connectTo(t, web.address, "m1")
	p.apply(draining(web, lb.DrainUnset))
	web.pool.DrainTimeout = time.Nanosecond
	p.apply(draining(web, lb.DrainUnset))
	c.expectReset(t)
}

func TestConnectionIsCountedWhileDialing(t *testing.T) {
	web, _, _ := tcpService(t)
	web.targets = web.targets[:1]
	key := web.targets[0].Key()
	p := start(t, Options{})
	p.apply(web)
	p.Dataplane.mu.Lock()
	m := p.groups[groupKey{"tenant", "web"}].targets[key]
	p.Dataplane.mu.Unlock()
	c := &conn{front: p.frontends[p.config.Listeners[0].Frontends[0]].byShare[0]}
	c.targetLink.session = c
	if !m.admit(&c.targetLink) {
		t.Fatal("active target did not admit the connection")
	}
	p.apply(draining(web, 0))
	if n := p.draining(key); n != 1 {
		t.Errorf("got %d open connections during the dial, want 1", n)
	}
	if m.admit(&link{}) {
		t.Error("draining target admitted a connection")
	}
	m.remove(&c.targetLink)
	if n := p.draining(key); n != 0 {
		t.Errorf("got %d open connections, want 0", n)
	}
}

func TestDrainCountsArePerTenant(t *testing.T) {
	web, _, _ := tcpService(t)
	shop, other := web, web
	shop.name, shop.group, web.group = "shop", "nodes", "nodes"
	shop.address = addrPort("127.0.0.1", freePort(t, "127.0.0.1"))
	other.tenant, other.address = "other", addrPort("127.0.0.1", freePort(t, "127.0.0.1"))
	p := start(t, Options{})
	all := func(change func(service) service) {
		p.apply(change(web), change(shop), other)
	}
	all(func(s service) service { return s })
	var clients []*client
	for _, s := range []service{web, shop, other} {
		clients = append(clients, connectTo(t, s.address, "m1"))
	}
	all(func(s service) service { return draining(s, 0) })
	key := web.targets[0].Key()
	if n := p.draining(key); n < 2 {
		t.Errorf("got %d open connections, want at least one from each of the two pools", n)
	}
	if n := len(p.Observe().Draining["other"]); n != 0 {
		t.Errorf("got %d draining targets in the other tenant, want 0", n)
	}
	expectOnlyTarget(t, web.address, "m2")
	expectOnlyTarget(t, shop.address, "m2")
	connectTo(t, other.address, "m1")
	for _, c := range clients {
		if err := c.checkEcho(); err != nil {
			t.Error(err)
		}
	}
}

func TestRecreatedFrontendServesImmediately(t *testing.T) {
	web, _, _ := tcpService(t)
	p := start(t, Options{})
	p.apply(web)
	c := mustConnect(t, web.address)
	p.apply()
	out := p.apply(web)
	if len(out.Rejected) != 0 {
		t.Fatalf("got rejected frontends %v, want none", out.Rejected)
	}
	if n := len(p.Observe().Closing); n != 0 {
		t.Errorf("got %d closing frontends after recreation, want 0", n)
	}
	mustConnect(t, web.address)
	if err := c.checkEcho(); err != nil {
		t.Error(err)
	}
	p.apply()
	if n := p.Observe().Closing[lb.FrontendID{Tenant: "tenant", LoadBalancer: "web", Address: web.address.Addr(), Protocol: lb.TCP, Port: web.address.Port()}]; n != 2 {
		t.Errorf("got %d closing connections, want 2 (old and new frontend)", n)
	}
}

func TestSocketIsReusedAcrossLoadBalancers(t *testing.T) {
	web, _, _ := tcpService(t)
	a, z := web, web
	a.name, z.name = "a", "z"
	a.targets, z.targets = web.targets[:1], web.targets[1:]
	p := start(t, Options{})
	p.apply(z)
	expectOnlyTarget(t, web.address, "m2")
	ln := p.listeners[p.config.Listeners[0].Socket].ln
	for range 20 {
		p.apply(a)
		expectOnlyTarget(t, web.address, "m1")
		p.apply(z)
		expectOnlyTarget(t, web.address, "m2")
	}
	if p.listeners[p.config.Listeners[0].Socket].ln != ln {
		t.Error("the socket was reopened, want it reused")
	}
}

func TestTargetPortChangeDrainsOldPort(t *testing.T) {
	web, _, _ := tcpService(t)
	web.targets = web.targets[:1]
	web.pool.DrainTimeout = 100 * time.Millisecond
	p := start(t, Options{})
	p.apply(web)
	c := mustConnect(t, web.address)
	next := web
	next.port = freePort(t, "127.0.1.1")
	listen(t, "m1 at its new port", addrPort("127.0.1.1", next.port))
	p.apply(next)
	expectOnlyTarget(t, web.address, "m1 at its new port")
	if n := len(p.Observe().Closing); n != 0 {
		t.Errorf("got %d closing frontends after the port change, want 0", n)
	}
	c.expectReset(t)
}
