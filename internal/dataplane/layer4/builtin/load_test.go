package builtin

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/poll"
)

// tcpLoad sends requests in a loop, each on a new connection, and counts failures.
type tcpLoad struct {
	stop     chan struct{}
	wg       sync.WaitGroup
	requests atomic.Int64
	failed   atomic.Int64
	first    atomic.Pointer[error]
}

func startTCPLoad(n int, addr ...netip.AddrPort) *tcpLoad {
	u := &tcpLoad{stop: make(chan struct{})}
	for i := range n {
		u.wg.Go(func() {
			for {
				select {
				case <-u.stop:
					return
				default:
				}
				err := request(addr[i%len(addr)])
				u.requests.Add(1)
				if err != nil {
					u.failed.Add(1)
					u.first.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	return u
}

func request(addr netip.AddrPort) error {
	c, err := connect(addr)
	if err != nil {
		return err
	}
	defer c.Close()
	c.SetLinger(0)
	return c.checkEcho()
}

func (u *tcpLoad) finish(t testing.TB, atLeast int64) {
	t.Helper()
	u.finishAllowing(t, atLeast, 0)
}

// finishAllowing stops the load once it has sent atLeast requests. It fails the test if the number
// of failed requests exceeds allowed.
func (u *tcpLoad) finishAllowing(t testing.TB, atLeast, allowed int64) {
	t.Helper()
	poll.True(t, testTimeout, "enough requests", func() bool { return u.requests.Load() >= atLeast })
	close(u.stop)
	u.wg.Wait()
	if n := u.failed.Load(); n > allowed {
		t.Errorf("%d of %d requests failed, first: %v", n, u.requests.Load(), *u.first.Load())
	}
}

// Targets, weights, drain states and health change rapidly under load, and some targets are down.
// No request or connection may fail, and no listener may be reopened.
func TestTargetChurnUnderLoad(t *testing.T) {
	const changes, fronts = 3000, 3
	port := freePort(t, "127.0.2.1", "127.0.2.2", "127.0.2.3", "127.0.2.4")
	var targets []lb.Target
	for i := 1; i <= 6; i++ { // Targets 5 and 6 are down.
		m := targetAt(fmt.Sprintf("m%d", i), fmt.Sprintf("127.0.2.%d", i))
		targets = append(targets, m)
		if i <= 4 {
			listen(t, m.UID, addrPort(m.Address.String(), port))
		}
	}
	check := lb.Check{Kind: lb.CheckTCP, Port: port}
	p := start(t, Options{ConnectAttempts: 3})
	services := func(rng *rand.Rand) []service {
		now := []lb.Target{targets[0]} // The first target is always present.
		for _, m := range targets[1:] {
			switch rng.IntN(4) {
			case 0:
				continue
			case 1:
				m.Draining, m.DrainTimeout = true, 0
			case 2:
				m.Weight = 1 + rng.IntN(5)
			}
			now = append(now, m)
		}
		var out []service
		for i := range fronts {
			out = append(out, service{name: fmt.Sprintf("web-%d", i), group: "nodes", targets: now, port: port,
				address: addrPort(fmt.Sprintf("127.0.0.%d", i+1), port), pool: lb.Pool{Check: check, FailOpen: true}})
		}
		return out
	}
	rng := rand.New(rand.NewPCG(1, 2))
	first := services(rng)
	p.apply(first...)
	var lns []any
	for _, l := range p.config.Listeners {
		lns = append(lns, p.listeners[l.Socket].ln)
	}
	var held []*client
	for range 50 {
		held = append(held, mustConnect(t, first[0].address))
	}
	u := startTCPLoad(4, first[0].address, first[1].address, first[2].address)
	for range changes {
		health := lb.HealthStatuses{}
		for _, m := range targets[1:] {
			if rng.IntN(3) == 0 {
				health[m.Address] = lb.Unhealthy
			}
		}
		p.applyWith(lb.Health{check: health}, services(rng)...)
	}
	u.finish(t, 2000)
	for i, c := range held {
		if err := c.checkEcho(); err != nil {
			t.Errorf("long-lived connection %d: %v", i, err)
		}
	}
	for i, l := range p.config.Listeners {
		if p.listeners[l.Socket].ln != lns[i] {
			t.Errorf("listener %v was reopened", l.Socket)
		}
	}
	t.Logf("sent %d requests during %d changes", u.requests.Load(), changes)
}

func TestFrontendsOfOneGroupShareTable(t *testing.T) {
	web, _, _ := tcpService(t)
	web.group = "nodes"
	var all []service
	for i := range 300 {
		s := web
		s.name = fmt.Sprintf("web-%03d", i)
		s.address = addrPort(fmt.Sprintf("127.0.%d.%d", 3+i/200, 1+i%200), web.address.Port())
		all = append(all, s)
	}
	p := start(t, Options{})
	p.apply(all...)
	if n := len(p.tables); n != 1 {
		t.Errorf("got %d tables, want 1", n)
	}
	before := p.config
	next := &lb.Config{Listeners: before.Listeners, Tenants: map[lb.TenantID]*lb.Snapshot{}}
	snap := *before.Tenants["tenant"]
	snap.Groups = map[lb.GroupID]*lb.Group{"nodes": {ID: "nodes", Targets: draining(web, 0).targets}}
	next.Tenants["tenant"] = &snap
	changes := lb.Diff(before, next)
	if _, err := p.Apply(context.Background(), next, changes); err != nil {
		t.Fatal(err)
	}
	expectOnlyTarget(t, all[0].address, "m2")
	expectOnlyTarget(t, all[299].address, "m2")
}

func TestCloseWaitsForConnections(t *testing.T) {
	web, _, _ := tcpService(t)
	p := start(t, Options{})
	p.apply(web)
	c := mustConnect(t, web.address)
	ended := make(chan error, 1)
	go func() { ended <- p.Close(context.Background()) }()
	poll.True(t, testTimeout, "the listener is closed", func() bool {
		other, err := connect(web.address)
		if err == nil {
			other.Close()
		}
		return err != nil
	})
	if err := c.checkEcho(); err != nil {
		t.Error(err)
	}
	select {
	case err := <-ended:
		t.Fatalf("Close returned %v before the last connection ended", err)
	default:
	}
	c.Close()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if _, err := p.Apply(context.Background(), p.config, lb.Changes{}); err == nil {
		t.Error("Apply after Close succeeded")
	}
}

func TestCloseResetsConnectionsWhenCanceled(t *testing.T) {
	web, _, _ := tcpService(t)
	p := start(t, Options{})
	p.apply(web)
	c := mustConnect(t, web.address)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := p.Close(ctx); err != context.Canceled {
		t.Errorf("Close() = %v, want context.Canceled", err)
	}
	c.expectReset(t)
}

func TestRecoverFindsNothingRunning(t *testing.T) {
	web, _, _ := tcpService(t)
	drift, err := New(Options{}).Recover(context.Background(), buildConfig(web))
	if err != nil || drift.Missing != 1 || drift.Unexpected != 0 {
		t.Errorf("Recover() = %+v, %v, want one missing frontend", drift, err)
	}
}
