//go:build e2e

package recorded

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/golden"
	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
)

// timeout is generous, because only a failing test reaches it.
const timeout = time.Minute

// proxyAddress returns where Envoy serves a port of the load balancer. No other test uses this address.
func proxyAddress(port uint16) netip.AddrPort {
	return netip.AddrPortFrom(netip.MustParseAddr("127.0.81.1"), 18000+port)
}

// serve runs Envoy with the objects of a hub. It sends the requests for each endpoint to the backend with its port.
func serve(t *testing.T, objects []runtime.Object, backends *backends) {
	certificates := map[lb.CertificateID]*layer7.Certificate{}
	passwords := map[lb.CertificateID]*lb.Passwords{}
	for _, object := range objects {
		copied, ok := object.(*v1alpha1.RouteCertificate)
		if !ok {
			continue
		}

		id := lb.CertificateID{Tenant: golden.Tenant, Name: copied.Name}
		if copied.Spec.Passwords != "" {
			passwords[id] = lb.ParsePasswords(copied.Spec.Passwords)
			continue
		}
		chain, key := []byte(copied.Spec.Certificate), []byte(copied.Spec.PrivateKey)
		parsed, err := lb.ParseCertificate(chain, key)
		check(t, err)
		certificates[id] = &layer7.Certificate{ChainPEM: chain, KeyPEM: key, Parsed: parsed}
	}

	server := startEnvoy(t)
	support := lb.HTTPSupport{Features: server.Features()}
	config, _ := layer7.Compile(layer7.Options{Bind: golden.Unbound}, support, golden.Build(t, objects), certificates)
	config.Passwords = passwords
	for _, listener := range config.Listeners {
		listener.Bind = proxyAddress(listener.ID.Port)
	}
	for _, backend := range config.Backends {
		for i, endpoint := range backend.Endpoints {
			backend.Endpoints[i] = backends.addresses[endpoint.Port()]
		}
	}

	// Apply reports problems until Envoy has connected.
	var problems []lb.Problem
	err := wait.PollUntilContextTimeout(t.Context(), 100*time.Millisecond, timeout, true, func(ctx context.Context) (bool, error) {
		var err error
		problems, err = server.Apply(ctx, config)
		return err == nil && len(problems) == 0, nil
	})
	if err != nil {
		t.Fatalf("Envoy does not serve the Ingresses: %+v", problems)
	}
}

func startEnvoy(t *testing.T) layer7.Server {
	// The path of a unix socket must be short. The Server also writes a file beside its directory.
	parent, err := os.MkdirTemp("", "recorded")
	check(t, err)
	t.Cleanup(func() { os.RemoveAll(parent) })
	dir := filepath.Join(parent, "envoy")
	check(t, os.Mkdir(dir, 0o700))

	logger := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	server, err := envoy.New(envoy.Options{Logger: logger, Registerer: prometheus.NewRegistry(), SocketDir: dir})
	check(t, err)
	t.Cleanup(func() { check(t, server.Close(context.Background())) })

	bootstrap := filepath.Join(dir, "envoy.json")
	check(t, os.WriteFile(bootstrap, envoy.Bootstrap(dir), 0o600))
	command := exec.Command("../../../bin/envoy", "--config-path", bootstrap, "--disable-hot-restart", "--concurrency", "2", "--log-level", "critical")
	command.Stderr = t.Output()
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := command.Start(); err != nil {
		t.Fatalf("%v; run: make envoy", err)
	}
	t.Cleanup(func() {
		_ = command.Process.Kill()
		_ = command.Wait()
	})
	return server
}
