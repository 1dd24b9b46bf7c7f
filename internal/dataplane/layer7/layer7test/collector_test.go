//go:build e2e

package layer7test

import (
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	exportLogs   = "/opentelemetry.proto.collector.logs.v1.LogsService/Export"
	exportTraces = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
)

// receiver keeps the encoded OTLP messages for each gRPC method, so that a search covers all fields.
type receiver struct {
	mu       sync.Mutex
	messages map[string]string
}

func (c *receiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.messages[r.URL.Path] += string(body)

	w.Header().Set("Content-Type", "application/grpc")
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
	_, _ = w.Write(make([]byte, 5)) // An empty message.
}

func (c *receiver) has(method, text string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return strings.Contains(c.messages[method], text)
}

func TestEnvoyExportsToCollectorWithoutCredentials(t *testing.T) {
	t.Parallel()
	received := &receiver{messages: map[string]string{}}
	server := httptest.NewUnstartedServer(received)
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	caFile := filepath.Join(t.TempDir(), "ca.crt")
	check(t, os.WriteFile(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))

	options := envoy.CollectorOptions{Endpoint: server.Listener.Addr().String(), TLS: true, CAFile: caFile, Logs: true, TracePercent: 100}
	e := newEnv(t, startExportingEnvoy(t, options), 230)
	withMirror := func(r *lb.Rule) { r.Mirrors = []lb.Share{{Backend: r.Backend, Weight: 1_000_000}} }
	e.applyConfig(e.configWithUsers(e.host("a.test", e.all("shop", withPassword, withMirror))))

	const requestID = "11111111-1111-4111-8111-111111111111"
	password := basicCredentials("ann:secret")
	headers := []string{"Authorization", password, "Cookie", secret, "Referer", "/?" + secret, "X-Request-Id", requestID}
	got := e.expect("shop", "http://a.test/cart?"+secret, headers...).Header
	e.equal("request ID", got.Get("Got-X-Request-Id"), requestID)
	e.equal("the backend continues the trace", strings.HasSuffix(got.Get("Got-Traceparent"), "-01"), true)
	e.get("http://a.test/Cart/Add?"+secret, append(headers, "Content-Type", "application/grpc")...)

	for _, method := range []string{exportLogs, exportTraces} {
		e.eventually(method, func() bool { return received.has(method, "a.test/cart") && received.has(method, "a.test/Cart/Add") })
		e.equal(method+" names the Route", received.has(method, "blue/shop"), true)
		e.equal(method+" has credentials", received.has(method, secret) || received.has(method, password), false)
	}
}

func TestEnvoyServesWithUnusableCollector(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer silent.Close()

	for name, options := range map[string]envoy.CollectorOptions{
		"silent":       {Endpoint: silent.Addr().String()},
		"unknown name": {Endpoint: "collector.invalid:4317"},
		"no CA file":   {Endpoint: silent.Addr().String(), TLS: true, CAFile: "/missing"},
	} {
		t.Run(name, func(t *testing.T) {
			options.Logs = true
			options.TracePercent = 100
			e := newEnv(t, startExportingEnvoy(t, options), 231)
			e.apply(e.host("a.test", e.all("a")))
			for range 20 { // These fill several batches.
				e.expect("a", "http://a.test/"+strings.Repeat("x", 4000))
			}
		})
	}
}
