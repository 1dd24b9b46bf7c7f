package apiproxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer4/builtin"
	"fairlead.dev/fairlead/internal/proxy/health"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"k8s.io/client-go/rest"
)

func TestProxyUsesFallbackOnlyWhileSavedServersAreUnready(t *testing.T) {
	// The saved server starts together with the proxy, which has therefore never seen it pass a check.
	var unready atomic.Bool
	unready.Store(true)
	serve := func(name string) uint16 {
		s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if name == "saved" && unready.Load() && r.URL.Path == "/readyz" {
				w.WriteHeader(http.StatusForbidden) // The answer of an API server that is starting.
			}
			io.WriteString(w, name)
		}))
		t.Cleanup(s.Close)
		return s.Listener.Addr().(*net.TCPAddr).AddrPort().Port()
	}
	o := Options{
		// The process ID makes the address unique on this host.
		Listen:       netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 79, byte(os.Getpid() >> 8), byte(os.Getpid()) | 1}), 7445),
		FallbackHost: "127.0.0.1", FallbackPort: serve("fallback"), StateFile: filepath.Join(t.TempDir(), "state"),
		Config:    func() (*rest.Config, error) { return nil, errors.New("no kubeconfig yet") },
		Dataplane: builtin.New(builtin.Options{}), Health: health.New(health.Options{}), Logger: slog.New(slog.DiscardHandler),
	}
	defer o.Health.Close()
	defer o.Dataplane.Close(t.Context())
	o.save(servers{[]netip.Addr{netip.MustParseAddr("127.0.0.1")}, serve("saved")})
	defer kubetest.Run(t, "the proxy", func(ctx context.Context) error { return Run(ctx, o) })()

	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	for _, want := range []string{"fallback", "saved", "fallback", "saved"} {
		unready.Store(want == "fallback")
		poll.Eventually(t, time.Minute, "a response from the "+want+" server", func(context.Context) error {
			resp, err := web.Get("https://" + o.Listen.String())
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if got, err := io.ReadAll(resp.Body); string(got) != want {
				return fmt.Errorf("got %q, %v", got, err)
			}
			return nil
		})
	}
}
