package hostaddr

import (
	"net/netip"
	"testing"
)

func TestLocalIncludesRoutedRanges(t *testing.T) {
	local, err := Local()
	if err != nil {
		t.Fatal(err)
	}
	external, listed := local.IPs[netip.MustParseAddr("127.0.0.1")]
	if external || !listed || !local.Contains(netip.MustParseAddr("127.9.9.9")) || local.Contains(netip.MustParseAddr("203.0.113.77")) {
		t.Errorf("got %+v, want the loopback address and range, and no remote address", local)
	}
}
