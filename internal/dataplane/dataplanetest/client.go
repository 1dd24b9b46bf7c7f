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

// conn is a client connection that has received the target's greeting.
type conn struct {
	*net.TCPConn
	in *bufio.Reader
	// target is the name of the target, and seenSource is the client address that it observed.
	member, seen string
}

// sourceAddr returns a client address. Port 0 selects an ephemeral port.
func from(address string, port int) netip.AddrPort {
	return netip.AddrPortFrom(netip.MustParseAddr(address), uint16(port))
}

// client and client6 return the nth IPv4 and IPv6 client address.
func client(n int) netip.AddrPort  { return from(fmt.Sprintf("10.2.%d.%d", n/250, 1+n%250), 0) }
func client6(n int) netip.AddrPort { return from(fmt.Sprintf("fd02::%x", 1+n), 0) }

// connect dials and reads the greeting within the timeout. The source may be the zero value.
func (w *world) connect(source, to netip.AddrPort, most time.Duration) (*conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), most)
	defer cancel()
	d := net.Dialer{KeepAlive: -1, Control: reuse}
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
		if c.member, c.seen, ok = greeting(strings.TrimSuffix(line, "\n")); !ok {
			err = fmt.Errorf("unexpected greeting %q", line)
		}
	}
	if err != nil {
		c.drop()
		return nil, fmt.Errorf("reading the greeting: %w", err)
	}
	c.SetDeadline(time.Now().Add(10 * patience))
	return c, nil
}

// reuseAddr sets SO_REUSEADDR so that a client can reconnect from the same port.
func reuse(_, _ string, raw syscall.RawConn) error {
	return raw.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) })
}

func greeting(s string) (member, seen string, ok bool) {
	s, ok = strings.CutPrefix(s, "hello ")
	member, seen, _ = strings.Cut(s, " ")
	return member, seen, ok
}

// abort closes the connection with a reset, which avoids TIME_WAIT.
func (c *conn) drop() {
	c.SetLinger(0)
	c.Close()
}

// dial connects or fails the test. The connection is closed when the test ends.
func (w *world) dial(to netip.AddrPort) *conn {
	w.Helper()
	return w.dialFrom(netip.AddrPort{}, to)
}

func (w *world) dialFrom(source, to netip.AddrPort) *conn {
	w.Helper()
	c, err := w.connect(source, to, patience)
	if err != nil {
		w.Fatalf("connecting to %s: %v", to, err)
	}
	w.Cleanup(c.drop)
	return c
}

// dialTarget dials repeatedly until a connection reaches target n.
func (w *world) dialTo(to netip.AddrPort, n int) *conn {
	w.Helper()
	for range 500 {
		c := w.dial(to)
		if c.member == fmt.Sprintf("m%d", n) {
			return c
		}
		c.drop()
	}
	w.Fatalf("none of 500 connections reached m%d", n)
	return nil
}

// echo sends a line and verifies that the target returns it.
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
func (w *world) works(what string, conns ...*conn) {
	w.Helper()
	for _, c := range conns {
		if err := c.echo(); err != nil {
			w.Fatalf("%s: %v", what, err)
		}
	}
}

// waitClosed waits until the connection stops working.
func (w *world) cut(what string, c *conn) {
	w.Helper()
	w.until(what, func() bool {
		c.SetDeadline(time.Now().Add(time.Second))
		return c.echo() != nil
	})
}

// expectRejected checks that a new connection is refused or immediately reset.
func (w *world) turnedAway(source, to netip.AddrPort) {
	w.Helper()
	c, err := w.connect(source, to, patience)
	if err == nil {
		c.drop()
		w.Fatalf("target %s replied at %s, want no reply", c.member, to)
	}
	if !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, syscall.ECONNRESET) {
		w.Errorf("connecting to %s: %v, want refused or reset", to, err)
	}
}

// expectUnreachable fails the test if a new connection reaches a target.
func (w *world) unserved(source, to netip.AddrPort) {
	w.Helper()
	if c, err := w.connect(source, to, 500*time.Millisecond); err == nil {
		c.drop()
		w.Errorf("target %s replied at %s, want no reply", c.member, to)
	}
}

// distribution opens n short connections and returns the count per target.
func (w *world) spread(to netip.AddrPort, n int) map[string]int {
	w.Helper()
	got, err := w.trySpread(to, n)
	w.must(err)
	return got
}

