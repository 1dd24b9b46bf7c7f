package tunnels

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/tunnel"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const lifetime = time.Minute

// host is a Server, and records the calls of a Controller.
type host struct {
	mu        sync.Mutex
	config    tunnel.ServerConfig
	err       error
	connected bool
	// lacksSecond applies while connected is true.
	lacksSecond bool
	rechecks    int
	connecting  []lb.TenantID
}

func (h *host) do(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

func (h *host) Configure(config tunnel.ServerConfig) error {
	h.do(func() { h.config = config })
	return h.Err()
}

func (h *host) Err() (err error) {
	h.do(func() { err = h.err })
	return err
}

func (h *host) Run(context.Context) error { return nil }

func (h *host) Remove() error { return h.Configure(tunnel.ServerConfig{}) }

func (h *host) Limited() map[netip.AddrPort]bool { return nil }

func (h *host) Unreachable() map[string][]int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.connected && h.lacksSecond {
		return map[string][]int{"shop": {1}}
	}
	if h.connected {
		return nil
	}
	return map[string][]int{"shop": {0, 1}}
}

type fixture struct {
	*Controller
	host   host
	dir    string
	class  *v1alpha1.LoadBalancerClass
	tenant *v1alpha1.Tenant
	stop   func()
}

func withFixture(t *testing.T, test func(*testing.T, *fixture)) {
	f := &fixture{dir: t.TempDir(), class: &v1alpha1.LoadBalancerClass{}, tenant: &v1alpha1.Tenant{}}
	f.class.Name = "edge"
	f.class.Spec.Proxy = &v1alpha1.ClassProxy{Pool: "edge"}
	f.class.Status.Tunnel = &v1alpha1.ClassTunnel{
		AliasRange: tunneladdr.DefaultAliasRange,
		Proxies:    []v1alpha1.TunnelPeer{{Name: "edge-1", Address: "240.0.0.2"}},
	}
	f.tenant.Name = "shop"
	f.tenant.Status.Tunnel = &v1alpha1.TenantTunnel{
		AliasCIDR:  "240.1.0.0/16",
		Connectors: []v1alpha1.TunnelConnector{{Keys: v1alpha1.TunnelKeys{Current: tunnel.Key{1}.String()}}},
	}

	synctest.Test(t, func(t *testing.T) {
		f.start()
		defer func() { f.stop() }()
		test(t, f)
	})
}

func (f *fixture) start() {
	f.Controller = New(Options{
		Name:        "edge-1",
		Pool:        "edge",
		StateDir:    f.dir,
		KeyLifetime: lifetime,
		Interrupted: true,
		NewServer:   func(func()) Server { return &f.host },
		Recheck: func(matches func(netip.Addr) bool) {
			if matches(tunneladdr.IPv6(netip.MustParseAddr("240.1.0.2"))) && !matches(netip.MustParseAddr("240.2.0.2")) {
				f.host.do(func() { f.host.rechecks++ })
			}
		},
		SetConnecting: func(tenants []lb.TenantID) { f.host.do(func() { f.host.connecting = tenants }) },
		SetLimited:    func(map[netip.AddrPort]bool) {},
		SetReachable:  func(map[lb.TenantID]bool) {},
		Logger:        slog.New(slog.DiscardHandler),
	})
	f.stop = f.Start(func() {})
	f.sync()
}

func (f *fixture) sync() {
	f.Record(watch.Change{Resource: watch.Classes, Key: watch.KeyOf(f.class), Object: f.class.DeepCopy()})
	f.Record(watch.Change{Resource: watch.Tenants, Key: watch.KeyOf(f.tenant), Object: f.tenant.DeepCopy()})
	f.Apply(false)
	advance(2 * time.Second)
}

func (f *fixture) setConnected(connected bool) {
	f.host.do(func() { f.host.connected = connected })
	advance(2 * time.Second)
}

func (f *fixture) config() (config tunnel.ServerConfig) {
	f.host.do(func() { config = f.host.config })
	return config
}

func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func TestTenantLosesItsTunnel(t *testing.T) {
	for name, change := range map[string]func(*fixture){
		"suspended":   func(f *fixture) { f.tenant.Spec.Suspend = true },
		"other class": func(f *fixture) { f.tenant.Spec.Classes = []string{"internal"} },
		"no tunnels":  func(f *fixture) { f.class.Status.Tunnel = nil },
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, f *fixture) {
				f.class.Status.Tunnel.Proxies = nil
				f.sync()
				if len(f.config().Tenants) != 1 {
					t.Fatal("the tunnel ended when the class omitted the proxy")
				}
				change(f)
				f.sync()
				if got := f.config().Tenants; len(got) > 0 {
					t.Errorf("the server still has %v", got)
				}
			})
		})
	}
}

