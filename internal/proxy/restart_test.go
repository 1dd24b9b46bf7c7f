package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/builtin"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/hotrestart"
	"fairlead.dev/fairlead/internal/proxy/hotrestart/wire"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/translate"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
	"github.com/prometheus/client_golang/prometheus"
)

// hostFixture runs successive proxy processes with real sockets, files and locks. They serve one
// LoadBalancer with a TCP port, a UDP port and one target.
type hostFixture struct {
	t           *testing.T
	hub         *fakeHub
	dir         string
	objects     []watch.Object
	tcp         netip.AddrPort
	udp         netip.AddrPort
	instanceIDs []string
}

type process struct {
	*Proxy
	stop  context.CancelFunc
	ended chan error
}

func newHostFixture(t *testing.T) *hostFixture {
	t.Helper()
	s := &hostFixture{t: t, hub: newFakeHub(&journal{}), dir: t.TempDir()}
	target := netip.MustParseAddr("127.85.0.1")
	tcpTarget, udpTarget := serveHTTP(t, target), serveEcho(t, target)
	port := freePort(t, "127.84.0.7")
	s.tcp, s.udp = netip.AddrPortFrom(netip.MustParseAddr("127.84.0.7"), port), netip.AddrPortFrom(netip.MustParseAddr("127.84.0.7"), port)
	l, a := proxytest.LoadBalancer("red", "web", "192.0.2.7")
	l.Spec.Ports = []clusterv1.Port{
		{Name: "tcp", Protocol: clusterv1.ProtocolTCP, Port: int32(port), TargetPort: int32(tcpTarget)},
		{Name: "udp", Protocol: clusterv1.ProtocolUDP, Port: int32(port), TargetPort: int32(udpTarget)},
	}
	a.Spec.Holders[0].Ports = []string{fmt.Sprintf("TCP/%d", port), fmt.Sprintf("UDP/%d", port)}
	s.objects = []watch.Object{proxytest.Class(), l, a, proxytest.TargetGroup("red", v1alpha1.Target{Name: "node-1", UID: "uid-1", Addresses: []string{target.String()}})}
	return s
}

// serveHTTP starts a backend for the traffic generator and returns its port.
func serveHTTP(t *testing.T, at netip.Addr) uint16 {
	t.Helper()
	ln, err := net.Listen("tcp", netip.AddrPortFrom(at, 0).String())
	if err != nil {
		t.Fatal(err)
	}
	identity := traffic.Identity{Cluster: "red", Namespace: "default", Pod: "web-1", Node: "node-1"}
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		json.NewEncoder(w).Encode(traffic.Response{Identity: identity, Client: r.RemoteAddr})
	})
	mux.HandleFunc("/hold", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "Upgrade")
		w.Header().Set("Upgrade", "echo")
		w.WriteHeader(http.StatusSwitchingProtocols)
		c, rw, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer c.Close()
		if json.NewEncoder(rw).Encode(traffic.Response{Identity: identity}) == nil && rw.Flush() == nil {
			io.Copy(c, rw)
		}
	})
	server := &http.Server{Handler: mux}
	go server.Serve(ln)
	t.Cleanup(func() { server.Close() })
	return ln.Addr().(*net.TCPAddr).AddrPort().Port()
}

// serveEcho replies to each datagram with the sender's address.
func serveEcho(t *testing.T, at netip.Addr) uint16 {
	t.Helper()
	c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(at, 0)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	go func() {
		b := make([]byte, 1500)
		for {
			_, from, err := c.ReadFromUDPAddrPort(b)
			if errors.Is(err, net.ErrClosed) {
				return
			}
			c.WriteToUDPAddrPort([]byte(from.String()), from)
		}
	}()
	return c.LocalAddr().(*net.UDPAddr).AddrPort().Port()
}

func freePort(t *testing.T, address string) uint16 {
	t.Helper()
	for range 100 {
		ln, err := net.Listen("tcp", address+":0")
		if err != nil {
			t.Fatal(err)
		}
		at := ln.Addr().(*net.TCPAddr).AddrPort()
		c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(at))
		ln.Close()
		if err == nil {
			c.Close()
			return at.Port()
		}
	}
	t.Fatal("no free port")
	return 0
}

