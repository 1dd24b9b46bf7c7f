package proxy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane/layer4/builtin"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/proxy/control"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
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

var errRunning = errors.New("process is still running")

func exitError(p *process) error {
	select {
	case err := <-p.ended:
		return err
	default:
		return errRunning
	}
}

func TestRestartedProxyServesCheckpointWithoutHub(t *testing.T) {
	s, p := startServing(t)
	s.hub.disconnect()
	for range 3 {
		p.stop()
		if err := <-p.ended; err != nil {
			t.Fatal(err)
		}
		p = s.startUnsynced(nil)
		s.waitFor("a response", func() bool { return p.Ready() && s.get() == nil })
	}
}

func TestSecondProcessWithSameStateDirectoryFails(t *testing.T) {
	s, _ := startServing(t)
	second := s.start(nil)
	if err := <-second.ended; !errors.Is(err, control.ErrLocked) {
		t.Errorf("got %v, want ErrLocked", err)
	}
	if err := s.get(); err != nil {
		t.Errorf("the first process stopped serving: %v", err)
	}
}

func TestStoppingProxyKeepsLockUntilConnectionsClose(t *testing.T) {
	s := newHostFixture(t)
	p := s.start(func(o *Options) { o.ShutdownTimeout = time.Minute })
	s.waitFor("the first response", func() bool { return s.get() == nil })
	held := s.openConnection(p)

	p.stop()
	s.waitFor("new connections are refused", func() bool { return s.get() != nil })
	if _, err := control.Lock(t.Context(), s.dir, "edge-1", 0); !errors.Is(err, control.ErrLocked) {
		t.Errorf("got %v, want ErrLocked", err)
	}

	held.Close()
	if err := <-p.ended; err != nil {
		t.Error(err)
	}
}
