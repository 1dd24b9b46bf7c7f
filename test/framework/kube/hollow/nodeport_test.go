package hollow

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"time"
)

func TestClosingNodePortKeepsQueuedConnections(t *testing.T) {
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 9, 9)})
	if err != nil {
		t.Fatal(err)
	}
	queued := 0
	for ; ; queued++ {
		c, err := net.Dial("tcp4", l.Addr().String())
		if errors.Is(err, syscall.ECONNREFUSED) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if queued == 0 {
			go tcpSocket{l}.Close()
		}
		time.Sleep(10 * time.Millisecond)
	}
	for range queued {
		c, err := l.Accept()
		if err != nil {
			t.Fatalf("a queued connection was lost: %v", err)
		}
		c.Close()
	}
}
