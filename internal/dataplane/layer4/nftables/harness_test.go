//go:build e2e || long

package nftables_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/nftgolden"
	"fairlead.dev/fairlead/test/framework/poll"
)

// testEnv connects three network namespaces: a client, the data plane's host, and the targets.
//
//	client 10.1.0.2, fd01::2 ── host 10.1.0.1, 10.2.0.1 ── targets 10.2.0.11-15, fd02::11-15
type testEnv struct {
	t                     *testing.T
	client, host, targets *netns.Namespace
	dp                    *nftables.Dataplane
	config                *lb.Config
	options               nftables.Options
	ctx                   context.Context
	log                   *bytes.Buffer
}

func newTestEnv(t *testing.T) *testEnv {
	t.Helper()
	n := netns.New()
	t.Cleanup(n.Close)
	w := &testEnv{t: t, client: n.Namespace("client"), host: n.Namespace("host"), targets: n.Namespace("targets")}
	for _, ns := range []*netns.Namespace{w.client, w.host, w.targets} {
		ns.Sysctl("ipv6/conf/default/accept_dad", "0") // Make link-local addresses usable immediately.
	}
	w.host.Link("clients", w.client, "host")
	w.host.Link("targets", w.targets, "host")
	w.client.Address("host", "10.1.0.2/24", "10.1.0.3/24", "10.1.0.4/24", "fd01::2/64", "fd01::3/64")
	w.host.Address("clients", "10.1.0.1/24", "fd01::1/64")
	w.host.Address("targets", "10.2.0.1/24", "fd02::1/64")
	for i := range 5 {
		w.targets.Address("host", fmt.Sprintf("10.2.0.%d/24", 11+i), fmt.Sprintf("fd02::%d/64", 11+i))
	}
	w.client.Route("0.0.0.0/0", "10.1.0.1")
	w.client.Route("::/0", "fd01::1")
	w.targets.Route("0.0.0.0/0", "10.2.0.1")
	w.targets.Route("::/0", "fd02::1")
	w.host.Sysctl("ipv4/ip_forward", "1")
	w.host.Sysctl("ipv6/conf/all/forwarding", "1")
	if err := n.Err(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	w.ctx, w.log = ctx, &bytes.Buffer{}
	w.options.Logger = slog.New(slog.NewTextHandler(&lockedWriter{to: w.log}, &slog.HandlerOptions{Level: slog.LevelDebug}))
	t.Cleanup(func() {
		if t.Failed() {
			rules := nftgolden.Normalize(w.run(w.host, "nft", "list", "ruleset"))
			rules, _, _ = strings.Cut(rules, "chain no_target")
			t.Logf("log:\n%s\nrules:\n%s", w.log, rules)
		}
	})
	w.start()
	return w
}

type lockedWriter struct {
	mu sync.Mutex
	to io.Writer
}

func (l *lockedWriter) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.to.Write(b)
}

func (w *testEnv) start() {
	w.t.Helper()
	w.startIn(w.host)
}

func (w *testEnv) startIn(ns *netns.Namespace) {
	w.t.Helper()
	if w.options.Ports != nil {
		w.options.Ports.Close()
	}
	w.options.Ports = hostports.New(hostports.Options{Proxy: "test", Logger: w.options.Logger, InNamespace: ns.Do})
	w.t.Cleanup(w.options.Ports.Close)
	err := ns.Do(func() (err error) {
		w.dp, err = nftables.New(w.options)
		return err
	})
	if err != nil {
		w.t.Fatal(err)
	}
	dp := w.dp
	w.t.Cleanup(func() { dp.Close(context.Background()) })
}

// restart replaces the data plane as a process restart would. The next apply sends the whole
// configuration.
func (w *testEnv) restart() dataplane.Drift {
	w.t.Helper()
	w.dp.Close(w.ctx)
	w.start()
	d, err := w.dp.Recover(w.ctx, w.config)
	if err != nil {
		w.t.Fatal(err)
	}
	w.config = nil
	return d
}

