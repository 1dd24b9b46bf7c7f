//go:build e2e

package layer7test

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/seeds"
)

const (
	exchangeHeader = "X-Exchange"
	// disturbedHeader marks the exchanges that may fail.
	disturbedHeader = "x-disturbed"
	errorPageText   = "the error page"
	// hangTime is how long an exchange may take. Most take milliseconds.
	hangTime = 20 * time.Second
)

// TestBodiesAreExact sends random requests through random combinations of rule features. Each side must get
// exactly the other's body, or see a failure. An exchange that nobody disturbs must succeed. None may hang, and no
// server may see one of Envoy's own headers.
func TestBodiesAreExact(t *testing.T) {
	d := startEnvoy(t)
	seeds.Run(t, 3, func(t *testing.T, seed uint64) {
		const hosts, exchanges, clients = 30, 400, 4
		b := newBodyTest(newEnv(t, d, 243), seed, hosts)

		queue := make(chan *bodyExchange, exchanges)
		for number := range exchanges {
			x := b.randomExchange(number)
			b.exchanges = append(b.exchanges, x)
			queue <- x
		}
		close(queue)

		var running sync.WaitGroup
		for range clients {
			running.Go(func() { b.runClient(queue) })
		}
		running.Wait()

		for _, x := range b.exchanges {
			x.checkDeliveries(t)
		}
	})
}

type bodyTest struct {
	*env
	random *rand.Rand
	// data is the source of all bodies.
	data      []byte
	hosts     []*featureHost
	exchanges []*bodyExchange
}

// featureHost is a host with one rule, which has the named features.
type featureHost struct {
	name     string
	rule     *lb.Rule
	features []string
}

func (h *featureHost) has(feature string) bool { return slices.Contains(h.features, feature) }

// rules gives disturbed exchanges an HTTP/2 backend of their own. Go's server closes the whole connection if trailers
// arrive for a stream that it has reset, which would also fail the undisturbed exchanges on that connection.
func (h *featureHost) rules() []*lb.Rule {
	if !h.has("HTTP/2 backend") {
		return []*lb.Rule{h.rule}
	}

	disturbed := *h.rule
	disturbed.Headers = []lb.HeaderMatch{{Name: disturbedHeader, Value: "true"}}
	disturbed.Backend = backendID("disturbed-http2")
	return []*lb.Rule{&disturbed, h.rule}
}

func newBodyTest(e *env, seed uint64, hosts int) *bodyTest {
	b := &bodyTest{env: e, random: rand.New(rand.NewPCG(seed, 0)), data: make([]byte, 6<<20)}
	for i := range b.data {
		b.data[i] = byte(b.random.Uint32())
	}

	b.startServer("http1", lb.Backend{RuleRetries: true}, b.serveExchange)
	b.startServer("http2", lb.Backend{RuleRetries: true, HTTP2: true}, b.serveExchange)
	b.startServer("disturbed-http2", lb.Backend{RuleRetries: true, HTTP2: true}, b.serveExchange)
	b.startServer("mirror", lb.Backend{}, b.recordCopy)
	b.startServer("authenticator", lb.Backend{}, answerEmpty)
	b.startServer("body-authenticator", lb.Backend{}, b.recordCopy)
	b.startServer("pages", lb.Backend{}, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, errorPageText) })

	var all []*lb.Host
	for i := range hosts {
		h := b.randomHost(fmt.Sprintf("h%d.test", i))
		b.hosts = append(b.hosts, h)
		all = append(all, e.host(h.name, h.rules()...))
	}
	e.apply(all...)
	return b
}

func (b *bodyTest) startServer(name string, options lb.Backend, handler http.HandlerFunc) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for header := range r.Header {
			if strings.HasPrefix(strings.ToLower(header), lb.EnvoyHeaderPrefix) {
				b.Errorf("the server %s got the header %s", name, header)
			}
		}
		handler(w, r)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()

	b.useServer(name, server, options)
	b.Cleanup(server.CloseClientConnections)
	b.backends[backendID(name)].MaxMirrored = 100
}

func (b *bodyTest) oneIn(n int) bool { return b.random.IntN(n) == 0 }