// start starts a proxy process and sends it the hub's objects. change, if not nil, edits its
// options.
func (s *hostFixture) start(change func(*Options)) *process {
	s.t.Helper()
	p := s.startUnsynced(change)
	s.list(p, 100*len(s.instanceIDs))
	return p
}

// startUnsynced starts a proxy process that has not yet received any objects from the hub.
func (s *hostFixture) startUnsynced(change func(*Options)) *process {
	s.t.Helper()
	dp := builtin.New(builtin.Options{BindAs: []builtin.Translation{{From: netip.MustParsePrefix("192.0.2.0/24"), To: netip.MustParsePrefix("127.84.0.0/24")}}})
	o := Options{
		Name: "edge-1", Pool: "edge", Version: "test", Hub: s.hub, Source: fakeSource{},
		NewBuilder: func() Builder {
			return translate.New(translate.Options{ProxyPool: "edge", AllowTargets: translate.AllTargets(), Check: dp.Check})
		},
		Dataplane: dp, Checker: &fakeChecker{changed: make(chan struct{}, 1)}, StateDir: s.dir, ShutdownTimeout: time.Second,
		Logger: slog.New(slog.NewTextHandler(testLogWriter{s.t}, nil)), Metrics: NewMetrics(prometheus.NewRegistry()),
	}
	if change != nil {
		change(&o)
	}
	p := &process{Proxy: New(o), ended: make(chan error, 1)}
	s.hub.watch(p.self)
	ctx, cancel := context.WithCancel(context.Background())
	p.stop = cancel
	go func() {
		p.ended <- p.Run(ctx)
		close(p.ended)
	}()
	s.t.Cleanup(func() {
		cancel()
		<-p.ended
	})
	s.instanceIDs = append(s.instanceIDs, p.instanceID)
	return p
}

// watch subscribes a process to its Proxy and ProxyReports, and delivers the current Proxy.
func (h *fakeHub) watch(self *watch.Self) {
	h.mu.Lock()
	defer h.mu.Unlock()
	px := h.proxies["edge-1"]
	if h.self == nil {
		h.self = self
	} else {
		h.others = append(h.others, self)
	}
	if px != nil {
		self.Set(px.DeepCopy(), px.ResourceVersion)
	} else {
		self.Set(nil, "1")
	}
}

func (s *hostFixture) list(p *process, version int) {
	by := map[watch.Resource][]watch.Object{}
	for _, o := range s.objects {
		by[watch.ResourceOf(o)] = append(by[watch.ResourceOf(o)], o.DeepCopyObject().(watch.Object))
	}
	for r := range watch.NumResources {
		version++
		p.inbox.Replace(r, by[r], fmt.Sprint(version))
	}
}

type testLogWriter struct{ t *testing.T }

func (l testLogWriter) Write(b []byte) (int, error) {
	l.t.Logf("%s", b)
	return len(b), nil
}

func (s *hostFixture) waitFor(what string, ok func() bool) {
	s.t.Helper()
	poll.True(s.t, 20*time.Second, what, ok)
}

func (s *hostFixture) waitActive(p *process) {
	s.t.Helper()
	s.waitFor("the process to report", func() bool {
		s.hub.mu.Lock()
		defer s.hub.mu.Unlock()
		px := s.hub.proxies["edge-1"]
		return px != nil && px.Status.InstanceID == p.instanceID && px.Status.Phase == v1alpha1.ProxyServing
	})
}

func (s *hostFixture) get() error {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_, err := traffic.Request(ctx, s.tcp, "/")
	return err
}

// udpClient sends requests continuously. seen counts the source addresses that the target observed.
type udpClient struct {
	sent, lost atomic.Int64
	seen       atomic.Int64
	stop, done chan struct{}
}

