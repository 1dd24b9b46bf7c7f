package lb

import (
	"net/netip"
	"testing"
)

func TestAllowsClient(t *testing.T) {
	f := Frontend{Sources: []netip.Prefix{netip.MustParsePrefix("10.0.1.0/24"), netip.MustParsePrefix("10.0.3.7/32")}}
	for client, want := range map[string]bool{
		"10.0.0.255": false, "10.0.1.0": true, "10.0.1.255": true, "10.0.2.0": false, "10.0.3.7": true, "10.0.3.8": false, "fd00::1": false,
	} {
		if got := f.AllowsClient(netip.MustParseAddr(client)); got != want {
			t.Errorf("AllowsClient(%s) = %t, want %t", client, got, want)
		}
	}
}
