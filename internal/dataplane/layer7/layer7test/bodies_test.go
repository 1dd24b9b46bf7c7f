//go:build e2e

package layer7test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// useServer makes server the only endpoint of the named backend.
func (e *env) useServer(name string, server *httptest.Server, options lb.Backend) {
	e.Cleanup(server.Close)
	options.ConnectTimeout = timeout
	endpoint := netip.MustParseAddrPort(server.Listener.Addr().String())
	e.backends[backendID(name)] = &layer7.Backend{Backend: options, Endpoints: []netip.AddrPort{endpoint}, MaxRequests: 100}
}

func bufferedUpTo(limit int64) func(*lb.Rule) {
	return func(r *lb.Rule) {
		r.BufferBody = true
		r.MaxBodyBytes = limit
	}
}

func TestEnvoyGivesChunkedBodiesALength(t *testing.T) {
	const limit = 100 << 10
	e := newEnv(t, startEnvoy(t), 248)

	var requests atomic.Int64
	e.useServer("web", httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		received, _ := io.Copy(io.Discard, r.Body)
		fmt.Fprint(w, r.ContentLength, " ", received)
	})), lb.Backend{})

	e.apply(
		e.host("a.test", e.all("web", bufferedUpTo(lb.MaxBufferedBodyBytes))),
		e.host("limited.test", e.all("web", bufferedUpTo(limit))),
		e.host("streamed.test", e.all("web")),
	)

	for _, http2 := range []bool{false, true} {
		client := e.client(http2)
		post := func(host string, size int) result {
			body := io.MultiReader(strings.NewReader(strings.Repeat("x", size))) // The client cannot tell its length.
			return send(client, e.request(http.MethodPost, "https://"+host+"/", body))
		}

		for _, size := range []int{1, 300 << 10, lb.MaxBufferedBodyBytes} {
			e.equal("buffered body", post("a.test", size).body, fmt.Sprint(size, " ", size))
		}
		e.equal("streamed body", post("streamed.test", 10).body, "-1 10")

		before := requests.Load()
		e.equal("body above the limit", post("limited.test", limit+1), http.StatusRequestEntityTooLarge)
		e.equal("body at the limit", post("limited.test", limit).body, fmt.Sprint(limit, " ", limit))
		e.equal("requests that reached the backend", requests.Load()-before, 1)
	}
}

func TestEnvoyConnectsToBackendsWithAnyModernKey(t *testing.T) {
	e := newEnv(t, startEnvoy(t), 248)
	onCurve := func(curve elliptic.Curve) crypto.Signer {
		key, err := ecdsa.GenerateKey(curve, rand.Reader)
		check(t, err)
		return key
	}
	_, edwards, err := ed25519.GenerateKey(rand.Reader)
	check(t, err)

	backends := map[string]struct {
		key    crypto.Signer
		config *tls.Config
	}{
		"p384-tls12": {onCurve(elliptic.P384()), &tls.Config{MaxVersion: tls.VersionTLS12}},
		"only-p384":  {onCurve(elliptic.P256()), &tls.Config{CurvePreferences: []tls.CurveID{tls.CurveP384}}},
		"p521":       {onCurve(elliptic.P521()), &tls.Config{}},
		"ed25519":    {edwards, &tls.Config{}},
	}
	var hosts []*lb.Host
	for name, b := range backends {
		server := httptest.NewUnstartedServer(echo(name))
		server.TLS = b.config
		server.TLS.Certificates = []tls.Certificate{*e.certificate(name, b.key).Parsed}
		server.StartTLS()
		e.useServer(name, server, lb.Backend{TLS: true})
		hosts = append(hosts, e.host(name+".test", e.all(name)))
	}

	e.apply(hosts...)
	for name := range backends {
		e.equal(name, e.get("http://"+name+".test/"), name)
	}
}

func TestEnvoyTranslatesGRPCWeb(t *testing.T) {
	e := newEnv(t, startEnvoy(t), 248)
	pods := e.startPods(1)
	pods[0].setFault(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/grpc")
		echo("grpc")(w, r)
	})
	e.usePods("grpc", lb.Backend{HTTP2: true}, pods...)
	e.apply(e.host("a.test", e.all("grpc", func(r *lb.Rule) { r.GRPCWeb = true })))

	const message = "\x00\x00\x00\x00\x02hi"
	for _, http2 := range []bool{false, true} {
		call := func(contentType string) result {
			return send(e.client(http2), e.request(http.MethodPost, "https://a.test/stream", strings.NewReader(message), "Content-Type", contentType))
		}

		web := call("application/grpc-web+proto")
		check(t, web.err)
		e.equal("the backend's content type", web.Header.Get("Got-Content-Type"), "application/grpc")
		e.equal("the answer to a browser", web.body, message+"\x80\x00\x00\x00\x0fgrpc-status:0\r\n")
		e.equal("the answer to a native call", call("application/grpc").body, message)
	}
}

func TestEnvoyRefusesUpgradesWithABody(t *testing.T) {
	e := newEnvoyEnv(t, 234)
	bodies := make(chan string, 100)
	rule := e.all("web", bufferedUpTo(1000))
	rule.Backend = e.serveBackend(backendID("recorder"), func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies <- string(body)
	})
	unlimited := e.all("web", func(r *lb.Rule) { r.Backend = rule.Backend })
	e.apply(e.host("limited.test", rule), e.host("unlimited.test", unlimited))

	const (
		hidden  = "GET /hidden HTTP/1.1\r\nHost: unlimited.test\r\n\r\n"
		chunked = "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n"
		sized   = "Content-Length: 3\r\n\r\nabc"
	)
	for _, test := range []struct {
		protocol, rest string
		wantStatus     int
		wantBody       string
	}{
		{"foo", chunked, http.StatusBadRequest, ""},
		{"foo", sized, http.StatusBadRequest, ""},
		{"websocket", chunked + hidden, http.StatusBadRequest, ""},
		{"websocket0", chunked, http.StatusBadRequest, ""},
		{"websocket", fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(hidden), hidden), http.StatusBadRequest, ""},
		{"SPDY/3.1", "Content-Length: 0\r\n\r\n", http.StatusOK, ""},
		{"tcp", "\r\n", http.StatusOK, ""},
		{"h2c", chunked, http.StatusOK, "abc"},
		{"h2c", sized, http.StatusOK, "abc"},
	} {
		for _, host := range []string{"limited.test", "unlimited.test"} {
			request := fmt.Sprintf("POST / HTTP/1.1\r\nHost: %s\r\nConnection: Upgrade\r\nUpgrade: %s\r\n%s", host, test.protocol, test.rest)
			c := e.connect(e.plain.Bind)
			fmt.Fprint(c, request)
			status := readHeaders(c).status()
			e.equal(request, status, test.wantStatus)

			if status == http.StatusOK {
				e.equal("the body of "+request, <-bodies, test.wantBody)
			} else if _, err := io.ReadAll(c); err != nil {
				t.Fatalf("the connection stays open after %q: %v", request, err)
			}
			e.equal("further requests at the backend", len(bodies), 0)
		}
	}
}
