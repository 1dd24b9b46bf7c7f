package builtin

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

const testTimeout = 30 * time.Second

func TestMain(m *testing.M) {
	before := runtime.NumGoroutine()
	code := m.Run()
	if code == 0 {
		deadline := time.Now().Add(testTimeout)
		for runtime.NumGoroutine() > before && time.Now().Before(deadline) {
			runtime.Gosched()
		}
		if n := runtime.NumGoroutine(); n > before {
			stacks := make([]byte, 1<<20)
			fmt.Fprintf(os.Stderr, "%d goroutines leaked:\n%s", n-before, stacks[:runtime.Stack(stacks, true)])
			code = 1
		}
	}
	os.Exit(code)
}

type plane struct {
	testing.TB
	*Dataplane
	config *lb.Config

	mu       sync.Mutex
	suspects []netip.Addr
}

func start(t testing.TB, o Options) *plane {
	t.Helper()
	p := &plane{TB: t, config: nil}
	o.Suspect = func(a netip.Addr) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.suspects = append(p.suspects, a)
	}
	p.Dataplane = New(o)
	t.Cleanup(func() {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		p.Close(ctx)
	})
	return p
}

// suspected returns how many connection failures the data plane reported for address a, or for all
// addresses if a is the zero value.
func (p *plane) suspected(a netip.Addr) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.suspects {
		if s == a || !a.IsValid() {
			n++
		}
	}
	return n
}

func (p *plane) apply(services ...service) dataplane.Outcome {
	p.Helper()
	return p.applyWith(nil, services...)
}

func (p *plane) applyWith(h lb.Health, services ...service) dataplane.Outcome {
	p.Helper()
	next := buildConfig(services...)
	next.Health = h
	out, err := p.Apply(context.Background(), next, lb.Diff(p.config, next))
	if err != nil {
		p.Fatal(err)
	}
	p.config = next
	return out
}

// service describes one load balancer port and its targets. Services with the same group share
// their targets.
type service struct {
	tenant  lb.TenantID
	name    string
	address netip.AddrPort
	port    uint16
	targets []lb.Target
	group   lb.GroupID
	pool    lb.Pool
	front   lb.Frontend
	// protocol defaults to TCP.
	protocol lb.Protocol
}

func buildConfig(services ...service) *lb.Config {
	p := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{}}
	for _, s := range services {
		if s.tenant == "" {
			s.tenant = "tenant"
		}
		snap := p.Tenants[s.tenant]
		if snap == nil {
			snap = &lb.Snapshot{Pools: map[lb.PoolID]*lb.Pool{}, Groups: map[lb.GroupID]*lb.Group{}}
			p.Tenants[s.tenant] = snap
		}
		if s.group == "" {
			s.group = lb.GroupID(s.name)
		}
		if s.protocol == "" {
			s.protocol = lb.TCP
		}
		f, pool := s.front, s.pool
		f.ID = lb.FrontendID{Tenant: s.tenant, LoadBalancer: s.name, Address: s.address.Addr(), Protocol: s.protocol, Port: s.address.Port()}
		f.Pool = lb.PoolID(s.name)
		pool.ID, pool.Group, pool.Port = f.Pool, s.group, s.port
		if pool.Hash == "" {
			pool.Hash = lb.HashFlow
		}
		snap.Frontends = append(snap.Frontends, &f)
		snap.Pools[pool.ID] = &pool
		snap.Groups[s.group] = &lb.Group{ID: s.group, Targets: s.targets}
		p.Listeners = append(p.Listeners, &lb.Listener{Socket: f.ID.Socket(), Frontends: []lb.FrontendID{f.ID}})
	}
	return p
}

func targetAt(uid string, address string) lb.Target {
	return lb.Target{UID: uid, Name: uid, Address: netip.MustParseAddr(address), Weight: 1, Ready: true, DrainTimeout: lb.DrainUnset}
}

