//go:build long

package layer7test

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	discoveryv3 "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// A timeout above longestWait is replaced with shortTimeout, which is also the value of those that rules set.
	longestWait  = 90 * time.Second
	shortTimeout = 8 * time.Second
)

// timeoutCase tests a row of the reference.
type timeoutCase struct {
	// wait returns the status of a request whose peer takes the given time, or 0 if its connection has ended.
	wait func(e *env, delay time.Duration) int
	// expired is the result above the limit.
	expired int
	// margin is the distance from the limit, if that is not two seconds.
	margin time.Duration
}

func TestDocumentedTimeouts(t *testing.T) {
	cases := map[string]timeoutCase{
		"Wait for the first bytes":                   {wait: delayFirstBytes},
		"Wait for the TLS handshake":                 {wait: delayHandshake},
		"Wait for a request's headers":               {wait: delayHeaders, expired: 408},
		"Idle time between requests":                 {wait: delaySecondRequest},
		"Age of an HTTP connection, on Envoy":        {wait: delaySecondRequest},
		"Idle time of TLS passthrough, on Envoy":     {wait: delayPassthrough},
		"Connecting to a backend, by default":        {wait: delayConnection(0), expired: 502},
		"Time without data in a request, by default": {wait: delayResponse(func(*lb.Rule) {}), expired: 504},
		"Reuse of a connection to a node port":       {wait: delayReuse, expired: 410, margin: 1500 * time.Millisecond},
		"Mirrored request":                           {wait: delayMirror},
		"Wait for an authenticator":                  {wait: delayAuthenticator, expired: 500},
		// The pauses between the attempts are random.
		"Wait for a restarting proxy, with authentication": {wait: delayProxy, expired: 503, margin: 20 * time.Second},
	}
	limits := documentedLimits(t, "Timeouts", cases)

	for name, c := range map[string]timeoutCase{
		"chosen connect timeout": {wait: delayConnection(shortTimeout), expired: 502},
		"chosen request timeout": {wait: delayResponse(func(r *lb.Rule) { r.Timeout = shortTimeout }), expired: 504},
		"chosen idle timeout":    {wait: delayResponse(func(r *lb.Rule) { r.IdleTimeout = shortTimeout }), expired: 504},
		"chosen attempt timeout": {wait: delayResponse(func(r *lb.Rule) { r.Retry = &lb.Retry{AttemptTimeout: shortTimeout} }), expired: 504},
	} {
		cases[name] = c
		limits[name] = int64(shortTimeout)
	}

	// The cases only wait, so all run at once, whatever the value of -parallel. Their Envoys start in turn.
	var running sync.WaitGroup
	var starting sync.Mutex
	var addresses atomic.Uint32
	run := func(name string, offset time.Duration, want int) {
		t.Run(fmt.Sprint(name, " ", offset), func(t *testing.T) {
			starting.Lock()
			started := sync.OnceFunc(starting.Unlock)
			defer started()

			e, limit := newEnvoyEnv(t, addresses.Add(1)), time.Duration(limits[name])
			if limit > longestWait {
				e.shortenTimeout(limit)
				limit = shortTimeout
			}
			e.apply()
			started()
			e.equal("status", cases[name].wait(e, limit+offset), want)
		})
	}
	for name, c := range cases {
		margin := cmp.Or(c.margin, 2*time.Second)
		running.Go(func() { run(name, -margin, http.StatusOK) })
		running.Go(func() { run(name, margin, c.expired) })
	}
	running.Wait()
}

// statusOn returns the status of a request on c, or 0 if c cannot carry another one.
func statusOn(c net.Conn) int {
	writeRequest(c, "blue.test", "/")
	r := readHeaders(c)
	if r.err == nil && r.Close {
		return 0
	}
	return r.status()
}

func anyCertificate() *tls.Config {
	return &tls.Config{ServerName: "blue.test", InsecureSkipVerify: true}
}

func delayFirstBytes(e *env, delay time.Duration) int {
	e.apply(e.tenantHost(tenant, answerEmpty))
	plain, secure := e.connect(e.plain.Bind), tls.Client(e.connect(e.secure.Bind), anyCertificate())
	<-time.After(delay)
	code := statusOn(plain)
	e.equal("status with TLS", statusOn(secure), code)
	return code
}

func delayHandshake(e *env, delay time.Duration) int {
	e.apply(e.tenantHost(tenant, answerEmpty))
	config := anyCertificate()
	config.VerifyConnection = func(tls.ConnectionState) error {
		<-time.After(delay)
		return nil
	}
	return statusOn(tls.Client(e.connect(e.secure.Bind), config))
}

func delayHeaders(e *env, delay time.Duration) int {
	e.apply(e.tenantHost(tenant, answerEmpty))
	c := e.connect(e.plain.Bind)
	fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: blue.test\r\n")
	defer time.AfterFunc(delay, func() { fmt.Fprint(c, "\r\n") }).Stop()
	return readHeaders(c).status()
}

func (e *env) exchangeTwice(c net.Conn, pause time.Duration) int {
	e.equal("status of the first request", statusOn(c), http.StatusOK)
	<-time.After(pause)
	return statusOn(c)
}

func delaySecondRequest(e *env, delay time.Duration) int {
	e.apply(e.tenantHost(tenant, answerEmpty))
	return e.exchangeTwice(e.connect(e.plain.Bind), delay)
}

