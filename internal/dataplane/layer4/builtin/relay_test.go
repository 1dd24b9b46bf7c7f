package builtin

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func tcpPair(t *testing.T) (ours, theirs *net.TCPConn) {
	t.Helper()
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.MustParseAddrPort("127.0.0.1:0")))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	a, err := l.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.Close(); c.Close() })
	return a, c.(*net.TCPConn)
}

// sockOf converts c to a sock and closes c.
func sockOf(t *testing.T, c *net.TCPConn) *sock {
	t.Helper()
	raw, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	fd := -1
	if err := raw.Control(func(old uintptr) { fd, err = unix.FcntlInt(old, unix.F_DUPFD_CLOEXEC, 0) }); err != nil || fd < 0 {
		t.Fatal(err)
	}
	c.Close()
	s, err := newSock(fd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// The kernel reports a reset only once. If a write consumes it, the next read returns EOF. The
// client must still get a reset.
func TestRelayPropagatesResetConsumedByWrite(t *testing.T) {
	d := start(t, Options{}).Dataplane
	client, user := tcpPair(t)
	upstream, server := tcpPair(t)
	c := &conn{front: &frontend{counters: &portCounters{}}, client: sockOf(t, client), upstream: sockOf(t, upstream)}
	server.SetLinger(0)
	server.Close()
	for deadline := time.Now().Add(5 * time.Second); !c.upstream.isClosed(); {
		if time.Now().After(deadline) {
			t.Fatal("the reset did not arrive")
		}
	}
	if _, err := c.upstream.Write([]byte("x")); !errors.Is(err, syscall.ECONNRESET) {
		t.Fatalf("got write error %v, want ECONNRESET", err)
	}
	var e relayState
	(&pump{d: d, from: c.upstream, to: c.client}).forward(c, &e)
	if _, err := user.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client got %v, want a reset", err)
	}
}

// When both peers half-close, both must see EOF, even if the socket is already in the CLOSE state.
func TestRelayClosesCleanlyAfterBothHalfCloses(t *testing.T) {
	d := start(t, Options{}).Dataplane
	for range 100 {
		client, user := tcpPair(t)
		upstream, server := tcpPair(t)
		c := &conn{front: &frontend{counters: &portCounters{}}, client: sockOf(t, client), upstream: sockOf(t, upstream)}
		done := make(chan struct{})
		go func() {
			defer close(done)
			d.relay(c, &target{}, 0)
		}()
		user.CloseWrite()
		server.CloseWrite()
		for _, x := range []*net.TCPConn{user, server} {
			if n, err := x.Read(make([]byte, 1)); n != 0 || err == nil || errors.Is(err, syscall.ECONNRESET) {
				t.Fatalf("got %d bytes, %v, want EOF", n, err)
			}
		}
		<-done
	}
}