func (w *testEnv) apply(p *lb.Config) dataplane.Outcome {
	w.t.Helper()
	o, err := w.dp.Apply(w.ctx, p, lb.Diff(w.config, p))
	if err != nil {
		w.t.Fatalf("apply: %v", err)
	}
	w.config = p
	return o
}

func (w *testEnv) run(ns *netns.Namespace, name string, args ...string) string {
	cmd := exec.Command(name, args...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := ns.Start(cmd); err != nil {
		w.t.Errorf("%s: %v", name, err)
		return ""
	}
	if err := cmd.Wait(); err != nil {
		w.t.Errorf("%s %s: %v: %s", name, strings.Join(args, " "), err, out.String())
	}
	return out.String()
}

func (w *testEnv) eventually(what string, is func() bool) {
	w.t.Helper()
	poll.True(w.t, 20*time.Second, what, is)
}

// serve starts TCP servers on the given targets. Each server sends its own and the client's
// address, then echoes its input.
func (w *testEnv) serve(port int, targets ...int) {
	w.t.Helper()
	for _, m := range targets {
		for _, format := range []string{"10.2.0.%d", "fd02::%d"} {
			a := fmt.Sprintf(format, m)
			l, err := w.targets.Listen("tcp", net.JoinHostPort(a, fmt.Sprint(port)))
			if err != nil {
				w.t.Fatal(err)
			}
			w.t.Cleanup(func() { l.Close() })
			go func() {
				for {
					c, err := l.Accept()
					if err != nil {
						return
					}
					go func() {
						defer c.Close()
						host, _, _ := net.SplitHostPort(c.RemoteAddr().String())
						fmt.Fprintf(c, "%s %s\n", a, host)
						io.Copy(c, c)
					}()
				}
			}()
		}
	}
}

// serveUDP starts UDP servers on the given targets. Each server replies with its own address.
func (w *testEnv) serveUDP(port int, targets ...int) {
	w.t.Helper()
	for _, m := range targets {
		for _, format := range []string{"10.2.0.%d", "fd02::%d"} {
			a := fmt.Sprintf(format, m)
			c, err := w.targets.ListenPacket("udp", net.JoinHostPort(a, fmt.Sprint(port)))
			if err != nil {
				w.t.Fatal(err)
			}
			w.t.Cleanup(func() { c.Close() })
			go func() {
				b := make([]byte, 2000)
				for {
					_, from, err := c.ReadFrom(b)
					if err != nil {
						return
					}
					c.WriteTo([]byte(a), from)
				}
			}()
		}
	}
}

type session struct {
	net.Conn
	target, seenSource string
}

func (w *testEnv) dial(ns *netns.Namespace, from, to string) (*session, error) {
	d := net.Dialer{Timeout: 2 * time.Second, KeepAlive: -1}
	if from != "" {
		if _, err := netip.ParseAddr(from); err == nil {
			from = net.JoinHostPort(from, "0")
		}
		a, err := net.ResolveTCPAddr("tcp", from)
		if err != nil {
			return nil, err
		}
		d.LocalAddr = a
	}
	c, err := ns.Dial(w.ctx, d, "tcp", to)
	if err != nil {
		return nil, err
	}
	s := &session{Conn: c}
	c.SetReadDeadline(time.Now().Add(2 * time.Second))
	line := make([]byte, 0, 80)
	for !bytes.HasSuffix(line, []byte("\n")) {
		b := make([]byte, 1)
		if _, err := c.Read(b); err != nil {
			c.Close()
			return nil, fmt.Errorf("reading the greeting: %w", err)
		}
		line = append(line, b...)
	}
	c.SetReadDeadline(time.Time{})
	fmt.Sscan(string(line), &s.target, &s.seenSource)
	w.t.Cleanup(func() { c.Close() })
	return s, nil
}

func (w *testEnv) mustDial(from, to string) *session {
	w.t.Helper()
	s, err := w.dial(w.client, from, to)
	if err != nil {
		w.t.Fatalf("dialing %s: %v", to, err)
	}
	return s
}

func (s *session) echo() error {
	s.SetDeadline(time.Now().Add(2 * time.Second))
	if _, err := s.Write([]byte("ping")); err != nil {
		return err
	}
	b := make([]byte, 4)
	if _, err := io.ReadFull(s, b); err != nil {
		return err
	}
	if string(b) != "ping" {
		return fmt.Errorf("got %q", b)
	}
	return nil
}

// distribution opens n connections and returns the count per target.
func (w *testEnv) distribution(from, to string, n int) map[string]int {
	w.t.Helper()
	out := map[string]int{}
	for range n {
		s := w.mustDial(from, to)
		out[s.target]++
		s.Close()
	}
	return out
}

// queryUDP sends a datagram and returns the address of the target that replies, or "" if there is
// no reply.
func queryUDP(c net.Conn) string {
	b := make([]byte, 100)
	for range 4 {
		if _, err := c.Write([]byte("?")); err != nil {
			continue
		}
		c.SetReadDeadline(time.Now().Add(300 * time.Millisecond))
		if n, err := c.Read(b); err == nil {
			return string(b[:n])
		}
	}
	return ""
}

func (w *testEnv) dialUDP(to string) net.Conn {
	w.t.Helper()
	c, err := w.client.Dial(w.ctx, net.Dialer{}, "udp", to)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { c.Close() })
	return c
}

