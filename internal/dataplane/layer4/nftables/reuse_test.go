//go:build e2e

package nftables_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
	"golang.org/x/sys/unix"
)

// vanish closes a connection without sending a packet.
func (w *testEnv) vanish(s *session) {
	w.t.Helper()
	raw, err := s.Conn.(*net.TCPConn).SyscallConn()
	if err == nil {
		raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_REPAIR, 1) })
	}
	if err != nil {
		w.t.Fatal(err)
	}
	s.Close()
}

// resetFromTarget ends a connection with a reset from the target, and without a FIN from either end.
func (w *testEnv) resetFromTarget(s *session) {
	w.t.Helper()
	w.run(w.targets, "nft", "table inet crash { chain input { type filter hook input priority 0; "+
		"tcp flags & psh == psh reject with tcp reset; }; }")
	if s.echo() == nil {
		w.t.Fatal("the target did not reset the connection")
	}
	s.Close()
	w.run(w.targets, "nft", "delete table inet crash")
}

// redial connects from the source of a closed session, and returns the target. It allows for retransmitted SYNs.
func (w *testEnv) redial(ns *netns.Namespace, old *session) (target string) {
	w.t.Helper()
	c, err := ns.Dial(w.ctx, net.Dialer{LocalAddr: old.LocalAddr(), Timeout: 20 * time.Second}, "tcp", old.RemoteAddr().String())
	if err != nil {
		w.t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(20 * time.Second))
	fmt.Fscan(c, &target)
	return target
}

func checkedWeb(at string, h lb.HealthStatuses, targets ...lb.Target) *lb.Config {
	return newConfigBuilder().group("acme", "nodes", targets...).
		pool("acme", "web", "nodes", 8080, func(p *lb.Pool) { p.Check = httpCheck }).
		frontend("acme", "web", lb.TCP, at, "web").health(httpCheck, h).build()
}

func TestReusedSourcePortAvoidsFailedTarget(t *testing.T) {
	t.Parallel()
	for name, f := range families {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newTestEnv(t)
			w.host.Route("0.0.0.0/0", "10.1.0.2")
			w.host.Route("::/0", "fd01::2")
			w.serve(8080, 11, 12)
			at := net.JoinHostPort(f.vip, "80")
			failed, healthy := newTarget(11, f.ipv6), newTarget(12, f.ipv6)
			w.apply(checkedWeb(at, nil, failed))

			open, reset, vanished := w.mustDial("", at), w.mustDial("", at), w.mustDial("", at)
			local, err := w.dial(w.host, "", at)
			if err != nil {
				t.Fatal(err)
			}
			w.vanish(vanished)
			w.vanish(local)
			w.resetFromTarget(reset)

			w.apply(checkedWeb(at, lb.HealthStatuses{failed.Address: lb.Unhealthy}, failed, healthy))
			w.eventually("the entries are marked", func() bool {
				return strings.Count(w.run(w.host, "conntrack", "-L", "--mark", "0x40000/0x40000"), "mark=") == 4
			})
			for old, ns := range map[*session]*netns.Namespace{reset: w.client, vanished: w.client, local: w.host} {
				if got := w.redial(ns, old); got != healthy.Address.String() {
					t.Errorf("a new connection from %s went to %q, want %s", old.LocalAddr(), got, healthy.Address)
				}
			}
			if err := open.echo(); err != nil {
				t.Errorf("open connection to the unhealthy target: %v", err)
			}
		})
	}
}

func TestReusedSourcePortAvoidsDrainedTarget(t *testing.T) {
	t.Parallel()
	old, next := newTarget(11, false), newTarget(12, false)
	otherGroup := newConfigBuilder().group("acme", "others", next).pool("acme", "web", "others", 8080).
		frontend("acme", "web", lb.TCP, vip, "web").build()

	for name, config := range map[string]*lb.Config{
		"draining target": checkedWeb(vip, nil, newTarget(11, false, draining(time.Minute)), next),
		"another group":   otherGroup,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newTestEnv(t)
			w.host.Sysctl("netfilter/nf_conntrack_tcp_timeout_close", "600")
			w.serve(8080, 11, 12)
			w.apply(checkedWeb(vip, nil, old))
			reset := w.mustDial("", vip)
			w.resetFromTarget(reset)

			w.apply(config)
			w.eventually("the entry is marked", func() bool {
				return strings.Contains(w.run(w.host, "conntrack", "-L", "--mark", "0x40000/0x40000"), "mark=")
			})
			w.run(w.targets, "nft", "table inet stopped { chain input { type filter hook input priority 0; "+
				"ip daddr "+old.Address.String()+" ip protocol tcp reject with tcp reset; }; }")
			if got := w.redial(w.client, reset); got != next.Address.String() {
				t.Errorf("a new connection from %s went to %q, want %s", reset.LocalAddr(), got, next.Address)
			}
		})
	}
}

