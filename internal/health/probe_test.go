package health

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/lb"
)

// respond is an HTTP handler that returns the status code or behavior named in the path.
func answer(w http.ResponseWriter, r *http.Request) {
	switch strings.TrimPrefix(r.URL.Path, "/") {
	case "":
		w.WriteHeader(http.StatusOK)
	case "302":
		http.Redirect(w, r, "/503", http.StatusFound)
	case "403":
		w.WriteHeader(http.StatusForbidden)
	case "404":
		w.WriteHeader(http.StatusNotFound)
	case "503":
		w.WriteHeader(http.StatusServiceUnavailable)
	case "hang":
		<-r.Context().Done()
	case "big":
		w.Header().Set("X-Big", strings.Repeat("x", 1<<16))
		io.WriteString(w, strings.Repeat("x", 1<<20))
	}
}

func TestAsk(t *testing.T) {
	plainServer, tlsServer := httptest.NewServer(http.HandlerFunc(answer)), httptest.NewUnstartedServer(http.HandlerFunc(answer))
	tlsServer.Config.ErrorLog = log.New(io.Discard, "", 0)
	tlsServer.StartTLS()
	defer plainServer.Close()
	defer tlsServer.Close()
	silent := echo(t)
	gone, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	gone.Close()

	for _, test := range []struct {
		name  string
		kind  lb.CheckKind
		of    net.Addr
		path  string
		alive string
		err   string
	}{
		{name: "open port", kind: lb.CheckTCP, of: plainServer.Listener.Addr()},
		{name: "closed port", kind: lb.CheckTCP, of: gone.Addr(), err: "connecting: connection refused"},
		{name: "200", kind: lb.CheckHTTP, of: plainServer.Listener.Addr()},
		{name: "a redirect is not followed", kind: lb.CheckHTTP, of: plainServer.Listener.Addr(), path: "/302"},
		{name: "large response", kind: lb.CheckHTTP, of: plainServer.Listener.Addr(), path: "/big"},
		{name: "503", kind: lb.CheckHTTP, of: plainServer.Listener.Addr(), path: "/503", err: "status 503"},
		{name: "403", kind: lb.CheckHTTP, of: plainServer.Listener.Addr(), path: "/403", err: "status 403"},
		{name: "403 accepted", kind: lb.CheckHTTP, of: plainServer.Listener.Addr(), path: "/403", alive: "401,403"},
		{name: "status codes must match exactly", kind: lb.CheckHTTP, of: plainServer.Listener.Addr(), path: "/403", alive: "40,4030", err: "status 403"},
		{name: "no response", kind: lb.CheckHTTP, of: plainServer.Listener.Addr(), path: "/hang", err: "reading the response: timed out"},
		{name: "non-HTTP response", kind: lb.CheckHTTP, of: silent, err: "malformed HTTP response"},
		{name: "request smuggling", kind: lb.CheckHTTP, of: plainServer.Listener.Addr(), path: "/ HTTP/1.1\r\n\r\nDELETE /", err: `invalid health check path "/ HTTP/1.1\r\n\r\nDELETE /"`},
		{name: "https with untrusted certificate", kind: lb.CheckHTTPS, of: tlsServer.Listener.Addr()},
		{name: "https 503", kind: lb.CheckHTTPS, of: tlsServer.Listener.Addr(), path: "/503", err: "status 503"},
		{name: "https 403 accepted", kind: lb.CheckHTTPS, of: tlsServer.Listener.Addr(), path: "/403", alive: "403"},
		{name: "https to plain http", kind: lb.CheckHTTPS, of: plainServer.Listener.Addr(), err: "TLS handshake: tls: first record does not look like a TLS handshake"},
		{name: "http to https", kind: lb.CheckHTTP, of: tlsServer.Listener.Addr(), err: "status 400"},
		{name: "unknown", kind: "GRPC", of: plainServer.Listener.Addr(), err: `unsupported health check type "GRPC"`},
	} {
		t.Run(test.name, func(t *testing.T) {
			where := test.of.(*net.TCPAddr).AddrPort()
			timeout := 10 * time.Second // The TLS handshake can be slow on a busy machine.
			if strings.HasSuffix(test.err, "timed out") {
				timeout = 300 * time.Millisecond
			}
			err := ask(lb.Probe{Address: where.Addr(), Check: lb.Check{
				Kind: test.kind, Port: where.Port(), Path: test.path, Alive: test.alive, Timeout: timeout,
			}})
			if got := text(err); got != test.err {
				t.Errorf("got %q, want %q", got, test.err)
			}
		})
	}
}

