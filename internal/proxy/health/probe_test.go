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

	"fairlead.dev/fairlead/internal/model/lb"
)

// respond is an HTTP handler that returns the status code or behavior named in the path.
func respond(w http.ResponseWriter, r *http.Request) {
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

func TestRunProbe(t *testing.T) {
	plainServer, tlsServer := httptest.NewServer(http.HandlerFunc(respond)), httptest.NewUnstartedServer(http.HandlerFunc(respond))
	tlsServer.Config.ErrorLog = log.New(io.Discard, "", 0)
	tlsServer.StartTLS()
	defer plainServer.Close()
	defer tlsServer.Close()
	echoAddr := echo(t)
	gone, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	gone.Close()

	for _, test := range []struct {
		name            string
		kind            lb.CheckKind
		addr            net.Addr
		path            string
		additionalCodes string
		err             string
	}{
		{name: "open port", kind: lb.CheckTCP, addr: plainServer.Listener.Addr()},
		{name: "closed port", kind: lb.CheckTCP, addr: gone.Addr(), err: "connecting: connection refused"},
		{name: "200", kind: lb.CheckHTTP, addr: plainServer.Listener.Addr()},
		{name: "a redirect is not followed", kind: lb.CheckHTTP, addr: plainServer.Listener.Addr(), path: "/302"},
		{name: "large response", kind: lb.CheckHTTP, addr: plainServer.Listener.Addr(), path: "/big"},
		{name: "503", kind: lb.CheckHTTP, addr: plainServer.Listener.Addr(), path: "/503", err: "status 503"},
		{name: "403", kind: lb.CheckHTTP, addr: plainServer.Listener.Addr(), path: "/403", err: "status 403"},
		{name: "403 accepted", kind: lb.CheckHTTP, addr: plainServer.Listener.Addr(), path: "/403", additionalCodes: "401,403"},
		{name: "status codes must match exactly", kind: lb.CheckHTTP, addr: plainServer.Listener.Addr(), path: "/403", additionalCodes: "40,4030", err: "status 403"},
		{name: "no response", kind: lb.CheckHTTP, addr: plainServer.Listener.Addr(), path: "/hang", err: "reading the response: timed out"},
		{name: "non-HTTP response", kind: lb.CheckHTTP, addr: echoAddr, err: "malformed HTTP response"},
		{name: "request smuggling", kind: lb.CheckHTTP, addr: plainServer.Listener.Addr(), path: "/ HTTP/1.1\r\n\r\nDELETE /", err: `invalid health check path "/ HTTP/1.1\r\n\r\nDELETE /"`},
		{name: "https with untrusted certificate", kind: lb.CheckHTTPS, addr: tlsServer.Listener.Addr()},
		{name: "https 503", kind: lb.CheckHTTPS, addr: tlsServer.Listener.Addr(), path: "/503", err: "status 503"},
		{name: "https 403 accepted", kind: lb.CheckHTTPS, addr: tlsServer.Listener.Addr(), path: "/403", additionalCodes: "403"},
		{name: "https to plain http", kind: lb.CheckHTTPS, addr: plainServer.Listener.Addr(), err: "TLS handshake: tls: first record does not look like a TLS handshake"},
		{name: "http to https", kind: lb.CheckHTTP, addr: tlsServer.Listener.Addr(), err: "status 400"},
		{name: "unknown", kind: "GRPC", addr: plainServer.Listener.Addr(), err: `unsupported health check type "GRPC"`},
	} {
		t.Run(test.name, func(t *testing.T) {
			addr := test.addr.(*net.TCPAddr).AddrPort()
			timeout := 10 * time.Second // The TLS handshake can be slow on a busy machine.
			if strings.HasSuffix(test.err, "timed out") {
				timeout = 300 * time.Millisecond
			}
			err := runProbe(lb.Probe{Address: addr.Addr(), Check: lb.Check{
				Kind: test.kind, Port: addr.Port(), Path: test.path, AdditionalStatusCodes: test.additionalCodes, Timeout: timeout,
			}})
			if got := errorText(err); got != test.err {
				t.Errorf("got %q, want %q", got, test.err)
			}
		})
	}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// A lenient check passes if the target uses another protocol or rejects the client or path. It
// fails if the target hangs or returns a 5xx status.
func TestLenientCheckFallsBackToTCP(t *testing.T) {
	plainServer, tlsServer := httptest.NewServer(http.HandlerFunc(respond)), httptest.NewTLSServer(http.HandlerFunc(respond))
	defer plainServer.Close()
	defer tlsServer.Close()
	mutual := httptest.NewUnstartedServer(http.HandlerFunc(respond))
	mutual.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	mutual.StartTLS()
	defer mutual.Close()
	hangs, err := net.Listen("tcp4", "127.0.0.1:0") // The kernel completes the TCP handshake, but the server never reads.
	if err != nil {
		t.Fatal(err)
	}
	defer hangs.Close()
	for name, c := range map[string]struct {
		addr      net.Addr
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
		addr := c.addr.(*net.TCPAddr).AddrPort()
		got := errorText(newChecker(Options{}, runProbe).CheckOnce(lb.Probe{Address: addr.Addr(), Check: lb.Check{Kind: lb.CheckHTTPS, Port: addr.Port(), Path: c.path, Timeout: timeout, Lenient: true}}))
		if got != c.err {
			t.Errorf("%s: got %q, want %q", name, got, c.err)
		}
	}
}

// Even with Check.Lenient, a check times out if the target reads the request but never responds.
func TestLenientCheckResponseTimeout(t *testing.T) {
	certSource := httptest.NewTLSServer(http.NotFoundHandler())
	certSource.Close()
	certificates := certSource.TLS.Certificates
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
		err := probeConn(near, "10.0.0.1:6443", lb.Check{Kind: lb.CheckHTTPS, Path: "/readyz", Timeout: 3 * time.Second, Lenient: true}, began.Add(3*time.Second))
		if got := errorText(err); got != "reading the response: timed out" {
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

// An HTTP check that can fall back to TCP (a lenient check) must detect an unreachable target as
// quickly as a TCP check, even with a long response timeout.
func TestLenientCheckConnectTimeout(t *testing.T) {
	for _, c := range []struct {
		check lb.Check
		want  time.Duration
	}{
		{lb.Check{Kind: lb.CheckHTTPS, Timeout: 3 * time.Second, Lenient: true}, time.Second},
		{lb.Check{Kind: lb.CheckHTTPS, Timeout: 500 * time.Millisecond, Lenient: true}, 500 * time.Millisecond},
		{lb.Check{Kind: lb.CheckHTTPS, Timeout: 3 * time.Second}, 3 * time.Second},
	} {
		if got := connectTimeout(c.check); got != c.want {
			t.Errorf("%+v: got connect timeout %s, want %s", c.check, got, c.want)
		}
	}
}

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
	server := httptest.NewServer(http.HandlerFunc(respond))
	defer server.Close()
	addr := server.Listener.Addr().(*net.TCPAddr).AddrPort()
	for _, kind := range []lb.CheckKind{lb.CheckTCP, lb.CheckHTTP} {
		b.Run(string(kind), func(b *testing.B) {
			for b.Loop() {
				if err := runProbe(lb.Probe{Address: addr.Addr(), Check: lb.Check{Kind: kind, Port: addr.Port(), Timeout: time.Second}}); err != nil {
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
	wanted := singleTenant(probes...)
	for b.Loop() {
		c.SetProbes(wanted)
	}
}
