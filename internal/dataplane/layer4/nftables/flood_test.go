//go:build e2e

package nftables_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/poll"
)

const (
	// sourcePorts is the number of unprivileged ports. That many clients use up those toward one target port.
	sourcePorts = 64_512
	floodSize   = 70_000
	// floodRate is in packets per second, and maxFlood bounds a flood that a test does not stop.
	floodRate = 20_000
	maxFlood  = 60 * floodRate
	// realClients is the number of connections that must open during a flood.
	realClients = 200
)

// newFloodEnv returns an environment whose host routes the replies to forged addresses to the client's
// namespace, which discards them.
func newFloodEnv(t *testing.T) (*testEnv, *prometheus.Registry) {
	t.Helper()
	w := newTestEnv(t)
	w.host.Route("0.0.0.0/0", "10.1.0.2")
	w.host.Route("::/0", "fd01::2")
	w.serve(8080, 11)

	registry := prometheus.NewRegistry()
	w.options.Registerer = registry
	w.restart()
	return w, registry
}

// floodConfig forwards an address to one target. The tenant's quota is far below the size of a flood.
func floodConfig(at string, edit ...func(*lb.Frontend)) *lb.Config {
	isIPv6 := netip.MustParseAddrPort(at).Addr().Is6()
	b := newConfigBuilder().
		group("acme", "nodes", newTarget(11, isIPv6)).
		pool("acme", "web", "nodes", 8080).
		frontend("acme", "web", lb.TCP, at, "web", edit...)
	b.tenant("acme").Limits.Connections = 1000
	return b.build()
}

// forgedSource returns the nth address and port that no host has.
func forgedSource(n int, like netip.Addr) netip.AddrPort {
	port := uint16(1024 + n%sourcePorts)
	if like.Is4() {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 99, byte(n >> 16), byte(n >> 8)}), port)
	}
	return netip.AddrPortFrom(netip.MustParseAddr(fmt.Sprintf("fd99::%x", n>>8)), port)
}

// flooder sends SYNs with forged source addresses from the client's namespace.
type flooder struct {
	w    *testEnv
	fd   int
	to   netip.AddrPort
	sent atomic.Int64
}

func (w *testEnv) newFlooder(to string) *flooder {
	w.t.Helper()
	f := &flooder{w: w, to: netip.MustParseAddrPort(to)}
	family := unix.AF_INET6
	if f.to.Addr().Is4() {
		family = unix.AF_INET
	}
	err := w.client.Do(func() (err error) {
		f.fd, err = unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
		return err
	})
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { unix.Close(f.fd) })
	return f
}

func (f *flooder) sendOne() error {
	from := forgedSource(int(f.sent.Add(1)), f.to.Addr())
	var to unix.Sockaddr = &unix.SockaddrInet6{Addr: f.to.Addr().As16()}
	if f.to.Addr().Is4() {
		to = &unix.SockaddrInet4{Addr: f.to.Addr().As4()}
	}
	return unix.Sendto(f.fd, nftables.BuildSYN(from, f.to), 0, to)
}

// burst sends n SYNs as fast as possible.
func (f *flooder) burst(n int) {
	f.w.t.Helper()
	for range n {
		if err := f.sendOne(); err != nil {
			f.w.t.Fatal(err)
		}
	}
}

// start sends SYNs at floodRate until the test ends.
func (f *flooder) start() {
	const batch = 100
	ctx, cancel := context.WithCancel(context.Background())
	limiter := rate.NewLimiter(floodRate, batch)
	var running sync.WaitGroup
	running.Go(func() {
		for f.sent.Load() < maxFlood && limiter.WaitN(ctx, batch) == nil {
			for range batch {
				if err := f.sendOne(); err != nil {
					f.w.t.Error(err)
					return
				}
			}
		}
	})
	f.w.t.Cleanup(func() {
		cancel()
		running.Wait()
	})
}

// connect opens a connection, waits for the target's greeting, and exchanges data.
func (w *testEnv) connect(to string) error {
	s, err := w.dial(w.client, "", to)
	if err != nil {
		return err
	}
	defer s.Close()
	return s.echo()
}

