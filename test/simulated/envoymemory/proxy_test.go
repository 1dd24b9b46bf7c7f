//go:build long

package envoymemory

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"maps"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/envoytest"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/slowpeer"
	"fairlead.dev/fairlead/test/framework/testkit"
)

const (
	// isolatedEnv is set once the tests run in their own network namespace.
	isolatedEnv = "FAIRLEAD_TEST_ISOLATED"

	noisy, quiet, landlord lb.TenantID = "noisy", "quiet", "system"
	// The noisy tenant has a second Route, which its attackers do not use.
	attackedRoute, otherRoute = "web", "other"

	timeout = time.Minute
)

var (
	plainPort = netip.MustParseAddrPort("127.0.1.1:8080")
	tlsPort   = netip.MustParseAddrPort("127.0.1.1:8443")
)

func TestMain(m *testing.M) {
	if os.Getenv(isolatedEnv) != "" {
		os.Exit(m.Run())
	}
	c := exec.Command("sh", append([]string{"-c", `ip link set lo up && exec "$0" "$@"`}, os.Args...)...)
	c.Env = append(os.Environ(), isolatedEnv+"=1")
	c.Stdout, c.Stderr = os.Stdout, os.Stderr
	c.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if err := c.Run(); c.ProcessState == nil {
		fmt.Fprintf(os.Stderr, "failed to create a network namespace: %v; run as root\n", err)
		os.Exit(1)
	}
	os.Exit(c.ProcessState.ExitCode())
}

// proxy is an HTTP data plane whose shared ports serve the two tenants.
type proxy struct {
	*testing.T
	plane   *layer7.Dataplane
	backend *slowpeer.Backend
	config  *lb.Config
	// limit is Envoy's memory limit in bytes, and measure returns what counts toward it.
	limit   int64
	measure func() (slowpeer.Memory, error)
}

// startProxy starts Envoy in the cgroup with the given directory, unless that is empty.
func startProxy(t *testing.T, limit int64, cgroup string) *proxy {
	root, err := testkit.ModuleRoot()
	kubetest.Must(t, err)
	dir, err := os.MkdirTemp("", "neighbors") // The path of t.TempDir is too long for sockets.
	kubetest.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })

	options := envoytest.Options{MemoryBytes: int(limit), Supervisor: filepath.Join(root, "bin", "fairlead")}
	command, err := envoytest.Command("envoy", dir, dir, options)
	kubetest.Must(t, err)
	if cgroup != "" {
		command.Args = append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, cgroup, command.Path}, command.Args...)
		command.Path = "/bin/sh"
	}
	supervisor := kubetest.StartProcess(t, command)

	logger := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	server, err := envoy.New(envoy.Options{Logger: logger, SocketDir: filepath.Join(dir, "envoy")})
	kubetest.Must(t, err)
	p := &proxy{T: t, limit: limit, plane: layer7.New(layer7.Options{
		Server:               server,
		Bind:                 func(a netip.Addr) netip.Addr { return a },
		Logger:               logger,
		ConnectionsPerClient: layer7.DefaultConnectionsPerClient,
	})}
	t.Cleanup(p.stop)
	p.configure()

	pid, err := envoytest.ChildPID(supervisor)
	kubetest.Must(t, err)
	p.measure = func() (slowpeer.Memory, error) { return slowpeer.MemoryOf(pid) }
	return p
}

// stop ends the proxy's limits. Envoy keeps serving.
func (p *proxy) stop() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	kubetest.Must(p.T, p.plane.Close(ctx))
}

func (p *proxy) configure() {
	frontend := func(port netip.AddrPort, mode lb.Mode) *lb.Frontend {
		id := lb.FrontendID{Tenant: landlord, LoadBalancer: "ingress", Address: port.Addr(), Protocol: lb.TCP, Port: port.Port()}
		return &lb.Frontend{ID: id, Mode: mode}
	}
	p.backend = p.startBackend()
	// The kernel enlarges a buffer in proportion to the round-trip time.
	delay(p.T, plainPort.Port(), 10*time.Millisecond)
	delay(p.T, p.backend.Address().AddrPort().Port(), 10*time.Millisecond)

	p.config = &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{
		landlord: {HTTPFrontends: []*lb.Frontend{frontend(plainPort, lb.ModeHTTP), frontend(tlsPort, lb.ModeHTTPS)}},
		noisy:    snapshot(noisy, p.backend, attackedRoute, otherRoute),
		quiet:    snapshot(quiet, p.startBackend(), attackedRoute),
	}}

	certificate := p.certificate()
	p.plane.SetCertificates(map[lb.CertificateID]*layer7.Certificate{
		{Tenant: noisy, Name: "own"}: certificate,
		{Tenant: quiet, Name: "own"}: certificate,
	})
	p.apply()
}