func TestReusedSourcePortConnectsAfterDrainTimeout(t *testing.T) {
	t.Parallel()
	for name, f := range families {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newTestEnv(t)
			w.serve(8080, 11, 12)
			at := net.JoinHostPort(f.vip, "80")
			old, next := newTarget(11, f.ipv6), newTarget(12, f.ipv6)
			w.apply(checkedWeb(at, nil, old))
			reset, vanished := w.mustDial("", at), w.mustDial("", at)
			w.vanish(vanished)

			w.apply(checkedWeb(at, nil, newTarget(11, f.ipv6, draining(100*time.Millisecond)), next))
			reset.SetReadDeadline(time.Now().Add(20 * time.Second))
			if _, err := io.Copy(io.Discard, reset); !errors.Is(err, unix.ECONNRESET) {
				t.Fatalf("got %v, want a reset", err)
			}
			reset.Close()
			w.eventually("the target is drained", func() bool { return w.dp.Observe().Draining["acme"][old.Key()] == 0 })

			for _, s := range []*session{reset, vanished} {
				if got := w.redial(w.client, s); got != next.Address.String() {
					t.Errorf("a new connection from %s went to %q, want %s", s.LocalAddr(), got, next.Address)
				}
			}
		})
	}
}

func TestDeadConnectionDoesNotBlockDrain(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	w.serve(8080, 11)
	target := newTarget(11, false)
	w.apply(checkedWeb(vip, nil, target))
	idle, dead := w.mustDial("", vip), w.mustDial("", vip)
	w.run(w.targets, "nft", "table inet loss { chain output { type filter hook output priority 0; ip protocol tcp drop; }; }")
	io.WriteString(dead, "never acknowledged")
	w.vanish(dead)

	target.Draining = true
	w.apply(checkedWeb(vip, nil, target))
	for _, want := range []int64{2, 1} {
		poll.True(t, time.Minute, fmt.Sprint(want, " connections count"), func() bool {
			onHost, err := w.dp.CountConnections()
			return err == nil && onHost == want && w.dp.Observe().Draining["acme"][target.Key()] == want
		})
	}
	w.run(w.targets, "nft", "delete table inet loss")
	if err := idle.echo(); err != nil {
		t.Errorf("idle connection: %v", err)
	}
}

func TestUDPFlowLeavesDeletedPodOfLocalNodePort(t *testing.T) {
	t.Parallel()
	for name, f := range families {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newTestEnv(t)
			w.serveUDP(8080, 11, 12)
			setPod := func(n int) {
				w.load(fmt.Sprintf(`table inet nodeports; flush table inet nodeports
					table inet nodeports { chain prerouting { type nat hook prerouting priority dstnat
						udp dport 30080 dnat ip to 10.2.0.%d:8080
						udp dport 30080 dnat ip6 to [fd02::%[1]d]:8080
					}; }`, n))
			}
			setPod(11)
			at := net.JoinHostPort(f.vip, "53")
			node := newTarget(1, f.ipv6, func(m *lb.Target) { m.Address = netip.MustParseAddr(f.host) })
			w.apply(newConfigBuilder().group("acme", "nodes", node).pool("acme", "dns", "nodes", 30080).
				frontend("acme", "dns", lb.UDP, at, "dns").build())
			c := w.dialUDP(at)
			queryUDP(c)

			setPod(12)
			w.eventually("the sentinel was renewed", func() bool {
				return strings.Contains(w.run(w.host, "conntrack", "-L", "-p", "udp", "--dport", "30080"), "ASSURED")
			})
			if got := queryUDP(c); got != f.pod {
				t.Fatalf("the flow moved to %q while its Pod exists", got)
			}

			w.run(w.host, "conntrack", "-D", "-p", "udp", "--dport", "30080", "--reply-src", f.pod) // As kube-proxy does.
			w.eventually("the new Pod replies", func() bool { return queryUDP(c) == newTarget(12, f.ipv6).Address.String() })
		})
	}
}
