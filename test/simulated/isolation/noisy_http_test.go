//go:build e2e

package isolation

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/envoytest"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/noisy"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"golang.org/x/sys/unix"
)

const (
	// envoyFiles and envoyMemory make the proxy's host small enough to exhaust quickly.
	envoyFiles, envoyMemory = 1200, 256 << 20
	agentMemory             = 256 << 20
	noisyHTTPQuota          = 20
	// noisyHTTPTimeout is generous, because only a failing test reaches it.
	noisyHTTPTimeout = time.Minute
)

// noisyHTTP is a fleet in which two tenants share an address on one Envoy.
type noisyHTTP struct {
	*testing.T
	ctx   context.Context
	fleet *fleet.Fleet
	proxy *fleet.Proxy
	envoy *testkit.Process
	noisy *noisy.Tenant
	// quietHost is the hostname of the other tenant.
	quietHost string
}

// TestNoisyHTTPTenant has one tenant attack the shared Envoy with oversized objects, costly requests and
// idle connections. Another tenant loses no request, and fails once the proxy stops enforcing limits.
func TestNoisyHTTPTenant(t *testing.T) {
	const requests = 2000
	n := startNoisyHTTP(t)
	n.must(n.noisy.SetQuota(n.ctx, noisyHTTPQuota))

	var answered atomic.Int64
	stopQuietTenant := n.repeat(func() {
		n.expectQuietAnswer("http://" + n.noisy.Plain.String())
		if answered.Add(1)%20 == 0 { // Handshakes are slow.
			n.expectQuietAnswer("https://" + n.noisy.TLS.String())
		}
	})
	defer stopQuietTenant()

	n.must(n.noisy.SubmitOversized(n.ctx))
	costly, err := n.noisy.ServeCostliest(n.ctx)
	n.must(err)
	t.Logf("the costliest accepted rules are %s and %s", costly[0].Description, costly[1].Description)
	stopCostlyRequests := n.repeat(func() { n.sendCostly(costly) })
	defer stopCostlyRequests()

	var onTLS, onPlain noisy.Idle
	defer onTLS.Close()
	defer onPlain.Close()
	n.exceedQuota(&onTLS)
	n.floodSharedPort(&onPlain)
	stopCostlyRequests()
	poll.True(t, noisyHTTPTimeout, "enough requests of the quiet tenant", func() bool { return answered.Load() >= requests || t.Failed() })
	stopQuietTenant()

	t.Logf("the quiet tenant sent %d requests while the noisy one held %d and %d connections", answered.Load(), onTLS.Open(), onPlain.Open())
	n.expectMemoryBelow(n.envoy, envoyMemory)
	n.expectMemoryBelow(n.noisy.Agent.Process, agentMemory)
	if crashes := n.fleet.TakeCrashes(); len(crashes) > 0 {
		t.Errorf("processes crashed: %q", crashes)
	}

	n.failWithoutLimits(&onPlain)
}

func startNoisyHTTP(t *testing.T) *noisyHTTP {
	binary := kubetest.Build(t, "cmd/fairlead")
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	t.Cleanup(cancel)
	n := &noisyHTTP{T: t, ctx: ctx}

	// The path of t.TempDir is too long for Envoy's sockets.
	f, err := fleet.Start(ctx, fleet.Options{Binary: binary, Ingress: true, HTTPDataplanes: []string{"envoy"}, Tenants: 2, Logf: t.Logf})
	t.Cleanup(func() { _, _ = f.Stop(), f.Remove() })
	n.must(err)
	n.fleet = f
	n.proxy = f.Proxies[0]
	n.envoy = envoytest.Start(t, f, envoytest.Options{MemoryBytes: envoyMemory})[0]

	ingresses := make([]fleet.Ingress, len(f.Tenants))
	errs := make([]error, len(f.Tenants))
	var serving sync.WaitGroup
	for i, tenant := range f.Tenants {
		serving.Go(func() { ingresses[i], errs[i] = f.ServeIngress(ctx, tenant) })
	}
	serving.Wait()
	n.must(errors.Join(errs...))

	shared := ingresses[0].Address
	n.quietHost = ingresses[1].Hostname
	n.noisy = &noisy.Tenant{
		Tenant:   f.Tenants[0],
		Hub:      f.Hub,
		Plain:    n.proxy.Route(shared.Addr(), 8080).Address,
		TLS:      n.proxy.Route(shared.Addr(), shared.Port()).Address,
		Hostname: ingresses[0].Hostname,
	}
	for _, process := range []*testkit.Process{n.envoy, n.proxy.Process} {
		n.must(unix.Prlimit(process.PID(), unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: envoyFiles, Max: envoyFiles}, nil))
	}
	return n
}

func (n *noisyHTTP) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