func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// A lenient check passes if the target uses another protocol or rejects the client or path. It
// fails if the target hangs or returns a 5xx status.
func TestALenientCheckFallsBackToTCP(t *testing.T) {
	plainServer, tlsServer := httptest.NewServer(http.HandlerFunc(answer)), httptest.NewTLSServer(http.HandlerFunc(answer))
	defer plainServer.Close()
	defer tlsServer.Close()
	mutual := httptest.NewUnstartedServer(http.HandlerFunc(answer))
	mutual.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	mutual.StartTLS()
	defer mutual.Close()
	hangs, err := net.Listen("tcp4", "127.0.0.1:0") // The kernel completes the TCP handshake, but the server never reads.
	if err != nil {
		t.Fatal(err)
	}
	defer hangs.Close()
	for name, c := range map[string]struct {
		of        net.Addr
		path, err string
	}{
		"ready":                {tlsServer.Listener.Addr(), "/", ""},
		"anonymous forbidden":  {tlsServer.Listener.Addr(), "/403", ""},
		"not ready":            {tlsServer.Listener.Addr(), "/503", "status 503"},
		"client cert required": {mutual.Listener.Addr(), "/", ""},
		"path not found":       {tlsServer.Listener.Addr(), "/404", ""},
		"plain HTTP":           {plainServer.Listener.Addr(), "/503", ""},
		"not HTTP":             {echo(t), "/", ""},
		"hangs":                {hangs.Addr(), "/", "TLS handshake: timed out"},
	} {
		timeout := 10 * time.Second
		if c.err == "TLS handshake: timed out" {
			timeout = 300 * time.Millisecond
		}
		where := c.of.(*net.TCPAddr).AddrPort()
		got := text(ask(lb.Probe{Address: where.Addr(), Check: lb.Check{Kind: lb.CheckHTTPS, Port: where.Port(), Path: c.path, Timeout: timeout, Lenient: true}}))
		if got != c.err {
			t.Errorf("%s: got %q, want %q", name, got, c.err)
		}
	}
}

// A lenient check times out if the target reads the request but never responds.
func TestALenientCheckWaitsForTheAnswerNoLongerThanItsTimeout(t *testing.T) {
	has := httptest.NewTLSServer(http.NotFoundHandler())
	has.Close()
	certificates := has.TLS.Certificates
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer near.Close()
		taken := make(chan error, 1)
		go func() {
			server := tls.Server(far, &tls.Config{Certificates: certificates, SessionTicketsDisabled: true}) // Sending tickets would block on the unbuffered pipe.
			r, err := http.ReadRequest(bufio.NewReader(server))
			if err == nil && r.URL.Path != "/readyz" {
				err = errors.New("unexpected request path " + r.URL.Path)
			}
			taken <- err
		}()
		began := time.Now()
		err := verdict(near, "10.0.0.1:6443", lb.Check{Kind: lb.CheckHTTPS, Path: "/readyz", Timeout: 3 * time.Second, Lenient: true}, began.Add(3*time.Second))
		if got := text(err); got != "reading the response: timed out" {
			t.Errorf("got %q, want a response timeout", got)
		}
		if got := time.Since(began); got != 3*time.Second { // The fake clock makes the duration exact.
			t.Errorf("timed out after %s, want 3s", got)
		}
		if err := <-taken; err != nil {
			t.Error(err)
		}
	})
}

// A lenient check must detect a dead target as quickly as a TCP check, even with a long response
// timeout.
func TestALenientCheckConnectsWithinASecond(t *testing.T) {
	for _, c := range []struct {
		check lb.Check
		want  time.Duration
	}{
		{lb.Check{Kind: lb.CheckHTTPS, Timeout: 3 * time.Second, Lenient: true}, time.Second},
		{lb.Check{Kind: lb.CheckHTTPS, Timeout: 500 * time.Millisecond, Lenient: true}, 500 * time.Millisecond},
		{lb.Check{Kind: lb.CheckHTTPS, Timeout: 3 * time.Second}, 3 * time.Second},
	} {
		if d := dialer(c.check); d.Timeout != c.want {
			t.Errorf("%+v: got connect timeout %s, want %s", c.check, d.Timeout, c.want)
		}
	}
}

// echo starts a TCP echo server and returns its address.
func echo(t *testing.T) net.Addr {
	ln, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				io.Copy(c, c)
			}()
		}
	}()
	return ln.Addr()
}

// BenchmarkCheck measures one check, including the time spent in the kernel and the server.
func BenchmarkCheck(b *testing.B) {
	server := httptest.NewServer(http.HandlerFunc(answer))
	defer server.Close()
	where := server.Listener.Addr().(*net.TCPAddr).AddrPort()
	for _, kind := range []lb.CheckKind{lb.CheckTCP, lb.CheckHTTP} {
		b.Run(string(kind), func(b *testing.B) {
			for b.Loop() {
				if err := ask(lb.Probe{Address: where.Addr(), Check: lb.Check{Kind: kind, Port: where.Port(), Timeout: time.Second}}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkSetProbes measures SetProbes with 10,000 unchanged probes.
func BenchmarkSetProbes(b *testing.B) {
	c := newChecker(Options{}, func(lb.Probe) error { return nil })
	defer c.Close()
	var probes []lb.Probe
	for i := range 10_000 {
		probes = append(probes, lb.Probe{
			Address: netip.AddrFrom4([4]byte{10, 0, byte(i % 50), 1}),
			Check:   lb.Check{Kind: lb.CheckTCP, Port: uint16(1000 + i/50), Interval: time.Hour},
		})
	}
	wanted := shop(probes...)
	for b.Loop() {
		c.SetProbes(wanted)
	}
}
