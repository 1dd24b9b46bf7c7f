//go:build e2e

package hostports_test

import (
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/nftgolden"
)

func TestTableMatchesGolden(t *testing.T) {
	network := netns.New()
	t.Cleanup(network.Close)
	host := network.Namespace("host")

	// The second process adopts the table of the first.
	for _, address := range []string{"198.18.0.1", "2001:db8::1"} {
		if err := host.Do(func() error { return serveAndExit(netip.MustParseAddr(address)) }); err != nil {
			t.Fatal(err)
		}
	}
	nftgolden.Check(t, host, "inet fairlead_ports_edge-1", "ports")
}

// serveAndExit leaves a closed address with a TCP redirect, a UDP redirect and a held port. Each has
// an external socket.
func serveAndExit(address netip.Addr) error {
	table := hostports.New(hostports.Options{Proxy: "edge-1"})
	table.Close() // This stops the repairs, which would run in another network namespace.
	defer table.Close()
	if err := table.AddAddress(hostaddr.HTTPOwner(), address); err != nil {
		return err
	}

	web := lb.Socket{Address: address, Protocol: lb.TCP, Port: 80}
	dns := lb.Socket{Address: address, Protocol: lb.UDP, Port: 53}
	held := lb.Socket{Address: address, Protocol: lb.TCP, Port: 443}
	for _, public := range []lb.Socket{web, dns, held} {
		if _, err := table.Reserve("shop", public, 0); err != nil {
			return err
		}
		table.SetExternal(public, []lb.Socket{{Address: address.Next(), Protocol: public.Protocol, Port: 30000 + public.Port}})
	}
	table.Hold(held)
	return table.Sync()
}