func (s *hostFixture) startUDPClient() *udpClient {
	s.t.Helper()
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(s.udp))
	if err != nil {
		s.t.Fatal(err)
	}
	a := &udpClient{stop: make(chan struct{}), done: make(chan struct{})}
	go func() {
		defer close(a.done)
		defer c.Close()
		last, b := "", make([]byte, 100)
		for {
			select {
			case <-a.stop:
				return
			default:
			}
			a.sent.Add(1)
			c.Write([]byte("who am I"))
			c.SetReadDeadline(time.Now().Add(5 * time.Second))
			n, err := c.Read(b)
			if err != nil {
				a.lost.Add(1)
				continue
			}
			if at := string(b[:n]); at != last {
				last = at
				a.seen.Add(1)
			}
		}
	}()
	return a
}

func (a *udpClient) end() { close(a.stop); <-a.done }

const requestRate, heldConnections = 150, 10

// underLoad runs event while generating traffic, and returns the clients' results.
func (s *hostFixture) underLoad(event func()) traffic.Report {
	s.t.Helper()
	g := traffic.NewGenerator()
	defer g.Stop()
	g.Add(s.t.Context(), traffic.Service{Name: "web", Routes: []traffic.Route{{Name: "edge-1", Address: s.tcp}}, Rate: requestRate, Held: heldConnections})
	reports, err := g.Measure(s.t.Context(), func(context.Context) error { event(); return nil })
	if err != nil {
		s.t.Fatal(err)
	}
	return reports[0]
}

func TestHotRestartLosesNoTraffic(t *testing.T) {
	s := newHostFixture(t)
	p := s.start(nil)
	s.waitFor("the first response", func() bool { return s.get() == nil })
	s.waitActive(p)
	a := s.startUDPClient()
	report := s.underLoad(func() {
		for range 3 {
			next := s.start(nil)
			s.waitActive(next)
			if err := exitError(p); err != nil && !errors.Is(err, errRunning) {
				t.Errorf("old process failed: %v", err)
			}
			p = next
		}
	})
	if why := report.CheckFailures(); why != "" || report.Sent == 0 {
		t.Errorf("sent %d requests: %s", report.Sent, why)
	}
	a.end()
	if a.lost.Load() > 0 || a.seen.Load() != 1 {
		t.Errorf("of %d datagrams %d were lost, and the target saw %d addresses", a.sent.Load(), a.lost.Load(), a.seen.Load())
	}
	t.Logf("%s; %d datagrams", report.String(), a.sent.Load())
}

var errRunning = errors.New("process is still running")

func exitError(p *process) error {
	select {
	case err := <-p.ended:
		return err
	default:
		return errRunning
	}
}

// This is the control for TestHotRestartLosesNoTraffic. It shows that the load generator detects an
// outage.
func TestColdRestartDropsTraffic(t *testing.T) {
	s := newHostFixture(t)
	p := s.start(nil)
	s.waitFor("the first response", func() bool { return s.get() == nil })
	s.waitActive(p)
	report := s.underLoad(func() {
		p.stop()
		<-p.ended
		p = s.start(nil)
		s.waitActive(p)
	})
	if report.Failed == 0 || len(report.Lost) != heldConnections {
		t.Errorf("%s; lost %v", report.String(), report.Lost)
	}
}