func TestTerminatingTenantKeepsItsTunnel(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.tenant.DeletionTimestamp = new(metav1.Now())
		f.sync()
		if len(f.config().Tenants) != 1 {
			t.Error("the tunnel ended before the Tenant was gone")
		}
	})
}

func TestKeysSurviveRestartAndRotateOncePublished(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		first := f.Status().Keys
		if info, err := os.Stat(KeyFile(f.dir, "edge-1")); err != nil || info.Mode().Perm() != 0o600 {
			t.Fatalf("key file: %v, %v", info, err)
		}
		f.stop()
		f.start()
		advance(3 * lifetime)
		if *f.Status().Keys != *first {
			t.Fatal("the keys changed before the hub showed them")
		}

		f.class.Status.Tunnel.Proxies[0].Keys = first
		f.sync()
		advance(3 * lifetime)
		if f.Status().Keys.Current != first.Next || f.config().PrivateKey.PublicKey().String() != first.Next {
			t.Error("want exactly one rotation")
		}
	})
}

func TestStartWaitsForTunnels(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		if f.Settled() || len(f.Unreachable()["shop"]) != tunneladdr.Lanes {
			t.Fatal("the tenant counts as connected")
		}
		f.setConnected(true)
		if !f.Settled() || len(f.Unreachable()) > 0 {
			t.Fatal("the tenant does not count as connected")
		}

		f.setConnected(false)
		f.host.do(func() {
			if f.host.rechecks != 1 || len(f.host.connecting) > 0 {
				t.Errorf("got %d rechecks and a wait for %v, want 1 and none", f.host.rechecks, f.host.connecting)
			}
		})
	})
}

func TestStartWaitsSomeTimeForSecondConnector(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		second := v1alpha1.TunnelConnector{Ordinal: 1, Keys: v1alpha1.TunnelKeys{Current: tunnel.Key{2}.String()}}
		f.tenant.Status.Tunnel.Connectors = append(f.tenant.Status.Tunnel.Connectors, second)
		f.sync()

		f.host.do(func() { f.host.lacksSecond = true })
		f.setConnected(true)
		if f.Settled() {
			t.Error("the proxy takes its addresses back while a connector is still reconnecting")
		}

		advance(secondConnectorTimeout / 2)
		if !f.Settled() {
			t.Error("a connector that is down keeps the proxy waiting")
		}
	})
}

func TestServerErrorIsReportedAndDoesNotBlockStart(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.host.do(func() { f.host.err = errors.New(strings.Repeat("x", 1000)) })
		advance(connectTimeout)
		if n := len(f.Status().Error); n == 0 || n > 300 || !f.Settled() {
			t.Errorf("got an error of %d bytes, settled = %t", n, f.Settled())
		}
	})
}

func TestFlappingTenantIsDamped(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		recoveries := 0
		for range 100 {
			f.setConnected(true)
			if len(f.Unreachable()) == 0 {
				recoveries++
			}
			f.setConnected(false)
			if len(f.Unreachable()) == 0 {
				t.Fatal("a loss was not reported")
			}
		}
		if limit := recoveryBurst + int(400*time.Second/recoveryInterval); recoveries > limit {
			t.Errorf("got %d recoveries, want at most %d", recoveries, limit)
		}

		f.setConnected(true)
		advance(recoveryInterval)
		if len(f.Unreachable()) > 0 {
			t.Error("the last recovery was not reported")
		}
	})
}

func TestRemovalIsFinal(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		err := f.Remove()
		f.sync()
		if err != nil || f.config().Address.IsValid() {
			t.Errorf("the server is still configured (%v)", err)
		}
	})
}

// logEnds is the data plane and the reader of live logs.
type logEnds struct {
	telemetry.LogSink
	target string
}

func (e *logEnds) SetLogged(_ []lb.ObjectRef, sink telemetry.LogSink) error {
	e.LogSink = sink
	return nil
}

func (e *logEnds) Log(_ lb.ObjectRef, entry telemetry.LogEntry) { e.target = entry.Target }

func TestLogsShowOwnTunneledAddresses(t *testing.T) {
	target := lb.Target{Address: netip.MustParseAddr("240.1.0.2"), TunneledAddress: netip.MustParseAddr("10.244.1.5")}
	ends := &logEnds{}
	logs := &Logs{Source: ends}
	logs.SetConfig(&lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{
		"shop": {Groups: map[lb.GroupID]*lb.Group{"web": {Targets: []lb.Target{target}}}},
		"blog": {},
	}})
	if err := logs.SetLogged(nil, ends); err != nil {
		t.Fatal(err)
	}

	for namespace, want := range map[string]string{"shop": "10.244.1.5:80", "blog": "240.1.0.2:80"} {
		ends.LogSink.Log(lb.ObjectRef{Namespace: namespace}, telemetry.LogEntry{Target: "240.1.0.2:80"})
		if ends.target != want {
			t.Errorf("%s: got %s, want %s", namespace, ends.target, want)
		}
	}
}