// fewSourcePorts is the number of source ports after narrowSourcePorts.
const fewSourcePorts = 2000

// narrowSourcePorts restarts the data plane with few source ports. It also gives the client the networks
// 10.99.0.0/16 and fd99::/32.
func (w *testEnv) narrowSourcePorts() {
	w.t.Helper()
	w.client.LocalRoute("10.99.0.0/16")
	w.client.LocalRoute("fd99::/32")
	w.client.Sysctl("ipv6/ip_nonlocal_bind", "1")
	w.host.Route("10.99.0.0/16", "10.1.0.2")
	w.host.Route("fd99::/32", "fd01::2")

	w.dp.Close(w.ctx)
	w.options.FirstNodePort, w.options.LastNodePort = 1024+fewSourcePorts, 65535
	w.start()
}

// crowdAddress returns the address of the nth of many clients.
func crowdAddress(n int) string { return fmt.Sprintf("10.99.%d.%d", n/250, 1+n%250) }

func (w *testEnv) dialUDPFrom(from, to string) net.Conn {
	w.t.Helper()
	c, err := w.client.Dial(w.ctx, net.Dialer{LocalAddr: &net.UDPAddr{IP: net.ParseIP(from)}}, "udp", to)
	if err != nil {
		w.t.Fatal(err)
	}
	return c
}

// sendFlows starts UDP flows with one datagram each.
func (w *testEnv) sendFlows(to string, flows int, from func(n int) string) {
	w.t.Helper()
	for n := range flows {
		c := w.dialUDPFrom(from(n), to)
		w.t.Cleanup(func() { c.Close() })
		if _, err := c.Write([]byte("?")); err != nil {
			w.t.Fatal(err)
		}
	}
}

// entries returns the size of the host's conntrack table.
func (w *testEnv) entries() int {
	w.t.Helper()
	n, err := strconv.Atoi(strings.TrimSpace(w.run(w.host, "conntrack", "-C")))
	if err != nil {
		w.t.Fatal(err)
	}
	return n
}

func sortFrontends(f []*lb.Frontend) {
	slices.SortFunc(f, func(a, b *lb.Frontend) int { return a.ID.Compare(b.ID) })
}

func sortListeners(l []*lb.Listener) {
	slices.SortFunc(l, func(a, b *lb.Listener) int { return a.Socket.Compare(b.Socket) })
}

type configBuilder struct {
	p *lb.Config
}

