package dataplanetest

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"
)

// conn is a client connection that has read the target's greeting, a line with the target's name.
type conn struct {
	*net.TCPConn
	in *bufio.Reader
	// target is the name of the target, and seenSource is the client address that it observed.
	target, seenSource string
}

// sourceAddr returns a client address. Port 0 selects an ephemeral port.
func sourceAddr(address string, port int) netip.AddrPort {
	return netip.AddrPortFrom(netip.MustParseAddr(address), uint16(port))
}

// client and client6 return the nth IPv4 and IPv6 client address.
func client(n int) netip.AddrPort  { return sourceAddr(fmt.Sprintf("10.2.%d.%d", n/250, 1+n%250), 0) }
func client6(n int) netip.AddrPort { return sourceAddr(fmt.Sprintf("fd02::%x", 1+n), 0) }

// connect opens a TCP connection from the test client, and reads the greeting in which the target states its
// name and the source address that it sees. Scenarios thereby learn where the data plane sent the connection.
// The timeout covers both steps. The source may be the zero value.
func (w *testEnv) connect(source, to netip.AddrPort, timeout time.Duration) (*conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	d := net.Dialer{KeepAlive: -1, Control: reuseAddr}
	if source.IsValid() {
		d.LocalAddr = net.TCPAddrFromAddrPort(source)
	}
	raw, err := w.client.Dial(ctx, d, "tcp", to.String())
	if err != nil {
		return nil, err
	}
	c := &conn{TCPConn: raw.(*net.TCPConn), in: bufio.NewReader(raw)}
	deadline, _ := ctx.Deadline()
	c.SetDeadline(deadline)
	line, err := c.in.ReadString('\n')
	if err == nil {
		var ok bool
		c.target, c.seenSource, ok = parseGreeting(strings.TrimSuffix(line, "\n"))
		if !ok {
			err = fmt.Errorf("unexpected greeting %q", line)
		}
	}
	if err != nil {
		c.abort()
		return nil, fmt.Errorf("reading the greeting: %w", err)
	}
	c.SetDeadline(time.Now().Add(10 * waitTimeout))
	return c, nil
}

// reuseAddr sets SO_REUSEADDR so that a client can reconnect from the same port.
func reuseAddr(_, _ string, raw syscall.RawConn) error {
	return raw.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) })
}

func parseGreeting(s string) (target, seen string, ok bool) {
	s, ok = strings.CutPrefix(s, "hello ")
	target, seen, _ = strings.Cut(s, " ")
	return target, seen, ok
}

// abort closes the connection with a reset, which avoids TIME_WAIT.
func (c *conn) abort() {
	c.SetLinger(0)
	c.Close()
}

// dial connects or fails the test. The connection is closed when the test ends.
func (w *testEnv) dial(to netip.AddrPort) *conn {
	w.Helper()
	return w.dialFrom(netip.AddrPort{}, to)
}

func (w *testEnv) dialFrom(source, to netip.AddrPort) *conn {
	w.Helper()
	c, err := w.connect(source, to, waitTimeout)
	if err != nil {
		w.Fatalf("connecting to %s: %v", to, err)
	}
	w.Cleanup(c.abort)
	return c
}

// dialTarget dials repeatedly until a connection reaches target n.
func (w *testEnv) dialTarget(to netip.AddrPort, n int) *conn {
	w.Helper()
	for range 500 {
		c := w.dial(to)
		if c.target == fmt.Sprintf("m%d", n) {
			return c
		}
		c.abort()
	}
	w.Fatalf("none of 500 connections reached m%d", n)
	return nil
}

// echo sends a line to the test target, and expects it back. Scenarios use it to learn whether an open
// connection has survived an event, such as a drain or a restart.
func (c *conn) echo() error {
	if _, err := io.WriteString(c, "ping\n"); err != nil {
		return err
	}
	line, err := c.in.ReadString('\n')
	if err == nil && line != "ping\n" {
		err = fmt.Errorf("got echo %q, want ping", line)
	}
	return err
}

// expectAlive fails the test unless all connections still carry data.
func (w *testEnv) expectAlive(desc string, conns ...*conn) {
	w.Helper()
	for _, c := range conns {
		if err := c.echo(); err != nil {
			w.Fatalf("%s: %v", desc, err)
		}
	}
}

// waitClosed waits until the connection stops working.
func (w *testEnv) waitClosed(desc string, c *conn) {
	w.Helper()
	w.waitUntil(desc, func() bool {
		c.SetDeadline(time.Now().Add(time.Second))
		return c.echo() != nil
	})
}

// expectRejected checks that a new connection is refused or immediately reset.
func (w *testEnv) expectRejected(source, to netip.AddrPort) {
	w.Helper()
	c, err := w.connect(source, to, waitTimeout)
	if err == nil {
		c.abort()
		w.Fatalf("target %s replied at %s, want no reply", c.target, to)
	}
	if !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, syscall.ECONNRESET) {
		w.Errorf("connecting to %s: %v, want refused or reset", to, err)
	}
}

// expectUnreachable fails the test if a new connection reaches a target.
func (w *testEnv) expectUnreachable(source, to netip.AddrPort) {
	w.Helper()
	if c, err := w.connect(source, to, 500*time.Millisecond); err == nil {
		c.abort()
		w.Errorf("target %s replied at %s, want no reply", c.target, to)
	}
}

// distribution opens n short connections and returns the count per target.
func (w *testEnv) distribution(to netip.AddrPort, n int) map[string]int {
	w.Helper()
	got, err := w.tryDistribution(to, n)
	w.must(err)
	return got
}