func pick[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

// randomHost combines only what translate does.
func (b *bodyTest) randomHost(name string) *featureHost {
	h := &featureHost{name: name, rule: b.all("http1")}
	add := func(feature string, rarity int, change func(*lb.Rule)) {
		if b.oneIn(rarity) {
			h.features = append(h.features, feature)
			change(h.rule)
		}
	}

	add("HTTP/2 backend", 4, func(r *lb.Rule) { r.Backend = backendID("http2") })
	if h.has("HTTP/2 backend") {
		add("gRPC-Web", 2, func(r *lb.Rule) { r.GRPCWeb = true })
	}
	add("limit", 2, func(r *lb.Rule) { r.MaxBodyBytes = pick[int64](b.random, 100<<10, 1<<20, 2<<20, 4<<20) })
	if !h.has("HTTP/2 backend") && lb.CanBuffer(h.rule.MaxBodyBytes) {
		add("buffer", 1, func(r *lb.Rule) { r.BufferBody = true })
	}
	add("retry", 3, func(r *lb.Rule) {
		r.Retry = &lb.Retry{Attempts: 2, Statuses: []int{http.StatusBadGateway}, IdempotentOnly: b.oneIn(2)}
		r.Retry.AttemptTimeout = pick(b.random, 0, time.Minute)
	})
	add("mirror", 4, func(r *lb.Rule) { r.Mirrors = []lb.Share{{Backend: backendID("mirror"), Weight: 1_000_000}} })
	add("error pages", 3, func(r *lb.Rule) {
		r.ErrorPages = &lb.ErrorPages{Backend: backendID("pages"), Statuses: []int{404, 413, 503}, IncludeRefusals: b.oneIn(2)}
	})
	add("authenticator", 4, func(r *lb.Rule) { r.ExternalAuth = &lb.ExternalAuth{Backend: backendID("authenticator")} })
	add("body authenticator", 10, func(r *lb.Rule) {
		r.ExternalAuth = &lb.ExternalAuth{
			Backend:        backendID("body-authenticator"),
			Forward:        true,
			AllowedHeaders: []string{strings.ToLower(exchangeHeader)},
			MaxBodyBytes:   65535,
		}
	})
	add("client limits", 4, func(r *lb.Rule) { r.ClientLimits = &lb.ClientLimits{ConcurrentRequests: 1000} })
	add("compression", 4, func(r *lb.Rule) { r.Compression.Gzip = true })
	add("rewrite", 4, func(r *lb.Rule) { r.RewritePrefix = "/inner" })
	if h.rule.ErrorPages == nil {
		add("other host", 4, func(r *lb.Rule) { r.RewriteHostname = "inner.test" })
	}
	add("timeout", 4, func(r *lb.Rule) { r.Timeout = time.Minute })
	add("CORS", 4, func(r *lb.Rule) { r.CORS = &lb.CORS{AllowOrigins: []string{"*"}} })
	return h
}

// message describes how one side sends a body.
type message struct {
	body []byte
	// pieces holds the sizes of the first writes. The rest follows at once.
	pieces                []int
	hasLength, hasTrailer bool
	// If aborts is true, the sender gives up after abortAt bytes.
	aborts  bool
	abortAt int
}

func (m message) String() string {
	return fmt.Sprintf("{%d bytes, pieces %v, length %t, trailer %t, aborts %t at %d}",
		len(m.body), m.pieces, m.hasLength, m.hasTrailer, m.aborts, m.abortAt)
}

func (b *bodyTest) randomMessage(sizes ...int) message {
	size := pick(b.random, sizes...)
	start := b.random.IntN(len(b.data) - size)
	m := message{body: b.data[start : start+size], hasLength: b.oneIn(3), hasTrailer: b.oneIn(2)}
	for range b.random.IntN(4) {
		m.pieces = append(m.pieces, pick(b.random, 1, 100, 16<<10, 1<<20))
	}
	if size > 0 && b.oneIn(8) {
		m.aborts = true
		m.abortAt = pick(b.random, 0, size-1, b.random.IntN(size))
	}
	return m
}

var errAborted = errors.New("the test aborts this body")

// reader returns the body in its pieces.
func (m message) reader() io.Reader {
	rest := m.body
	if m.aborts {
		rest = rest[:m.abortAt]
	}

	var parts []io.Reader
	for _, size := range append(slices.Clone(m.pieces), len(rest)) {
		size = min(size, len(rest))
		parts = append(parts, bytes.NewReader(rest[:size]))
		rest = rest[size:]
	}
	if m.aborts {
		parts = append(parts, abortingReader{})
	}
	return io.MultiReader(parts...)
}

type abortingReader struct{}

func (abortingReader) Read([]byte) (int, error) { return 0, errAborted }

// verify returns an error unless the result of reading m is exact, or is a visible failure after a correct start.
func (m message) verify(got []byte, readErr error) error {
	switch {
	case !bytes.HasPrefix(m.body, got):
		return fmt.Errorf("got %d bytes that are not the start of the body (error: %v)", len(got), readErr)
	case readErr == nil && len(got) < len(m.body):
		return fmt.Errorf("got only %d bytes, and no error", len(got))
	}
	return nil
}

// backendFault is what a backend does with the first attempt of a request.
type backendFault string

const (
	noFault         backendFault = ""
	answersEarly    backendFault = "answers before it reads"
	resetsEarly     backendFault = "resets before it reads"
	resetsLate      backendFault = "resets after it has read"
	asksForRetry    backendFault = "answers 502 after it has read"
	asksForRetryNow backendFault = "answers 502 before it reads"
)

// bodyExchange is one request, with its response.
type bodyExchange struct {
	number            int
	host              *featureHost
	method            string
	http2, expects    bool
	request, response message
	status            int
	fault             backendFault
	// grpcWeb is the content type of a gRPC-Web call, or empty.
	grpcWeb string

	mu       sync.Mutex
	attempts int
	// completed counts the attempts in which the backend has read the whole request.
	completed int
	problems  []error
}

func (x *bodyExchange) String() string {
	return fmt.Sprintf("exchange %d: %s with %q and limit %d, HTTP/2 %t, Expect %t, gRPC-Web %q, request %v, "+
		"backend fault %q, status %d, response %v",
		x.number, x.method, x.host.features, x.host.rule.MaxBodyBytes, x.http2, x.expects, x.grpcWeb, x.request,
		x.fault, x.status, x.response)
}

func (b *bodyTest) randomExchange(number int) *bodyExchange {
	x := &bodyExchange{
		number:   number,
		host:     pick(b.random, b.hosts...),
		method:   pick(b.random, http.MethodPost, http.MethodPost, http.MethodPut, http.MethodDelete),
		http2:    b.oneIn(2),
		expects:  b.oneIn(5),
		request:  b.randomMessage(0, 1, 1000, 32<<10, 70_000, 100<<10, 1<<20, 1<<20+1, 2<<20, 2<<20+1, 2300<<10, 5<<20),
		response: b.randomMessage(0, 0, 1, 1000, 70_000, 1<<20, 3<<20),
		status:   pick(b.random, http.StatusOK, http.StatusOK, http.StatusOK, http.StatusNotFound),
	}
	if b.oneIn(4) {
		x.fault = pick(b.random, answersEarly, resetsEarly, resetsLate, asksForRetry, asksForRetryNow)
	}
	if x.host.has("gRPC-Web") && !b.oneIn(4) {
		b.makeGRPCWebCall(x)
	}
	return x
}

func (x *bodyExchange) exceedsLimit() bool {
	size, rule := int64(len(x.request.body)), x.host.rule
	if x.host.has("body authenticator") && size >= int64(rule.ExternalAuth.MaxBodyBytes) {
		return true
	}
	return rule.MaxBodyBytes > 0 && size > rule.MaxBodyBytes
}

// isDisturbed reports whether the exchange may fail.
func (x *bodyExchange) isDisturbed() bool {
	return x.request.aborts || x.response.aborts || x.fault != noFault || x.exceedsLimit()
}

// canBeAnsweredEarly reports whether the backend has the whole body before the proxy has the end of the request. The
// proxy then keeps the backend's error instead of fetching a page.
func (x *bodyExchange) canBeAnsweredEarly() bool { return x.http2 && x.request.hasLength }

func (b *bodyTest) exchangeOf(r *http.Request) *bodyExchange {
	number, _ := strconv.Atoi(r.Header.Get(exchangeHeader))
	return b.exchanges[number]
}

// receive reads and checks a request's body, and reports whether it is complete.
func (x *bodyExchange) receive(r *http.Request) bool {
	got, err := io.ReadAll(r.Body)

	x.mu.Lock()
	defer x.mu.Unlock()
	if problem := x.request.verify(got, err); problem != nil {
		x.problems = append(x.problems, problem)
	}
	return err == nil
}

func (b *bodyTest) recordCopy(_ http.ResponseWriter, r *http.Request) { b.exchangeOf(r).receive(r) }

func (b *bodyTest) serveExchange(w http.ResponseWriter, r *http.Request) {
	x := b.exchangeOf(r)
	x.mu.Lock()
	x.attempts++
	fault := x.fault
	if x.attempts > 1 {
		fault = noFault
	}
	x.mu.Unlock()

	if fault == noFault || fault == resetsLate || fault == asksForRetry {
		if !x.receive(r) {
			panic(http.ErrAbortHandler)
		}
		x.mu.Lock()
		x.completed++
		x.mu.Unlock()
	}

	switch fault {
	case resetsEarly, resetsLate:
		panic(http.ErrAbortHandler)
	case asksForRetry, asksForRetryNow:
		w.WriteHeader(http.StatusBadGateway)
	default:
		x.respond(w)
	}
}

func (x *bodyExchange) respond(w http.ResponseWriter) {
	if x.grpcWeb != "" {
		x.respondWithGRPC(w)
		return
	}

	m := x.response
	w.Header().Set(exchangeHeader, fmt.Sprint(x.number))
	w.Header().Set("Content-Type", "text/plain")
	if m.hasLength {
		w.Header().Set("Content-Length", fmt.Sprint(len(m.body)))
	}
	if m.hasTrailer {
		w.Header().Set("Trailer", "X-Sum")
	}
	w.WriteHeader(x.status)

	if _, err := io.Copy(flushingWriter{w}, m.reader()); err != nil {
		panic(http.ErrAbortHandler)
	}
	if m.hasTrailer {
		w.Header().Set("X-Sum", "1")
	}
}

type flushingWriter struct{ http.ResponseWriter }

func (w flushingWriter) Write(p []byte) (int, error) {
	n, err := w.ResponseWriter.Write(p)
	return n, errors.Join(err, http.NewResponseController(w.ResponseWriter).Flush())
}

// runClient reuses its connections until an exchange may have closed them.
func (b *bodyTest) runClient(queue <-chan *bodyExchange) {
	clients := map[bool]*http.Transport{}
	for x := range queue {
		if clients[x.http2] == nil {
			clients[x.http2] = b.client(x.http2)
			clients[x.http2].ExpectContinueTimeout = 2 * hangTime
		}

		if err := x.run(b.Context(), clients[x.http2]); err != nil {
			b.Errorf("%v\n\tthe client: %v", x, err)
		}
		if x.isDisturbed() {
			clients[x.http2].CloseIdleConnections()
			delete(clients, x.http2)
		}
	}
}

func (x *bodyExchange) newRequest(ctx context.Context) *http.Request {
	sent := x.request
	if x.grpcWeb == grpcWebText {
		sent.body = base64.StdEncoding.AppendEncode(nil, sent.body)
	}

	r, _ := http.NewRequestWithContext(ctx, x.method, "https://"+x.host.name+"/", sent.reader())
	r.Header.Set(exchangeHeader, fmt.Sprint(x.number))
	r.Header.Set(disturbedHeader, fmt.Sprint(x.isDisturbed()))
	r.Header.Set("Accept-Encoding", "gzip")
	r.Header.Set("X-Envoy-Max-Retries", "9")
	r.ContentLength = -1
	if x.request.hasLength {
		r.ContentLength = int64(len(sent.body))
	}
	if r.ContentLength == 0 {
		r.Body = http.NoBody // Go's client would then announce a trailer, and never send it.
	} else if x.request.hasTrailer {
		r.Trailer = http.Header{"X-Sum": {"1"}}
	}
	if x.grpcWeb != "" {
		r.Header.Set("Content-Type", x.grpcWeb)
		r.Header.Set("Accept", x.grpcWeb)
	}
	if x.expects {
		r.Header.Set("Expect", "100-continue")
	}
	return r
}

// run sends the request, and returns what is wrong with the response.
func (x *bodyExchange) run(ctx context.Context, client *http.Transport) error {
	ctx, cancel := context.WithTimeout(ctx, hangTime)
	defer cancel()

	var got []byte
	response, err := client.RoundTrip(x.newRequest(ctx))
	if err == nil {
		got, err = readDecoded(response)
	}
	if ctx.Err() != nil {
		return fmt.Errorf("it hangs, after %d bytes of the response", len(got))
	}

	isFromBackend := response != nil && response.Header.Get(exchangeHeader) == fmt.Sprint(x.number)
	if isFromBackend && x.grpcWeb != "" {
		got, err = x.decodeGRPCWeb(got, err)
	}
	wantsPage := x.host.has("error pages") && x.status == http.StatusNotFound
	switch {
	case isFromBackend && response.StatusCode != x.status:
		return fmt.Errorf("got status %d", response.StatusCode)
	case isFromBackend && (x.isDisturbed() || err == nil && (!wantsPage || x.canBeAnsweredEarly())):
		return x.response.verify(got, err)
	case x.isDisturbed():
		return nil
	case err != nil:
		return err
	case !wantsPage || string(got) != errorPageText:
		return fmt.Errorf("got status %d with %.40q", response.StatusCode, got)
	}
	return nil
}

func readDecoded(response *http.Response) ([]byte, error) {
	defer response.Body.Close()
	if response.Header.Get("Content-Encoding") != "gzip" {
		return io.ReadAll(response.Body)
	}
	decoded, err := gzip.NewReader(response.Body)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(decoded)
}

func (x *bodyExchange) checkDeliveries(t *testing.T) {
	x.mu.Lock()
	defer x.mu.Unlock()

	switch {
	case len(x.problems) > 0:
		t.Errorf("%v\n\ta server: %v", x, errors.Join(x.problems...))
	case x.completed > 0 && x.exceedsLimit():
		t.Errorf("%v\n\tthe backend got a complete body above the limit", x)
	case x.completed != 1 && !x.isDisturbed():
		t.Errorf("%v\n\tthe backend got the body %d times, want once", x, x.completed)
	}
}
