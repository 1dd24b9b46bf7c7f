package loopback_test

import (
	"net"
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/test/framework/loopback"
)

func listenTCP(t *testing.T, address string) uint16 {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l.Addr().(*net.TCPAddr).AddrPort().Port()
}

func TestPortAvoidsWildcardListeners(t *testing.T) {
	udp, err := net.ListenPacket("udp", ":0")
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()

	for protocol, taken := range map[string]uint16{
		"TCP": listenTCP(t, ":0"),
		"UDP": udp.LocalAddr().(*net.UDPAddr).AddrPort().Port(),
	} {
		if loopback.Port(taken) == taken {
			t.Errorf("got the occupied %s port %d", protocol, taken)
		}
		if from, to := loopback.PortRange(taken-20, taken+2); to >= taken || from > to {
			t.Errorf("got ports %d-%d, want the longer run below %s port %d", from, to, protocol, taken)
		}
	}
}

func TestPortIgnoresListenersOnOneAddress(t *testing.T) {
	port := loopback.Port(8080)
	listenTCP(t, netip.AddrPortFrom(netip.MustParseAddr("127.97.40.1"), port).String())

	if got := loopback.Port(8080); got != port {
		t.Errorf("the port changed from %d to %d", port, got)
	}
}