// tryDistribution opens n short connections, and counts how many reach each target. Unlike distribution, it
// returns an error instead of failing the test, so that waitForTargets can poll while a failed target still
// gets connections.
func (w *testEnv) tryDistribution(to netip.AddrPort, n int) (map[string]int, error) {
	return countResults(n, func(int) (string, error) {
		c, err := w.connect(noSource, to, waitTimeout)
		if err != nil {
			return "", err
		}
		defer c.abort()
		return c.target, nil
	})
}

// countResults calls query n times from several goroutines and counts each distinct result. The results are
// usually the names of the targets that answered, which shows how a data plane spreads connections. It also
// returns the first error.
func countResults(n int, query func(int) (string, error)) (map[string]int, error) {
	var (
		mu     sync.Mutex
		all    sync.WaitGroup
		counts = map[string]int{}
		failed error
		next   = make(chan int, n)
	)
	for i := range n {
		next <- i
	}
	close(next)
	for range 8 {
		all.Go(func() {
			for i := range next {
				replier, err := query(i)
				mu.Lock()
				counts[replier]++
				failed = cmp.Or(failed, err)
				mu.Unlock()
				if err != nil {
					return
				}
			}
		})
	}
	all.Wait()
	return counts, failed
}

// expectTargets fails the test unless new connections reach exactly the given targets.
func (w *testEnv) expectTargets(to netip.AddrPort, targets ...int) {
	w.Helper()
	if err := compareTargets(w.distribution(to, 30*len(targets)), targets); err != nil {
		w.Fatalf("connections to %s: %v", to, err)
	}
}

// waitForTargets waits until new connections reach exactly the given targets, then checks that this
// is stable.
func (w *testEnv) waitForTargets(to netip.AddrPort, targets ...int) {
	w.Helper()
	var last error
	// A single attempt can take waitTimeout if a target hangs.
	if !wait(4*waitTimeout, func() bool {
		got, err := w.tryDistribution(to, 30*len(targets))
		last = cmp.Or(err, compareTargets(got, targets))
		return last == nil
	}) {
		w.Fatalf("connections to %s: %v", to, last)
	}
	w.expectTargets(to, targets...)
}

// compareTargets returns an error unless the connections in got, which are counted by target name, reached all
// of the given targets and no other. Target 1 has the name "m1". The proportions do not matter.
func compareTargets(got map[string]int, targets []int) error {
	want := map[string]bool{}
	for _, n := range targets {
		want[fmt.Sprintf("m%d", n)] = true
	}
	for replier, n := range got {
		if !want[replier] {
			return fmt.Errorf("%d connections in %v reached unexpected target %s", n, got, replier)
		}
	}
	if len(got) < len(want) {
		return fmt.Errorf("got %v, want all of targets %v", got, targets)
	}
	return nil
}

// udpConn is a connected UDP client socket.
type udpConn struct {
	net.Conn
	sent int
}

// dialUDP opens a UDP socket. The source may be the zero value.
func (w *testEnv) dialUDP(source, to netip.AddrPort) *udpConn {
	w.Helper()
	var d net.Dialer
	if source.IsValid() {
		d.LocalAddr = net.UDPAddrFromAddrPort(source)
	}
	c, err := w.client.Dial(context.Background(), d, "udp", to.String())
	w.must(err)
	w.Cleanup(func() { c.Close() })
	return &udpConn{Conn: c}
}

// query sends a datagram. It returns the name of the target that replied and the client address
// that the target observed.
func (p *udpConn) query(timeout time.Duration) (target, seen string, err error) {
	p.sent++
	mark := fmt.Sprintf("ping%d", p.sent)
	if _, err := io.WriteString(p, mark); err != nil {
		return "", "", err
	}
	p.SetReadDeadline(time.Now().Add(timeout))
	buf := make([]byte, 2048)
	for {
		n, err := p.Read(buf)
		if err != nil {
			return "", "", err
		}
		if head, ok := strings.CutSuffix(string(buf[:n]), " "+mark); ok { // Skip late replies to earlier datagrams.
			target, seen, _ = parseGreeting(head)
			return target, seen, nil
		}
	}
}

// waitForReply repeats query until a target replies, because datagrams can be lost.
func (w *testEnv) waitForReply(p *udpConn) (target, seen string) {
	w.Helper()
	w.waitUntil("a UDP reply arrives", func() bool {
		var err error
		target, seen, err = p.query(time.Second)
		return err == nil
	})
	return target, seen
}

// expectNoReply fails the test if a target replies. ICMP errors are allowed.
func (w *testEnv) expectNoReply(p *udpConn) {
	w.Helper()
	for range 3 {
		if target, _, err := p.query(100 * time.Millisecond); err == nil {
			w.Errorf("target %s replied at %s, want no reply", target, p.RemoteAddr())
		} else if !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, syscall.EHOSTUNREACH) &&
			!errors.Is(err, syscall.ENETUNREACH) {
			w.Error(err)
		}
	}
}

// noSource lets the kernel choose the source address.
var noSource netip.AddrPort

func timedOut(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }

// dialContext dials from the client's namespace without reading a greeting.
func (w *testEnv) dialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return w.client.Dial(ctx, net.Dialer{KeepAlive: -1}, network, address)
}

// queryOnce sends one datagram from a new socket and returns the target that replied. It uses a
// short timeout if no target is expected to reply.
func (w *testEnv) queryOnce(source, to netip.AddrPort, eligible []string) (string, error) {
	c, err := w.client.Dial(context.Background(), net.Dialer{LocalAddr: net.UDPAddrFromAddrPort(source)}, "udp", to.String())
	if err != nil {
		return "", err
	}
	defer c.Close()
	timeout := waitTimeout
	if len(eligible) == 0 {
		timeout = 50 * time.Millisecond
	}
	replier, _, err := (&udpConn{Conn: c}).query(timeout)
	return replier, err
}
