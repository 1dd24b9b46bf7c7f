//go:build e2e

package nftables_test

import (
	"errors"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

func draining(after time.Duration) func(*lb.Target) {
	return func(m *lb.Target) { m.Draining, m.DrainTimeout = true, after }
}

func key(n int) lb.TargetKey { m := newTarget(n, false); return m.Key() }

func webID() lb.FrontendID { return simple().Tenants["acme"].Frontends[0].ID }

// draining returns the reported connection count of draining target n.
func (w *testEnv) draining(n int) int64 { return w.dp.Observe().Draining["acme"][key(n)] }

func TestDrainCountsConnections(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11, 12)
	w.apply(simple(newTarget(11, false)))
	a, b := w.mustDial("", vip), w.mustDial("", vip)
	w.apply(simple(newTarget(11, false, draining(0)), newTarget(12, false)))
	if w.draining(11) == 0 {
		t.Error("draining target reports 0 connections before the first scan")
	}
	if got := w.distribution("", vip, 10); got["10.2.0.12"] != 10 {
		t.Errorf("new connections = %v, want all on 10.2.0.12", got)
	}
	w.eventually("two connections are counted", func() bool { return w.draining(11) == 2 })
	a.Close()
	w.eventually("one connection is counted", func() bool { return w.draining(11) == 1 })
	if err := b.echo(); err != nil {
		t.Error(err)
	}
	b.Close()
	w.eventually("no connections remain", func() bool { return w.draining(11) == 0 })
	select {
	case <-w.dp.Changed():
	default:
		t.Error("Changed() did not signal")
	}
}

func TestDrainDoesNotWaitForUnansweredSYN(t *testing.T) {
	w := newTestEnv(t)
	w.apply(simple(newTarget(200, false))) // No host has this address.
	if _, err := w.client.Dial(w.ctx, net.Dialer{Timeout: 200 * time.Millisecond}, "tcp", vip); err == nil {
		t.Fatal("connected to a target that does not exist")
	}
	w.apply(simple(newTarget(200, false, draining(0))))
	w.eventually("the target is drained", func() bool { return w.draining(200) == 0 })
}

func TestDrainTimeoutTerminatesConnections(t *testing.T) {
	for name, after := range map[string]func(p *lb.Config) *lb.Config{
		"draining": func(*lb.Config) *lb.Config {
			return simple(newTarget(11, false, draining(time.Second)), newTarget(12, false))
		},
		"removed": func(*lb.Config) *lb.Config {
			p := simple(newTarget(12, false))
			p.Tenants["acme"].Pools["web"].DrainTimeout = time.Second
			return p
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTestEnv(t)
			w.serve(8080, 11, 12)
			p := simple(newTarget(11, false))
			p.Tenants["acme"].Pools["web"].DrainTimeout = time.Second
			w.apply(p)
			s, idle := w.mustDial("", vip), w.mustDial("", vip)
			began, pace := time.Now(), time.NewTicker(10*time.Millisecond)
			defer pace.Stop()
			w.apply(after(p))
			for {
				err := s.echo()
				if errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
					break
				}
				if err != nil {
					t.Fatalf("got %v, want a reset", err)
				}
				if time.Since(began) > 10*time.Second {
					t.Fatal("connection is still open after the drain timeout")
				}
				<-pace.C
			}
			if took := time.Since(began); took < 900*time.Millisecond || took > 3*time.Second {
				t.Errorf("connection terminated after %v, want 1s", took)
			}
			idle.SetReadDeadline(time.Now().Add(3 * time.Second))
			if _, err := idle.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("idle connection: got %v, want a reset", err)
			}
			w.eventually("no connections remain", func() bool { return w.draining(11) == 0 })
		})
	}
}

// Terminating a connection must also reset a client that only reads. Such a client sends nothing to
// reply to, so the nftables rules must turn a packet from the target into a TCP reset.
func TestTerminationResetsReadOnlyClient(t *testing.T) {
	w := newTestEnv(t)
	l, err := w.targets.Listen("tcp", "10.2.0.11:8080")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	accepted := make(chan error, 1)
	go func() {
		c, err := l.Accept()
		if err != nil {
			accepted <- err
			return
		}
		defer c.Close()
		pace := time.NewTicker(20 * time.Millisecond)
		defer pace.Stop()
		for err == nil {
			_, err = io.WriteString(c, "news\n")
			<-pace.C
		}
		accepted <- err
	}()
	w.apply(simple(newTarget(11, false)))
	s := w.mustDial("", vip)
	w.apply(simple(newTarget(11, false, draining(500*time.Millisecond))))
	s.SetReadDeadline(time.Now().Add(5 * time.Second))
	if _, err := io.Copy(io.Discard, s); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("client: got %v, want a reset", err)
	}
	select {
	case err := <-accepted:
		if !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.EPIPE) {
			t.Errorf("target: got %v, want a reset", err)
		}
	case <-time.After(5 * time.Second):
		t.Error("target did not receive a reset")
	}
}

func TestRemovedFrontendKeepsConnections(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	w.apply(simple(newTarget(11, false)))
	s := w.mustDial("", vip)
	w.apply(newConfigBuilder().build())
	closing := func() int64 { return w.dp.Observe().Closing[webID()] }
	if closing() == 0 {
		t.Error("removed frontend reports 0 connections while one is open")
	}
	if err := s.echo(); err != nil {
		t.Error(err)
	}
	if _, err := w.dial(w.client, "", vip); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("dialing a removed frontend: got %v, want connection refused", err)
	}
	s.Close()
	w.eventually("no connections remain", func() bool { return closing() == 0 })
	w.eventually("the table is empty", func() bool { return !w.hasElements() })
}

// hasElements reports whether the table contains any set elements.
func (w *testEnv) hasElements() bool {
	out := w.run(w.host, "nft", "list", "table", "inet", "fairlead")
	out, _, _ = strings.Cut(out, "set forward_attempted") // Ignore this set and those after it, whose elements expire on their own.
	return strings.Contains(out, "elements = {")
}

func TestTargetPortChangeDrainsOldConnections(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	w.serve(9090, 11)
	p := func(port uint16) *lb.Config {
		p := simple(newTarget(11, false))
		p.Tenants["acme"].Pools["web"].Port = port
		p.Tenants["acme"].Pools["web"].DrainTimeout = time.Second
		return p
	}
	w.apply(p(8080))
	s := w.mustDial("", vip)
	w.apply(p(9090))
	if err := s.echo(); err != nil {
		t.Error(err)
	}
	if n := len(w.dp.Observe().Closing); n > 0 {
		t.Error("active frontend is reported as closing")
	}
	w.eventually("the connection to the old port is terminated", func() bool { return s.echo() != nil })
	w.mustDial("", vip)
}

// Each terminated connection needs its own netlink request, so terminating many is slow. Close must
// not wait for that to finish.
func TestCloseInterruptsLargeDrain(t *testing.T) {
	w := newTestEnv(t)
	w.dp.Close(w.ctx)
	if n := w.dp.TerminateAfterClose(1000); n > 0 {
		t.Errorf("got %d connections terminated after Close, want 0", n)
	}
}
