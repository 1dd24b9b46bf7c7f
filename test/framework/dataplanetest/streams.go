package dataplanetest

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// streamScenarios returns the conformance tests for what happens within a TCP connection: large transfers,
// half-closes, idle timeouts and the PROXY protocol header.
func streamScenarios() []scenario {
	return []scenario{
		{
			name: "BigStreams", description: "Large uploads and downloads arrive intact", targets: 1,
			requires: func() []service { return []service{web(m(1))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(web(m(1)))
				for range 2 {
					c := w.dial(vip(1, 80))
					verifyUpload(w, c, 64<<20)
					c = w.dial(vip(1, 80))
					verifyDownload(w, c)
				}
			},
		},
		{
			name: "HalfClosed", description: "Either side can half-close a TCP connection", targets: 1,
			requires: func() []service { return []service{web(m(1))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(web(m(1)))
				verifyUpload(w, w.dial(vip(1, 80)), 1000) // The target replies after the client half-closes.
				c := w.dial(vip(1, 80))
				_, err := io.WriteString(c, closeWrite)
				w.must(err)
				if rest, err := io.ReadAll(c.in); err != nil || len(rest) > 0 {
					w.Fatalf("read after the target half-closed = %q, %v, want EOF", rest, err)
				}
				for range 10 {
					_, err := c.Write(make([]byte, 1000))
					w.must(err)
				}
				c.Close()
				w.waitUntil("the target has received all data", func() bool { return w.targets[1].received.Load() == 10000 })
			},
		},
		{
			name: "IdleConnections", description: "2,000 idle connections survive unrelated configuration changes", targets: 2,
			requires: func() []service { return []service{web(m(1), m(2))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(web(m(1), m(2)))
				conns := make([]*conn, 2000)
				for i := range conns {
					conns[i] = w.dial(vip(1, 80))
				}
				for i := range 20 {
					p.apply(web(m(1), m(2)), service{tenant: "other", name: "other", addr: vip(2, 80+i), port: echoPort, targets: []lb.Target{m(1)}})
				}
				w.expectAlive("an idle connection", conns...)
			},
		},
		{
			name: "IdleTimeout", description: "idleTimeout closes idle connections and keeps active ones", targets: 1,
			requires: func() []service { return []service{idleTimeoutService()} },
			run: func(w *testEnv, p *proxy) {
				p.apply(idleTimeoutService())
				idle, busy := w.dial(vip(1, 80)), w.dial(vip(1, 80))
				start := time.Now()
				over := func() bool {
					w.expectAlive("the busy connection", busy)
					idle.SetReadDeadline(time.Now().Add(10 * time.Millisecond))
					_, err := idle.in.ReadByte()
					return !timedOut(err)
				}
				w.waitUntil("the idle connection is closed", over)
				if after := time.Since(start); after < idleTimeoutService().front.IdleTimeout/2 {
					w.Errorf("connection closed after %s, want %s", after, idleTimeoutService().front.IdleTimeout)
				}
				w.expectAlive("the busy connection", busy)
			},
			fallback: func(w *testEnv, p *proxy) {
				s := idleTimeoutService()
				s.front.IdleTimeout = 2 * time.Second
				p.apply(s)
				idle := w.dial(vip(1, 80))
				time.Sleep(s.front.IdleTimeout + time.Second) // Polling would keep the connection active.
				w.waitClosed("the idle connection is reset", idle)
			},
		},
		{
			name: "ProxyProtocol1", description: "PROXY protocol version 1, including health checks", targets: 1,
			requires: func() []service { return proxyProtocolServices(1) },
			run:      func(w *testEnv, p *proxy) { testProxyProtocol(w, p, 1) },
		},
		{
			name: "ProxyProtocol2", description: "PROXY protocol version 2, including health checks", targets: 1,
			requires: func() []service { return proxyProtocolServices(2) },
			run:      func(w *testEnv, p *proxy) { testProxyProtocol(w, p, 2) },
		},
	}
}

// verifyUpload uploads size bytes and compares checksums.
func verifyUpload(w *testEnv, c *conn, size int64) {
	w.Helper()
	sum := sha256.New()
	_, err := io.WriteString(c, upload)
	w.must(err)
	_, err = io.CopyN(io.MultiWriter(c, sum), randomStream(), size)
	w.must(err)
	w.must(c.CloseWrite())
	got, err := c.in.ReadString('\n')
	w.must(err)
	if want := fmt.Sprintf("%d %x\n", size, sum.Sum(nil)); got != want {
		w.Errorf("upload size and checksum = %q, want %q", got, want)
	}
}

// verifyDownload asks the test target for a large stream, and compares its checksum with the one that the
// target sends afterward. It detects a data plane that loses, repeats or reorders bytes on the way to the
// client.
func verifyDownload(w *testEnv, c *conn) {
	w.Helper()
	sum := sha256.New()
	_, err := io.WriteString(c, download)
	w.must(err)
	_, err = io.CopyN(sum, c.in, downloadSize)
	w.must(err)
	got, err := c.in.ReadString('\n')
	w.must(err)
	if want := fmt.Sprintf("%x\n", sum.Sum(nil)); got != want {
		w.Errorf("download checksum = %q, want %q", want, got)
	}
}

func idleTimeoutService() service {
	s := web(m(1))
	s.front.IdleTimeout = 500 * time.Millisecond
	return s
}

// proxyProtocolServices returns an IPv4 and an IPv6 service whose targets require PROXY headers.
func proxyProtocolServices(version int) []service {
	out := dualStack()
	for i := range out {
		out[i].targets, out[i].port = out[i].targets[:1], proxyProtocolPort
		out[i].front.ProxyProtocol = version
		out[i].front.AssignAddress = true
		out[i].pool.Check = lb.Check{
			Kind: lb.CheckTCP, Port: proxyProtocolPort, Interval: 50 * time.Millisecond, Timeout: 5 * time.Second, Rise: 1, Fall: 3, ProxyProtocol: version,
		}
	}
	return out
}

// testProxyProtocol checks that targets learn the client's address from a PROXY header of the given version,
// over IPv4 and IPv6. Neither clients nor health checks may cause a connection that the target sees without
// the header.
func testProxyProtocol(w *testEnv, p *proxy, version int) {
	p.apply(proxyProtocolServices(version)...)
	w.waitUntil("the targets are healthy", func() bool {
		c := proxyProtocolServices(version)[0].pool.Check
		return p.healthStatus(c, m(1)) == lb.Healthy && p.healthStatus(c, m6(1)) == lb.Healthy
	})
	for i, at := range []netip.AddrPort{vip(1, 80), vip6(1, 80)} {
		c := w.dialFrom([]netip.AddrPort{client(42), client6(42)}[i], at)
		w.expectAlive("connection with a PROXY header", c)
		if want := fmt.Sprintf("v%d %s", version, c.LocalAddr()); c.seenSource != want {
			w.Errorf("PROXY header = %q, want %q", c.seenSource, want)
		}
	}
	c := w.dial(vip(1, 80))
	verifyUpload(w, c, 1<<20)
	if n := w.targets[1].malformed.Load(); n > 0 {
		w.Errorf("%d connections or health checks had no PROXY header", n)
	}
}