// connectDuring opens at least realClients connections, spread over floodSize forged SYNs.
func (w *testEnv) connectDuring(f *flooder) {
	w.t.Helper()
	pace := rate.NewLimiter(realClients*floodRate/floodSize, 1)
	before := f.sent.Load()
	opened := 0
	for opened < realClients || f.sent.Load() < before+floodSize {
		if err := pace.Wait(w.ctx); err != nil {
			w.t.Fatal(err)
		}
		if err := w.connect(f.to.String()); err != nil {
			w.t.Fatalf("connection %d failed after %d forged SYNs: %v", opened+1, f.sent.Load()-before, err)
		}
		opened++
	}
	w.t.Logf("%d of %d connections opened during %d forged SYNs", opened, opened, f.sent.Load()-before)
}

// countConnected opens n connections at once, and returns how many succeed.
func (w *testEnv) countConnected(to string, n int) int64 {
	var connected atomic.Int64
	var clients sync.WaitGroup
	for range n {
		clients.Go(func() {
			if w.connect(to) == nil {
				connected.Add(1)
			}
		})
	}
	clients.Wait()
	return connected.Load()
}

func (w *testEnv) waitForSYNProxy(registry *prometheus.Registry) {
	w.t.Helper()
	w.eventually("the metric shows the flood", func() bool {
		n, err := testutil.GatherAndCount(registry, "fairlead_nftables_syn_flooded_ports")
		return err == nil && n == 1
	})
}

func TestSYNFlood(t *testing.T) {
	t.Run("clients connect throughout", func(t *testing.T) {
		w, registry := newFloodEnv(t)
		w.apply(floodConfig(vip))
		before := w.mustDial("", vip)

		flood := w.newFlooder(vip)
		flood.start()
		w.connectDuring(flood)
		w.waitForSYNProxy(registry)
		if err := before.echo(); err != nil {
			t.Errorf("a connection from before the flood broke: %v", err)
		}

		// The start of a flood can fill the target's SYN queue. The target then sends cookies as well.
		w.targets.Sysctl("ipv4/tcp_syncookies", "2")
		during := w.mustDial("", vip)
		if err := during.echoLarge(); err != nil {
			t.Errorf("a connection through the SYN proxy: %v", err)
		}
		client, target := w.windowScales(w.client, "$1/$2"), w.windowScales(w.targets, "$2/$1")
		if !slices.Equal(client, target) {
			t.Errorf("the client uses the window scales %v, but the target %v", client, target)
		}

		if err := w.dp.Purge(); err != nil {
			t.Fatal(err)
		}
		if tables := w.run(w.host, "nft", "list", "tables"); tables != "" {
			t.Errorf("Purge left tables:\n%s", tables)
		}
	})

	// The kernel forwards without the process, but nothing detects a flood. That is also the control.
	t.Run("clients connect again after the source ports ran out", func(t *testing.T) {
		const vip6 = "[2001:db8::1]:80"
		assigned := func(f *lb.Frontend) { f.AssignAddress = true }
		w, registry := newFloodEnv(t)
		config := floodConfig(vip6, assigned)
		w.apply(config)
		w.mustDial("", vip6)
		w.dp.Close(w.ctx)

		flood := w.newFlooder(vip6)
		flood.burst(sourcePorts * 3 / 2) // The kernel tries only a few ports for each SYN, so it is slow to find the last ones.
		unprotected := w.countConnected(vip6, realClients)
		t.Logf("without the defense, %d of %d connections opened", unprotected, realClients)
		if unprotected > realClients/10 {
			t.Fatal("the flood did not use up the source ports")
		}

		w.restart()
		w.apply(config)
		w.waitForSYNProxy(registry)
		flood.start()
		w.eventually("source ports are free", func() bool { return w.countConnected(vip6, realClients) > realClients*3/4 })

		// Each half-open socket in the target blocks its source port until the target repeats its SYN-ACK
		// or gives up. Linux waits up to 32 s for that.
		poll.True(t, 40*time.Second, "all clients connect", func() bool { return w.countConnected(vip6, realClients) == realClients })
	})

	t.Run("source ranges stay closed", func(t *testing.T) {
		w, registry := newFloodEnv(t)
		w.apply(floodConfig(vip, func(f *lb.Frontend) {
			f.Sources = []netip.Prefix{netip.MustParsePrefix("10.1.0.2/32"), netip.MustParsePrefix("10.99.0.0/16")}
		}))
		w.newFlooder(vip).burst(floodSize / 10)
		w.waitForSYNProxy(registry)

		w.mustDial("10.1.0.2", vip)
		if _, err := w.dial(w.client, "10.1.0.3", vip); err == nil {
			t.Error("a client outside the source ranges reached the target")
		}
	})
}