func delayPassthrough(e *env, delay time.Duration) int {
	e.backend("through", lb.Backend{TLS: true})
	e.apply(&lb.Host{Name: "blue.test", Tenant: tenant, Passthrough: []lb.Share{{Backend: backendID("through"), Weight: 1}}})
	return e.exchangeTwice(tls.Client(e.connect(e.secure.Bind), anyCertificate()), delay)
}

// delayReuse returns status 410 if the backend gets a second connection.
func delayReuse(e *env, delay time.Duration) int {
	var peer atomic.Value
	h := e.tenantHost(tenant, func(w http.ResponseWriter, r *http.Request) {
		if previous := peer.Swap(r.RemoteAddr); previous != nil && previous != r.RemoteAddr {
			w.WriteHeader(http.StatusGone)
		}
	})
	e.backends[h.Rules[0].Backend].NodePort = true
	e.apply(h)
	return e.exchangeTwice(e.connect(e.plain.Bind), delay)
}

// delayConnection delays the backend's TLS handshake, which counts as connecting.
func delayConnection(limit time.Duration) func(*env, time.Duration) int {
	return func(e *env, delay time.Duration) int {
		server := httptest.NewUnstartedServer(http.HandlerFunc(answerEmpty))
		server.Config.ErrorLog = log.New(io.Discard, "", 0)
		server.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			<-time.After(delay)
			return nil, nil
		}}
		server.StartTLS()
		defer server.Close()

		e.backends[backendID("slow")] = &layer7.Backend{
			Backend:   lb.Backend{TLS: true, ConnectTimeout: limit},
			Endpoints: []netip.AddrPort{netip.MustParseAddrPort(server.Listener.Addr().String())},
		}
		return e.statusFrom(e.host("blue.test", e.all("slow")), "/")
	}
}

func delayResponse(change func(*lb.Rule)) func(*env, time.Duration) int {
	return func(e *env, delay time.Duration) int {
		h := e.tenantHost(tenant, answerAfter(delay))
		change(h.Rules[0])
		e.backends[h.Rules[0].Backend].RuleRetries = true
		return e.statusFrom(h, "/")
	}
}

func delayMirror(e *env, delay time.Duration) int {
	ended := make(chan error, 8)
	mirror := e.serveBackend(backendID("mirror"), func(w http.ResponseWriter, r *http.Request) {
		answerAfter(delay)(w, r)
		ended <- r.Context().Err()
	})
	h := e.tenantHost(tenant, answerEmpty)
	h.Rules[0].Mirrors = []lb.Share{{Backend: mirror, Weight: 1_000_000}}
	e.equal("status of the original", e.statusFrom(h, "/"), http.StatusOK)

	select {
	case err := <-ended:
		if err != nil {
			return 0
		}
	case <-time.After(delay + timeout):
		e.Fatal("the mirror got no request")
	}
	return http.StatusOK
}

func delayAuthenticator(e *env, delay time.Duration) int {
	return e.statusFrom(e.authenticatedHost(tenant, answerAfter(delay)), "/")
}

func delayProxy(e *env, delay time.Duration) int {
	h := e.authenticatedHost(tenant, answerEmpty)
	e.apply(h)
	e.restart()
	c := e.begin(h.Name, "/")
	<-time.After(delay)
	e.apply(h)
	return readHeaders(c).status()
}

// shortenTimeout restarts Envoy behind a timeoutRelay. If the proxy configures another value than the
// documented one, nothing is shortened, and the case fails.
func (e *env) shortenTimeout(documented time.Duration) {
	proxy, err := grpc.NewClient("unix://"+e.runtimeFile("xds.sock"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(e.T, err)
	e.Cleanup(func() { proxy.Close() })
	socket, err := net.Listen("unix", e.runtimeFile("relay.sock"))
	check(e.T, err)

	server := grpc.NewServer()
	discoveryv3.RegisterAggregatedDiscoveryServiceServer(server, &timeoutRelay{proxy: proxy, documented: documented})
	go func() { _ = server.Serve(socket) }()
	e.Cleanup(server.Stop)

	e.crash()
	bootstrap := bytes.ReplaceAll(envoy.Bootstrap(e.runtimeFile("")), []byte("xds.sock"), []byte("relay.sock"))
	check(e.T, os.WriteFile(e.runtimeFile("envoy.json"), bootstrap, 0o600))
	e.recover()
}

// timeoutRelay passes the proxy's configuration to Envoy, with shortTimeout in place of one duration.
type timeoutRelay struct {
	discoveryv3.UnimplementedAggregatedDiscoveryServiceServer
	proxy      *grpc.ClientConn
	documented time.Duration
}

func (r *timeoutRelay) DeltaAggregatedResources(down discoveryv3.AggregatedDiscoveryService_DeltaAggregatedResourcesServer) error {
	up, err := discoveryv3.NewAggregatedDiscoveryServiceClient(r.proxy).DeltaAggregatedResources(down.Context())
	if err != nil {
		return err
	}
	go func() {
		for {
			request, err := down.Recv()
			if err != nil || up.Send(request) != nil {
				return
			}
		}
	}()

	for {
		response, err := up.Recv()
		if err != nil {
			return err
		}
		if err := protorange.Range(response.ProtoReflect(), r.shorten); err != nil {
			return err
		}
		if err := down.Send(response); err != nil {
			return err
		}
	}
}

func (r *timeoutRelay) shorten(path protopath.Values) error {
	if message, ok := path.Index(-1).Value.Interface().(protoreflect.Message); ok {
		if d, ok := message.Interface().(*durationpb.Duration); ok && d.AsDuration() == r.documented {
			d.Seconds = int64(shortTimeout.Seconds())
		}
	}
	return nil
}
