//go:build e2e

package server

import (
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/nftgolden"
)

func TestTablesMatchGolden(t *testing.T) {
	network := netns.New()
	t.Cleanup(network.Close)
	host := network.Namespace("host")

	const device = "fairlead-tunnel"
	r := newRules(device, []uint32{65528, 65529})
	t.Cleanup(r.close)
	config := tunnel.ServerConfig{
		AliasRange: netip.MustParsePrefix("240.0.0.0/4"),
		Address:    netip.MustParseAddr("240.0.0.2"),
	}
	lanes := map[netip.Prefix]int{
		netip.MustParsePrefix("240.1.0.0/16"): 0,
		netip.MustParsePrefix("240.2.0.0/16"): 1,
	}
	if err := host.Do(func() error { return r.ensure(config, lanes) }); err != nil {
		t.Fatal(err)
	}

	nftgolden.Check(t, host, "inet "+device, "tunnel")
	nftgolden.Check(t, host, "inet "+device+"-guard", "guard")
}
