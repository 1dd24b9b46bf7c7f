package builtin

import (
	"net/netip"
	"syscall"
	"testing"
	"time"
)

func TestUnresponsiveTargetDelaysOnlyOneClient(t *testing.T) {
	web, m1, _ := tcpService(t)
	m1.stop()
	listenUnresponsive(t, addrPort("127.0.1.1", web.port))
	p := start(t, Options{ConnectTimeout: 100 * time.Millisecond})
	p.apply(web)
	for range 50 {
		if c := mustConnect(t, web.address); c.name != "m2" {
			t.Fatalf("got target %s, want m2", c.name)
		}
	}
	if n := p.suspected(netip.MustParseAddr("127.0.1.1")); n != 1 {
		t.Errorf("got %d attempts on the unresponsive target for 50 clients, want 1", n)
	}
	if n := counter(t, p.metrics.targets[[2]string{"tenant", "m1"}].connects[timedOut]); n != 1 {
		t.Errorf("got %v timeouts in the metric, want 1", n)
	}
}

// listenUnresponsive listens with a full backlog, so that connection attempts time out.
func listenUnresponsive(t *testing.T, addr netip.AddrPort) {
	t.Helper()
	open := func() int {
		fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { syscall.Close(fd) })
		return fd
	}
	to := &syscall.SockaddrInet4{Addr: addr.Addr().As4(), Port: int(addr.Port())}
	fd := open()
	if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Bind(fd, to); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
	for range 4 {
		if err := syscall.Connect(open(), to); err != nil && err != syscall.EINPROGRESS {
			t.Fatal(err)
		}
	}
}