// setQuota changes the connection quota of the noisy tenant.
func (p *proxy) setQuota(connections int) {
	limited := snapshot(noisy, p.backend, attackedRoute, otherRoute)
	limited.Limits.Connections = connections
	p.config = &lb.Config{Tenants: maps.Clone(p.config.Tenants)}
	p.config.Tenants[noisy] = limited
	p.apply()
}

func (p *proxy) apply() {
	poll.Eventually(p.T, 5*timeout, "Envoy to serve the configuration", func(ctx context.Context) error {
		problems, err := p.plane.Apply(ctx, p.config)
		if err == nil && len(problems) > 0 {
			return fmt.Errorf("%+v", problems)
		}
		return err
	})
}

func (p *proxy) startBackend() *slowpeer.Backend {
	backend, err := slowpeer.StartBackend("127.0.0.1:0")
	kubetest.Must(p.T, err)
	p.Cleanup(func() { backend.Close() })
	return backend
}

// certificate borrows the one that net/http/httptest has built in.
func (p *proxy) certificate() *layer7.Certificate {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	pair := server.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	kubetest.Must(p.T, err)
	return &layer7.Certificate{
		ChainPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]}),
		KeyPEM:   pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
		Parsed:   &pair,
	}
}

func snapshot(id lb.TenantID, backend *slowpeer.Backend, routes ...string) *lb.Snapshot {
	endpoint := backend.Address().AddrPort()
	s := &lb.Snapshot{
		Pools:  map[lb.PoolID]*lb.Pool{},
		Groups: map[lb.GroupID]*lb.Group{"pods": {Targets: []lb.Target{{Name: "pod", Address: endpoint.Addr().Unmap()}}}},
	}
	for _, name := range routes {
		pool := lb.PoolID(name)
		s.Pools[pool] = &lb.Pool{Group: "pods", Port: endpoint.Port()}
		rule := &lb.Rule{
			Tenant:      id,
			Route:       name,
			Match:       lb.Match{PathType: lb.PathPrefix, Path: "/"},
			Backend:     lb.BackendID{Tenant: id, Pool: pool},
			Compression: lb.Compression{Zstd: true},
			BufferBody:  true,
		}
		s.Routes = append(s.Routes, &lb.Route{
			Name:         name,
			Parent:       landlord,
			LoadBalancer: "ingress",
			Backends:     map[lb.PoolID]lb.Backend{pool: {ConnectTimeout: timeout}},
			Hosts:        []lb.VirtualHost{{Name: target(id, name).Host, Certificate: "own", Rules: []*lb.Rule{rule}}},
		})
	}
	return s
}

func target(id lb.TenantID, route string) slowpeer.Target {
	return slowpeer.Target{Plain: plainPort, TLS: tlsPort, Host: route + "." + string(id) + ".test"}
}

// attack has the noisy tenant's clients try to hold twice Envoy's limit, and returns Envoy's peak memory. The
// connections stay open until the test ends.
func (p *proxy) attack(a slowpeer.Attack) slowpeer.Memory {
	peak, err := slowpeer.PeakDuring(p.measure, func() {
		held := a.Run(p.Context(), target(noisy, attackedRoute), 2*p.limit)
		p.Cleanup(held.Close)
		<-time.After(2 * time.Second) // The buffers of the last connections are still filling.
	})
	if err != nil {
		p.Error(err)
	}
	p.Logf("Envoy's peak was %s, with a limit of %d MiB", peak, p.limit>>20)
	return peak
}

// expectIsolation runs an attack while a neighbor sends at least the given number of requests.
func (p *proxy) expectIsolation(a slowpeer.Attack, neighbor slowpeer.Target, requests int) (peak slowpeer.Memory) {
	result := neighbor.SendDuring(p.Context(), requests, func() { peak = p.attack(a) })
	p.Logf("the neighbor sent %d requests; the usage is %+v and %+v", result.Sent, p.plane.Usage()[noisy], p.plane.BufferUsage()[noisy])

	if peak.Total() >= p.limit {
		p.Error("Envoy has exceeded its limit")
	}
	if result.Failed > 0 {
		p.Errorf("%d of the neighbor's %d requests failed, the first with: %v", result.Failed, result.Sent, result.FirstError)
	}
	if resets := p.plane.BufferUsage()[quiet].Resets; resets > 0 {
		p.Errorf("the proxy has reset %d connections of the quiet tenant", resets)
	}
	return peak
}

// delay gives a port a round-trip time until the test ends.
func delay(t *testing.T, port uint16, roundTrip time.Duration) {
	stop, err := slowpeer.Delay(port, roundTrip)
	kubetest.Must(t, err)
	t.Cleanup(func() { kubetest.Must(t, stop()) })
}
