package app

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
)

// The proxy must start even though the metrics address is in use and the certificate is missing,
// and serve the endpoint once both are fixed.
func TestProxyStartsWithoutMetricsEndpoint(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	unreachable := `{"clusters": [{"name": "hub", "cluster": {"server": "http://127.0.0.1:1"}}], "contexts": [{"name": "hub", "context": {"cluster": "hub"}}], "current-context": "hub"}`
	if err := os.WriteFile(kubeconfig, []byte(unreachable), 0o600); err != nil {
		t.Fatal(err)
	}
	certificates := t.TempDir()
	o := ProxyOptions{
		Kubeconfig: kubeconfig, Name: "edge-1", Pool: "edge", Dataplane: "builtin", StateDir: t.TempDir(), Logger: slog.New(slog.DiscardHandler),
		HTTP:    HTTPOptions{Dataplane: "builtin"},
		Metrics: MetricsOptions{Address: taken.Addr().String(), Secure: true, CertDir: certificates},
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- RunProxy(ctx, o) }()

	waits := func(what string, is func() error) {
		t.Helper()
		var early error
		limit, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		if err := poll.Until(limit, 20*time.Millisecond, what, func(context.Context) error {
			select {
			case early = <-ended:
				stop()
				return early
			default:
				return is()
			}
		}); err != nil {
			t.Fatalf("%v; proxy exit error: %v", err, early)
		}
	}
	waits("the proxy to create its lock file", func() error {
		_, err := os.Stat(filepath.Join(o.StateDir, "edge-1.lock"))
		return err
	})
	writePair(t, certificates)
	if err := taken.Close(); err != nil {
		t.Fatal(err)
	}
	waits("/healthz to succeed", func() error {
		res, err := insecureClient().Get("https://" + o.Metrics.Address + "/healthz")
		if err != nil {
			return err
		}
		defer res.Body.Close()
		if res.StatusCode != http.StatusOK {
			return fmt.Errorf("got status %s, want 200", res.Status)
		}
		return nil
	})
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if again, err := net.Listen("tcp", o.Metrics.Address); err != nil {
		t.Errorf("the metrics address is still in use: %v", err)
	} else if err := again.Close(); err != nil {
		t.Error(err)
	}
}

func TestProxyRejectsInvalidMetricsOptions(t *testing.T) {
	o := ProxyOptions{Name: "edge-1", Pool: "edge", Metrics: MetricsOptions{Address: "127.0.0.1:0", CertDir: t.TempDir()}}
	if err := o.validate(); err == nil {
		t.Error("got no error for CertDir without Secure, want one")
	}
}