// freePort returns a TCP port that is unused on all of the addresses.
func freePort(t testing.TB, addresses ...string) uint16 {
	t.Helper()
	for range 100 {
		ln, err := net.Listen("tcp", net.JoinHostPort(addresses[0], "0"))
		if err != nil {
			t.Fatal(err)
		}
		port := ln.Addr().(*net.TCPAddr).AddrPort().Port()
		ln.Close()
		free := true
		for _, a := range addresses {
			other, err := net.Listen("tcp", addrPort(a, port).String())
			if err != nil {
				free = false
				break
			}
			other.Close()
		}
		if free {
			return port
		}
	}
	t.Fatal("no free port")
	return 0
}

func addrPort(address string, port uint16) netip.AddrPort {
	return netip.AddrPortFrom(netip.MustParseAddr(address), port)
}

// backend is a TCP server that sends its name to each client and then echoes lines.
type backend struct {
	name  string
	ln    net.Listener
	mu    sync.Mutex
	conns map[net.Conn]struct{}
	wg    sync.WaitGroup
}

func listen(t testing.TB, name string, addr netip.AddrPort) *backend {
	t.Helper()
	return listenWith(t, name, addr, func(c net.Conn) {
		fmt.Fprintln(c, name)
		in := bufio.NewReader(c)
		for {
			line, err := in.ReadString('\n')
			if err != nil {
				return
			}
			io.WriteString(c, line)
		}
	})
}

func listenWith(t testing.TB, name string, addr netip.AddrPort, handle func(net.Conn)) *backend {
	t.Helper()
	ln, err := net.Listen("tcp", addr.String())
	if err != nil {
		t.Fatal(err)
	}
	b := &backend{name: name, ln: ln, conns: map[net.Conn]struct{}{}}
	b.wg.Go(func() {
		for {
			c, err := ln.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil { // One test deliberately uses up all file descriptors.
				runtime.Gosched()
				continue
			}
			b.mu.Lock()
			b.conns[c] = struct{}{}
			b.mu.Unlock()
			b.wg.Go(func() {
				defer func() {
					c.Close()
					b.mu.Lock()
					delete(b.conns, c)
					b.mu.Unlock()
				}()
				handle(c)
			})
		}
	})
	t.Cleanup(b.stop)
	return b
}

// stop simulates a crash by closing the listener and resetting open connections.
func (b *backend) stop() {
	b.ln.Close()
	b.mu.Lock()
	for c := range b.conns {
		c.(*net.TCPConn).SetLinger(0)
		c.Close()
	}
	b.mu.Unlock()
	b.wg.Wait()
}

// client is a connection and the name of the backend that it reached.
type client struct {
	*net.TCPConn
	in   *bufio.Reader
	name string
}

func connect(addr netip.AddrPort) (*client, error) {
	c, err := net.DialTimeout("tcp", addr.String(), testTimeout)
	if err != nil {
		return nil, err
	}
	out := &client{TCPConn: c.(*net.TCPConn), in: bufio.NewReader(c)}
	c.SetDeadline(time.Now().Add(testTimeout))
	name, err := out.in.ReadString('\n')
	if err != nil {
		c.Close()
		return nil, fmt.Errorf("reading backend name: %w", err)
	}
	out.name = strings.TrimSpace(name)
	return out, nil
}

func mustConnect(t testing.TB, addr netip.AddrPort) *client {
	t.Helper()
	c, err := connect(addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func (c *client) checkEcho() error {
	if _, err := io.WriteString(c, "hello\n"); err != nil {
		return err
	}
	line, err := c.in.ReadString('\n')
	if err == nil && line != "hello\n" {
		return fmt.Errorf("got %q", line)
	}
	return err
}

func drainingOf(o dataplane.Observation) (n int64) {
	for _, counts := range o.Draining {
		for _, open := range counts {
			n += open
		}
	}
	return n
}