// windowScales returns the distinct window scales of a namespace's connections. In format, $1 is the scale
// of the remote end, and $2 that of the local one.
func (w *testEnv) windowScales(ns *netns.Namespace, format string) []string {
	field := regexp.MustCompile(`wscale:(\d+),(\d+)`)
	var scales []string
	for _, text := range field.FindAllString(w.run(ns, "ss", "-tni", "state", "established"), -1) {
		scales = append(scales, field.ReplaceAllString(text, format))
	}
	slices.Sort(scales)
	return slices.Compact(scales)
}

// echoLarge sends more data than fits in an unscaled TCP window, and checks the reply.
func (s *session) echoLarge() error {
	data := bytes.Repeat([]byte("fairlead"), 1<<18)
	if err := s.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
		return err
	}
	go s.Write(data)
	reply := make([]byte, len(data))
	if _, err := io.ReadFull(s, reply); err != nil {
		return err
	}
	if !bytes.Equal(reply, data) {
		return errors.New("the reply differs")
	}
	return nil
}

func TestExhaustedSourcePortsAreReported(t *testing.T) {
	w, registry := newFloodEnv(t)
	w.narrowSourcePorts()
	w.serveUDP(5353, 11)
	w.apply(newConfigBuilder().
		group("acme", "nodes", newTarget(11, false)).
		pool("acme", "dns", "nodes", 5353).
		frontend("acme", "dns", lb.UDP, vip, "dns").build())

	// No client stands out, and every flow is answered, so the data plane can free no port.
	for n := range fewSourcePorts * 95 / 100 {
		c := w.dialUDPFrom(crowdAddress(n), vip)
		queryUDP(c)
		c.Close()
	}

	w.eventually("the data plane reports the fault", func() bool {
		faults, err := w.dp.PathFaults()
		return err == nil && faults[dataplane.PoolRef{Tenant: "acme", Pool: "dns"}] == dataplane.SourcePortsExhausted
	})
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	usage := 0.0
	for _, family := range families {
		if family.GetName() == "fairlead_nftables_source_port_usage_ratio" {
			usage = family.GetMetric()[0].GetGauge().GetValue()
		}
	}
	if usage < 0.9 || usage > 1 {
		t.Errorf("the metric reports a usage of %v", usage)
	}
}

// kube-proxy refuses connections to a node port without endpoints in this way.
func TestConnectionRefusedByICMPDoesNotDelayProxyDrain(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	w.apply(simple(newTarget(11, false)))
	w.mustDial("", vip)

	w.run(w.targets, "nft", "table inet refuse { chain input { type filter hook input priority 0; tcp flags syn reject; }; }")
	if err := w.connect(vip); !errors.Is(err, unix.ECONNREFUSED) {
		t.Fatalf("connecting returned %v, want a refusal", err)
	}
	if entries := w.run(w.host, "conntrack", "-L"); !strings.Contains(entries, "SYN_SENT") {
		t.Fatalf("the refused connection left no conntrack entry:\n%s", entries)
	}

	if open, err := w.dp.CountConnections(); err != nil || open != 1 {
		t.Errorf("CountConnections() = %d, %v, want only the established connection", open, err)
	}
}

func TestPurgeDuringFloodLeavesNoTable(t *testing.T) {
	w, _ := newFloodEnv(t)
	floodFound := make(chan struct{})
	w.dp.OnFlood(sync.OnceFunc(func() {
		close(floodFound)
		time.Sleep(300 * time.Millisecond) // A Purge that does not wait for the limiter ends meanwhile.
	}))
	w.apply(floodConfig(vip))
	w.newFlooder(vip).start()

	select {
	case <-floodFound:
	case <-w.ctx.Done():
		t.Fatal("the limiter did not find the flood")
	}
	if err := errors.Join(w.dp.Purge(), w.dp.Close(w.ctx)); err != nil {
		t.Fatal(err)
	}
	if tables := w.run(w.host, "nft", "list", "tables"); tables != "" {
		t.Errorf("Purge left tables:\n%s", tables)
	}
}