func newConfigBuilder() *configBuilder {
	return &configBuilder{&lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{}}}
}

func (b *configBuilder) tenant(t lb.TenantID) *lb.Snapshot {
	s := b.p.Tenants[t]
	if s == nil {
		s = &lb.Snapshot{Pools: map[lb.PoolID]*lb.Pool{}, Groups: map[lb.GroupID]*lb.Group{}}
		b.p.Tenants[t] = s
	}
	return s
}

func newTarget(n int, six bool, edit ...func(*lb.Target)) lb.Target {
	m := lb.Target{UID: fmt.Sprintf("uid-%d", n), Name: fmt.Sprintf("m%d", n), Address: netip.AddrFrom4([4]byte{10, 2, 0, byte(n)}), Weight: 1, Ready: true, DrainTimeout: lb.DrainUnset}
	if six {
		m.Address = netip.MustParseAddr(fmt.Sprintf("fd02::%d", n))
	}
	for _, e := range edit {
		e(&m)
	}
	return m
}

func (b *configBuilder) group(t lb.TenantID, id lb.GroupID, targets ...lb.Target) *configBuilder {
	b.tenant(t).Groups[id] = &lb.Group{ID: id, Targets: targets}
	return b
}

func (b *configBuilder) pool(t lb.TenantID, id lb.PoolID, g lb.GroupID, port uint16, edit ...func(*lb.Pool)) *configBuilder {
	p := &lb.Pool{ID: id, Group: g, Port: port, Hash: lb.HashFlow, FailOpen: true, DrainTimeout: 5 * time.Minute}
	for _, e := range edit {
		e(p)
	}
	b.tenant(t).Pools[id] = p
	return b
}

func (b *configBuilder) frontend(t lb.TenantID, name string, proto lb.Protocol, at string, pool lb.PoolID, edit ...func(*lb.Frontend)) *configBuilder {
	a := netip.MustParseAddrPort(at)
	f := &lb.Frontend{ID: lb.FrontendID{Tenant: t, LoadBalancer: name, Address: a.Addr(), Protocol: proto, Port: a.Port()}, Pool: pool}
	for _, e := range edit {
		e(f)
	}
	b.tenant(t).Frontends = append(b.tenant(t).Frontends, f)
	return b
}

func (b *configBuilder) health(c lb.Check, v lb.HealthStatuses) *configBuilder {
	if b.p.Health == nil {
		b.p.Health = lb.Health{}
	}
	b.p.Health[c] = v
	return b
}

func (b *configBuilder) build() *lb.Config {
	for _, s := range b.p.Tenants {
		sortFrontends(s.Frontends)
		for _, f := range s.Frontends {
			b.p.Listeners = append(b.p.Listeners, &lb.Listener{Socket: f.ID.Socket(), Frontends: []lb.FrontendID{f.ID}})
		}
	}
	sortListeners(b.p.Listeners)
	return b.p
}

// load runs `nft -f` with the given rules on the host.
func (w *testEnv) load(rules string) {
	w.t.Helper()
	file := filepath.Join(w.t.TempDir(), "rules.nft")
	if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
		w.t.Fatal(err)
	}
	w.run(w.host, "nft", "-f", file)
}

// output is a buffer for command output that is safe for concurrent use.
type output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(b)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

// background starts a command and kills it when the test ends.
func (w *testEnv) background(ns *netns.Namespace, name string, args ...string) *output {
	w.t.Helper()
	out := &output{}
	cmd := exec.Command(name, args...)
	cmd.Stdout, cmd.Stderr = out, out
	if err := ns.Start(cmd); err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	return out
}

// namespacePath starts a process in ns and returns its /proc path to the namespace, which is valid
// until the test ends.
func namespacePath(t *testing.T, ns *netns.Namespace) string {
	t.Helper()
	cmd := exec.Command("sleep", "600")
	if err := ns.Start(cmd); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	return fmt.Sprintf("/proc/%d/ns/net", cmd.Process.Pid)
}
