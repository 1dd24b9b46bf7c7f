package fleet

import (
	"bufio"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"
)

// echo starts a TCP echo server that runs until the test ends.
func echo(t *testing.T) netip.AddrPort {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, c)
			}()
		}
	}()
	return netip.MustParseAddrPort(l.Addr().String())
}

func dialRelay(t *testing.T, to netip.AddrPort) (*Relay, net.Conn, *bufio.Reader) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := NewRelay(l, to)
	t.Cleanup(r.Close)
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return r, c, bufio.NewReader(c)
}

func expectLine(t *testing.T, c net.Conn, r *bufio.Reader, want string, timeout time.Duration) error {
	t.Helper()
	if err := c.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		t.Fatal(err)
	}
	got, err := r.ReadString('\n')
	if err == nil && got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
	return err
}

func TestPausedRelayDelaysData(t *testing.T) {
	t.Parallel()
	r, c, reader := dialRelay(t, echo(t))
	send := func(s string) {
		t.Helper()
		if _, err := io.WriteString(c, s); err != nil {
			t.Fatal(err)
		}
	}
	send("before\n")
	if err := expectLine(t, c, reader, "before\n", 10*time.Second); err != nil {
		t.Fatal(err)
	}
	r.PauseTraffic()
	r.PauseTraffic() // Pausing is idempotent.
	send("meanwhile\n")
	late, err := net.Dial("tcp", c.RemoteAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer late.Close()
	for _, conn := range []net.Conn{c, late} {
		if err := conn.SetReadDeadline(time.Now().Add(100 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		_, err := conn.Read(make([]byte, 1))
		if e, ok := err.(net.Error); !ok || !e.Timeout() {
			t.Errorf("reading through a paused relay: got %v, want a timeout", err)
		}
	}
	r.ResumeTraffic()
	if err := expectLine(t, c, reader, "meanwhile\n", 10*time.Second); err != nil {
		t.Errorf("data sent during the pause was not delivered: %s", err)
	}
}

func TestRelayClosesConnectionIfDialFails(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	closedPort := netip.MustParseAddrPort(l.Addr().String())
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	_, c, reader := dialRelay(t, closedPort)
	if err := expectLine(t, c, reader, "", 10*time.Second); err != io.EOF {
		t.Errorf("got %v, want EOF", err)
	}
}

func TestClosePausedRelay(t *testing.T) {
	t.Parallel()
	r, c, reader := dialRelay(t, echo(t))
	r.PauseTraffic()
	if _, err := io.WriteString(c, "never\n"); err != nil {
		t.Fatal(err)
	}
	r.Close()
	if err := expectLine(t, c, reader, "never\n", 10*time.Second); err == nil {
		t.Error("connection stayed open after the relay was closed")
	}
}