func (w *world) trySpread(to netip.AddrPort, n int) (map[string]int, error) {
	return tally(n, func(int) (string, error) {
		c, err := w.connect(noSource, to, patience)
		if err != nil {
			return "", err
		}
		defer c.drop()
		return c.member, nil
	})
}

// countResults calls query n times from several goroutines and counts each distinct result.
func tally(n int, ask func(int) (string, error)) (map[string]int, error) {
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
				who, err := ask(i)
				mu.Lock()
				counts[who]++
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
func (w *world) only(to netip.AddrPort, members ...int) {
	w.Helper()
	if err := among(w.spread(to, 30*len(members)), members); err != nil {
		w.Fatalf("connections to %s: %v", to, err)
	}
}

// waitForTargets waits until new connections reach exactly the given targets, then checks that this
// is stable.
func (w *world) settles(to netip.AddrPort, members ...int) {
	w.Helper()
	var last error
	// A single attempt can take waitTimeout if a target hangs.
	if !wait(4*patience, func() bool {
		got, err := w.trySpread(to, 30*len(members))
		last = cmp.Or(err, among(got, members))
		return last == nil
	}) {
		w.Fatalf("connections to %s: %v", to, last)
	}
	w.only(to, members...)
}

func among(got map[string]int, members []int) error {
	want := map[string]bool{}
	for _, n := range members {
		want[fmt.Sprintf("m%d", n)] = true
	}
	for who, n := range got {
		if !want[who] {
			return fmt.Errorf("%d connections in %v reached unexpected target %s", n, got, who)
		}
	}
	if len(got) < len(want) {
		return fmt.Errorf("got %v, want all of targets %v", got, members)
	}
	return nil
}

// udpConn is a connected UDP client socket.
type packets struct {
	net.Conn
	sent int
}

// dialUDP opens a UDP socket. The source may be the zero value.
func (w *world) packetsFrom(source, to netip.AddrPort) *packets {
	w.Helper()
	var d net.Dialer
	if source.IsValid() {
		d.LocalAddr = net.UDPAddrFromAddrPort(source)
	}
	c, err := w.client.Dial(context.Background(), d, "udp", to.String())
	w.must(err)
	w.Cleanup(func() { c.Close() })
	return &packets{Conn: c}
}

// query sends a datagram. It returns the name of the target that replied and the client address
// that the target observed.
func (p *packets) ask(most time.Duration) (member, seen string, err error) {
	p.sent++
	mark := fmt.Sprintf("ping%d", p.sent)
	if _, err := io.WriteString(p, mark); err != nil {
		return "", "", err
	}
	p.SetReadDeadline(time.Now().Add(most))
	buf := make([]byte, 2048)
	for {
		n, err := p.Read(buf)
		if err != nil {
			return "", "", err
		}
		if head, ok := strings.CutSuffix(string(buf[:n]), " "+mark); ok { // Skip late replies to earlier datagrams.
			member, seen, _ = greeting(head)
			return member, seen, nil
		}
	}
}

// waitForReply repeats query until a target replies, because datagrams can be lost.
func (w *world) answers(p *packets) (member, seen string) {
	w.Helper()
	w.until("a UDP reply arrives", func() bool {
		var err error
		member, seen, err = p.ask(time.Second)
		return err == nil
	})
	return member, seen
}

// expectNoReply fails the test if a target replies. ICMP errors are allowed.
func (w *world) silent(p *packets) {
	w.Helper()
	for range 3 {
		if member, _, err := p.ask(100 * time.Millisecond); err == nil {
			w.Errorf("target %s replied at %s, want no reply", member, p.RemoteAddr())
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
func (w *world) dialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return w.client.Dial(ctx, net.Dialer{KeepAlive: -1}, network, address)
}

// queryOnce sends one datagram from a new socket and returns the target that replied. It uses a
// short timeout if no target is expected to reply.
func (w *world) askOnce(source, to netip.AddrPort, may []string) (string, error) {
	c, err := w.client.Dial(context.Background(), net.Dialer{LocalAddr: net.UDPAddrFromAddrPort(source)}, "udp", to.String())
	if err != nil {
		return "", err
	}
	defer c.Close()
	most := patience
	if len(may) == 0 {
		most = 50 * time.Millisecond
	}
	who, _, err := (&packets{Conn: c}).ask(most)
	return who, err
}
