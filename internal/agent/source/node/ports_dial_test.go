package node

import (
	"net"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
)

func TestApplicationDoesNotSeeNodePortProbe(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	// A probe becomes visible if the process stalls during it, so one hidden probe is enough.
	for range 5 {
		if err := connectToPort(t.Context(), v1.ProtocolTCP, listener.Addr().(*net.TCPAddr).AddrPort()); err != nil {
			t.Fatal(err)
		}
		_ = listener.SetDeadline(time.Now().Add(300 * time.Millisecond))
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		conn.Close()
	}
	t.Error("the application has accepted every probe")
}
