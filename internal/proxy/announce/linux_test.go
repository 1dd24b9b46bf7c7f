package announce

import (
	"net/netip"
	"testing"
	"time"
)

func TestSocketCarriesPackets(t *testing.T) {
	const timeout = 30 * time.Second
	received := make(chan string, 1)
	s, err := linuxHost{}.OpenSocket(0, func(packet []byte) { received <- string(packet) })
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	self := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(s.Port()))
	s.Send([]byte("heartbeat"), self, timeout)
	select {
	case got := <-received:
		if got != "heartbeat" {
			t.Errorf("got packet %q, want heartbeat", got)
		}
	case <-time.After(timeout):
		t.Error("no packet arrived")
	}
}