func TestOldProcessRunsUntilConnectionsClose(t *testing.T) {
	s := newHostFixture(t)
	p := s.start(nil)
	s.waitFor("the first response", func() bool { return s.get() == nil })
	s.waitActive(p)
	held, err := net.Dial("tcp", s.tcp.String())
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	s.waitFor("the connection is relayed", func() bool { o := p.o.Dataplane.(*builtin.Dataplane).OpenConnections(); return !o.Empty() })
	next := s.start(nil)
	s.waitActive(next)

	// Drain the target. The new process must report the old process's connection.
	tg := s.objects[3].(*v1alpha1.TargetGroup)
	tg.Spec.Targets[0].State = v1alpha1.TargetDraining
	tg.Generation++
	deliver := func(q *process) {
		tg := tg.DeepCopy()
		tg.ResourceVersion = "900"
		q.inbox.Set(watch.TargetGroups, tg)
	}
	deliver(next)
	deliver(p)
	target := func() (m v1alpha1.ReportedTarget) {
		s.hub.mu.Lock()
		defer s.hub.mu.Unlock()
		if r := s.hub.reports[watch.Key{Namespace: "red", Name: "edge-1"}]; r != nil && len(r.Targets) == 1 {
			m = r.Targets[0]
		}
		return m
	}
	s.waitFor("the report", func() bool { return target().State != "" })
	if m := target(); m.State != v1alpha1.ReportedDraining {
		t.Errorf("state = %s, want Draining while the old process has a connection", m.State)
	}
	s.waitFor("the report counts the open connection", func() bool { return target().OpenConnections == 1 })
	if !errors.Is(exitError(p), errRunning) {
		t.Error("the old process exited with an open connection")
	}
	held.Close()
	s.waitFor("the target is reported Gone", func() bool { return target().State == v1alpha1.ReportedGone })
	if err := <-p.ended; err != nil {
		t.Error(err)
	}
	if got := s.hub.instanceID(); got != next.instanceID {
		t.Errorf("status.instanceID = %s, want the new process's %s", got, next.instanceID)
	}
}

func (h *fakeHub) instanceID() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.proxies["edge-1"].Status.InstanceID
}

// Neither the old nor the new process can reach the hub, so both serve the configuration saved on
// disk.
func TestHotRestartWithoutHub(t *testing.T) {
	s := newHostFixture(t)
	p := s.start(nil)
	s.waitFor("the first response", func() bool { return s.get() == nil })
	s.waitActive(p)
	p.stop()
	<-p.ended
	s.hub.disconnect()
	for range 3 {
		p = s.startUnsynced(nil)
		s.waitFor("a response", func() bool { return p.Ready() && s.get() == nil })
	}
	report := s.underLoad(func() {
		next := s.startUnsynced(nil)
		s.waitFor("the old process drains", func() bool {
			o := p.o.Dataplane.(*builtin.Dataplane).OpenConnections()
			return next.Ready() && len(o.Targets) <= 1
		})
	})
	if why := report.CheckFailures(); why != "" || report.Sent == 0 {
		t.Errorf("sent %d requests: %s", report.Sent, why)
	}
}

// If several new proxy processes start a hot restart at once, the running process accepts only one.
// The others must reconnect to the handover socket.
func TestHandoverToProcessesThatStartTogether(t *testing.T) {
	s := newHostFixture(t)
	s.waitActive(s.start(nil))
	for _, p := range []*process{s.start(nil), s.start(nil), s.start(nil)} {
		s.waitFor("the process is ready", func() bool {
			if err := exitError(p); err != nil && !errors.Is(err, errRunning) {
				t.Fatal(err)
			}
			return p.Ready()
		})
	}
}

func TestOldProcessClosesConnectionsAfterTimeout(t *testing.T) {
	s := newHostFixture(t)
	p := s.start(func(o *Options) { o.HandoverTimeout, o.ShutdownTimeout = 100*time.Millisecond, 10*time.Millisecond })
	s.waitFor("the first response", func() bool { return s.get() == nil })
	s.waitActive(p)
	held, err := net.Dial("tcp", s.tcp.String())
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	s.waitFor("the connection is relayed", func() bool { o := p.o.Dataplane.(*builtin.Dataplane).OpenConnections(); return !o.Empty() })
	s.waitActive(s.start(nil))
	if err := <-p.ended; err != nil {
		t.Error(err)
	}
	held.SetReadDeadline(time.Now().Add(10 * time.Second))
	if _, err := held.Read(make([]byte, 1)); err == nil || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want a closed connection", err)
	}
}

