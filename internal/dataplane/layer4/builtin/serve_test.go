package builtin

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestRefusedConnectRetriesNextTarget(t *testing.T) {
	port := freePort(t, "127.0.1.1", "127.0.1.2")
	p := start(t, Options{})
	addr := addrPort("127.0.0.1", freePort(t, "127.0.0.1"))
	listen(t, "m2", addrPort("127.0.1.2", port))
	p.apply(service{name: "web", address: addr, port: port, targets: []lb.Target{targetAt("m1", "127.0.1.1"), targetAt("m2", "127.0.1.2")}})
	for range 100 {
		c, err := connect(addr)
		if err != nil {
			t.Fatal(err)
		}
		c.Close()
	}
	// After a failed dial, the proxy avoids the target for a second. The test takes only a few
	// seconds, so the target should see only a few attempts.
	if n := p.suspected(netip.MustParseAddr("127.0.1.1")); n < 1 || n > 10 {
		t.Errorf("got %d attempts on the failed target for 100 clients, want 1 to 10", n)
	}
}

func TestClientIsResetWhenAllTargetsFail(t *testing.T) {
	port := freePort(t, "127.0.1.1", "127.0.1.2")
	p := start(t, Options{})
	addr := addrPort("127.0.0.1", freePort(t, "127.0.0.1"))
	p.apply(service{name: "web", address: addr, port: port, targets: []lb.Target{targetAt("m1", "127.0.1.1"), targetAt("m2", "127.0.1.2")}})
	for range 3 { // Targets that failed recently are still tried as a last resort.
		if _, err := connect(addr); !errors.Is(err, syscall.ECONNRESET) {
			t.Fatalf("got %v, want a reset", err)
		}
	}
	if n := p.suspected(netip.Addr{}); n != 6 {
		t.Errorf("got %d connection attempts, want 2 for each of 3 clients", n)
	}
}

func TestResetIsPropagated(t *testing.T) {
	port := freePort(t, "127.0.1.1")
	p := start(t, Options{})
	addr := addrPort("127.0.0.1", freePort(t, "127.0.0.1"))
	m := listen(t, "m1", addrPort("127.0.1.1", port))
	p.apply(service{name: "web", address: addr, port: port, targets: []lb.Target{targetAt("m1", "127.0.1.1")}})
	c := mustConnect(t, addr)
	m.stop()
	if _, err := c.in.ReadByte(); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("got %v, want a reset because the response may be truncated", err)
	}
}

// A connection reset must reach the other peer even during a large upload. Such uploads use
// splice(2), whose errors do not say which of the two sockets was reset.
func TestResetDuringSpliceIsPropagated(t *testing.T) {
	p := start(t, Options{})
	addr, port := addrPort("127.31.4.1", freePort(t, "127.31.4.1")), freePort(t, "127.31.4.2")
	got := make(chan int64, 1)
	ended := make(chan error, 1)
	listenWith(t, "one", addrPort("127.31.4.2", port), func(c net.Conn) {
		fmt.Fprintln(c, "one")
		n, err := io.CopyN(io.Discard, c, 4<<20)
		got <- n
		if err == nil {
			_, err = io.Copy(io.Discard, c)
		}
		ended <- err
	})
	p.apply(service{name: "a", address: addr, port: port, targets: []lb.Target{targetAt("one", "127.31.4.2")}})
	c := mustConnect(t, addr)
	if _, err := c.Write(make([]byte, 4<<20)); err != nil {
		t.Fatal(err)
	}
	<-got
	c.SetLinger(0)
	c.Close()
	select {
	case err := <-ended:
		if !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("target got %v, want a reset", err)
		}
	case <-time.After(testTimeout):
		t.Error("timed out waiting for the client's reset to reach the target")
	}
}
