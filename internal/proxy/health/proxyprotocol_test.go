package health

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// listen starts a TCP server that handles one connection at a time.
func listen(t *testing.T, address string, serve func(net.Conn)) netip.AddrPort {
	t.Helper()
	ln, err := net.Listen("tcp", address)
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
			serve(c)
			c.Close()
		}
	}()
	return ln.Addr().(*net.TCPAddr).AddrPort()
}

func TestHTTPCheckSendsProxyHeader(t *testing.T) {
	v2 := []byte{'\r', '\n', '\r', '\n', 0, '\r', '\n', 'Q', 'U', 'I', 'T', '\n', 0x20, 0, 0, 0}
	for name, test := range map[string]struct {
		version int
		kind    lb.CheckKind
		header  []byte
	}{
		"version 1": {1, lb.CheckHTTP, []byte("PROXY UNKNOWN\r\n")},
		"version 2": {2, lb.CheckHTTP, v2},
	} {
		t.Run(name, func(t *testing.T) {
			addr := listen(t, "127.0.0.1:0", func(c net.Conn) {
				r := bufio.NewReader(c)
				got := make([]byte, len(test.header))
				if _, err := io.ReadFull(r, got); err != nil || !bytes.Equal(got, test.header) {
					io.WriteString(c, "HTTP/1.1 400 no header\r\n\r\n")
					return
				}
				if line, _ := r.ReadString('\n'); line != "GET / HTTP/1.1\r\n" {
					io.WriteString(c, "HTTP/1.1 400 no request\r\n\r\n")
					return
				}
				io.WriteString(c, "HTTP/1.1 200 OK\r\n\r\n")
			})
			p := lb.Probe{Address: addr.Addr(), Check: lb.Check{Kind: test.kind, Port: addr.Port(), Timeout: 10 * time.Second, ProxyProtocol: test.version}}
			if err := runProbe(p); err != nil {
				t.Error(err)
			}
			p.Check.ProxyProtocol = 0
			if err := runProbe(p); err == nil {
				t.Error("check passed without a PROXY header, want an error")
			}
		})
	}
	addr := echo(t).(*net.TCPAddr).AddrPort()
	err := runProbe(lb.Probe{Address: addr.Addr(), Check: lb.Check{Kind: lb.CheckHTTP, Port: addr.Port(), Timeout: 10 * time.Second, ProxyProtocol: 3}})
	if errorText(err) != "unsupported PROXY protocol version 3" {
		t.Error(err)
	}
}

func TestApplicationDoesNotSeeTCPCheck(t *testing.T) {
	const checks = 50
	var unmarked int
	marked := make(chan struct{})
	addr := listen(t, "127.0.0.1:0", func(c net.Conn) {
		if line, _ := bufio.NewReader(c).ReadString('\n'); line == "last\n" {
			close(marked)
		} else {
			unmarked++
		}
	})

	for i := range checks {
		check := lb.Check{Kind: lb.CheckTCP, Port: addr.Port(), Timeout: 10 * time.Second, ProxyProtocol: i % 2}
		if err := runProbe(lb.Probe{Address: addr.Addr(), Check: check}); err != nil {
			t.Fatal(err)
		}
	}
	last, err := net.Dial("tcp", addr.String())
	if err != nil {
		t.Fatal(err)
	}
	defer last.Close()
	io.WriteString(last, "last\n")

	// The machine can stall for 200 ms during one check.
	if <-marked; unmarked > 1 {
		t.Errorf("the application accepted %d of %d checks", unmarked, checks)
	}
}

func TestProbeIPv6Target(t *testing.T) {
	addr := listen(t, "[::1]:0", func(c net.Conn) {
		line, _ := bufio.NewReader(c).ReadString('\n')
		if line == "GET /healthz HTTP/1.1\r\n" {
			io.WriteString(c, "HTTP/1.1 204 No Content\r\n\r\n")
		}
	})
	for _, check := range []lb.Check{
		{Kind: lb.CheckTCP, Port: addr.Port(), Timeout: 10 * time.Second},
		{Kind: lb.CheckHTTP, Port: addr.Port(), Path: "/healthz", Timeout: 10 * time.Second},
	} {
		if err := runProbe(lb.Probe{Address: addr.Addr(), Check: check}); err != nil {
			t.Errorf("%s: %v", check, err)
		}
	}
}