func TestOldProcessResumesWhenNewProcessFails(t *testing.T) {
	s := newHostFixture(t)
	p := s.start(nil)
	s.waitFor("the first response", func() bool { return s.get() == nil })
	s.waitActive(p)
	for name, change := range map[string]func(*Options){
		"different pool": func(o *Options) { o.Pool = "other" },
		"exits before the first Apply": func(o *Options) {
			o.Dataplane = failingDataplane{o.Dataplane.(*builtin.Dataplane)}
		},
	} {
		t.Run(name, func(t *testing.T) {
			q := s.start(change)
			select {
			case err := <-q.ended:
				if err == nil {
					t.Error("Run succeeded, want an error")
				}
				t.Log(err)
			case <-time.After(20 * time.Second):
				t.Fatal("the new process did not exit")
			}
			if err := s.get(); err != nil {
				t.Error(err)
			}
			a := s.startUDPClient()
			s.waitFor("datagrams are answered", func() bool { return a.sent.Load()-a.lost.Load() > 10 })
			a.end()
		})
	}
	// A later hot restart still succeeds.
	next := s.start(nil)
	s.waitActive(next)
	if err := s.get(); err != nil {
		t.Error(err)
	}
}

// A hung hot restart must time out before the old process's Lease expires.
func TestOldProcessResumesWhenNewProcessHangs(t *testing.T) {
	s := newHostFixture(t)
	p := s.start(nil)
	s.waitFor("the first response", func() bool { return s.get() == nil })
	s.waitActive(p)
	var hung chan struct{}
	q := s.start(func(o *Options) {
		h := hangingDataplane{o.Dataplane.(*builtin.Dataplane), make(chan struct{})}
		o.Dataplane, hung = h, h.until
	})
	defer close(hung)
	var maxLeaseAge time.Duration
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for finished, started := false, time.Now(); !finished; {
		select {
		case err := <-q.ended:
			finished = true
			if err == nil {
				t.Error("Run succeeded, want an error")
			}
			t.Log(err)
		case <-tick.C:
			maxLeaseAge = max(maxLeaseAge, s.hub.sinceRenewal())
			if time.Since(started) > time.Minute {
				t.Fatal("the new process did not exit")
			}
		}
	}
	if maxLeaseAge > report.LeaseDuration-report.RenewInterval {
		t.Errorf("the Lease was not renewed for %v", maxLeaseAge)
	}
	s.waitFor("the Lease is renewed", func() bool { return s.hub.sinceRenewal() < report.RenewInterval })
	if err := s.get(); err != nil {
		t.Error(err)
	}
	s.waitActive(s.start(nil))
}

func (h *fakeHub) sinceRenewal() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Since(h.leases[watch.Key{Namespace: v1alpha1.SystemNamespace, Name: "edge-1"}].Spec.RenewTime.Time)
}

type hangingDataplane struct {
	*builtin.Dataplane
	until chan struct{}
}

func (h hangingDataplane) Apply(context.Context, *lb.Config, lb.Changes) (o dataplane.Outcome, err error) {
	<-h.until
	return o, errors.New("injected hang")
}

func TestNewProcessServesWhenOldProcessCrashes(t *testing.T) {
	s := newHostFixture(t)
	p := s.start(nil)
	s.waitFor("the first response", func() bool { return s.get() == nil })
	s.waitActive(p)
	p.stop()
	<-p.ended
	l, err := wire.Listen(s.dir, hotrestart.SocketName("edge-1"))
	if err != nil {
		t.Fatal(err)
	}
	died := make(chan error, 1)
	go func() {
		defer l.Close()
		c, err := l.Accept()
		if err != nil {
			died <- err
			return
		}
		defer c.Close()
		if _, err = hotrestart.Expect(c, hotrestart.StepHello); err == nil {
			err = c.Send(hotrestart.Message{Step: hotrestart.StepListenersDone, Serving: true})
		}
		if err == nil {
			_, err = hotrestart.Expect(c, hotrestart.StepReady)
		}
		died <- err
	}()
	next := s.start(nil)
	if err := <-died; err != nil {
		t.Fatal(err)
	}
	s.waitActive(next)
	if err := s.get(); err != nil {
		t.Error(err)
	}
	a := s.startUDPClient()
	defer a.end()
	s.waitFor("datagrams are answered", func() bool { return a.sent.Load()-a.lost.Load() > 10 })
}

type failingDataplane struct{ *builtin.Dataplane }

func (failingDataplane) Recover(context.Context, *lb.Config) (d dataplane.Drift, err error) {
	return d, errors.New("injected failure")
}