// repeat calls f in two goroutines, until stop is called or the test fails.
func (n *noisyHTTP) repeat(f func()) (stop func()) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	for range 2 {
		running.Go(func() {
			for !stopped.Load() && !n.Failed() {
				f()
			}
		})
	}
	return func() {
		stopped.Store(true)
		running.Wait()
	}
}

// askQuietTenant uses a new connection, and POST, which net/http does not retry.
func (n *noisyHTTP) askQuietTenant(url string, timeout time.Duration) error {
	request, err := http.NewRequestWithContext(n.ctx, http.MethodPost, url, strings.NewReader("x"))
	if err != nil {
		return err
	}
	request.Host = n.quietHost

	client := &http.Client{Timeout: timeout, Transport: &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{ServerName: n.quietHost, InsecureSkipVerify: true},
	}}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("got status %s: %s", response.Status, body)
	}
	return err
}

func (n *noisyHTTP) expectQuietAnswer(url string) {
	if err := n.askQuietTenant(url, noisyHTTPTimeout); err != nil {
		n.Errorf("a request of the quiet tenant to %s failed: %v", url, err)
	}
}

// sendCostly checks that the requests reach the rules, unless their paths are one byte longer.
func (n *noisyHTTP) sendCostly(requests []noisy.Request) {
	for _, request := range requests {
		status, err := n.noisy.Send(n.ctx, request)
		if err != nil || status == http.StatusRequestURITooLong {
			n.Errorf("%s: got status %d and error %v", request.Description, status, err)
		}

		tooLong := request
		tooLong.Path = func() string { return request.Path() + "a" }
		status, err = n.noisy.Send(n.ctx, tooLong)
		if status != http.StatusRequestURITooLong {
			n.Errorf("%s, with a longer path: got status %d and error %v, want 414", request.Description, status, err)
		}
	}
}

// exceedQuota opens TLS connections to the noisy tenant's host until they are refused.
func (n *noisyHTTP) exceedQuota(idle *noisy.Idle) {
	poll.Every(n.T, 50*time.Millisecond, noisyHTTPTimeout, "the metric to show the idle connections", func(ctx context.Context) error {
		n.noisy.HoldTLS(ctx, idle, max(noisyHTTPQuota-idle.Open(), 0))
		counted, err := n.proxy.TenantConnections(ctx, n.noisy.Name())
		if counted < noisyHTTPQuota {
			return fmt.Errorf("got %d connections and error %v", counted, err)
		}
		return nil
	})
	// Envoy's workers start to refuse one after the other, so one connection would not show that all do.
	poll.Every(n.T, 50*time.Millisecond, noisyHTTPTimeout, "further connections to be refused", func(ctx context.Context) error {
		before := idle.Open()
		n.noisy.HoldTLS(ctx, idle, noisyHTTPQuota)
		if idle.Open() > before {
			return errors.New("a connection was accepted")
		}
		return nil
	})

	before := idle.Open()
	n.noisy.HoldTLS(n.ctx, idle, 3*noisyHTTPQuota)
	if after := idle.Open(); after > before {
		n.Fatalf("the noisy tenant went from %d to %d connections with a quota of %d", before, after, noisyHTTPQuota)
	}
}

// floodSharedPort opens more connections than Envoy has files. It lets the proxy count between batches.
func (n *noisyHTTP) floodSharedPort(idle *noisy.Idle) {
	const batch = envoyFiles / 3
	for range 4 {
		n.noisy.HoldPlain(n.ctx, idle, batch)
		poll.Every(n.T, 50*time.Millisecond, noisyHTTPTimeout, "the client to be limited", func(context.Context) error {
			if open := idle.Open(); open >= batch {
				return fmt.Errorf("it has %d connections", open)
			}
			return nil
		})
	}
}

func (n *noisyHTTP) expectMemoryBelow(process *testkit.Process, limit int64) {
	peak, err := noisy.PeakMemory(process.PID())
	n.must(err)
	n.Logf("%s used at most %d MiB", process.Name(), peak>>20)
	if peak > limit {
		n.Errorf("%s exceeded its limit of %d MiB", process.Name(), limit>>20)
	}
}

// failWithoutLimits is the control. Envoy serves without the proxy, but nothing then limits clients.
func (n *noisyHTTP) failWithoutLimits(idle *noisy.Idle) {
	url := "http://" + n.noisy.Plain.String()
	n.must(n.proxy.Process.Pause())
	defer func() { n.must(n.proxy.Process.Resume()) }()
	n.expectQuietAnswer(url)

	poll.Every(n.T, 50*time.Millisecond, noisyHTTPTimeout, "the quiet tenant to fail without the limits", func(ctx context.Context) error {
		n.noisy.HoldPlain(ctx, idle, max(envoyFiles-idle.Open(), 0))
		err := n.askQuietTenant(url, time.Second)
		if err == nil {
			return errors.New("its request succeeded")
		}
		n.Logf("control: %v", err)
		return nil
	})
}
