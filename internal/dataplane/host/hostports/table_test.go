//go:build e2e

package hostports_test

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/dataplane/host/hostports"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/netns"
)

func TestFullRangeSurvivesRestart(t *testing.T) {
	network := netns.New()
	t.Cleanup(network.Close)
	host := network.Namespace("host")

	const count = hostports.DefaultLastPort - hostports.DefaultFirstPort + 1
	address := netip.MustParseAddr("2001:db8::1")
	public := func(port uint16) lb.Socket { return lb.Socket{Address: address, Protocol: lb.TCP, Port: port} }
	private := map[uint16]netip.AddrPort{}

	// run acts as one proxy process. The Table uses the network namespace of the calling thread.
	// One tenant could not fill the range.
	tenant := func(port uint16) lb.TenantID { return lb.TenantID(fmt.Sprint("tenant", port)) }
	run := func(process func(*hostports.Table) error) {
		t.Helper()
		err := host.Do(func() error {
			table := hostports.New(hostports.Options{Proxy: "edge-1"})
			table.Close() // This stops the repairs, which would run in another network namespace.
			defer table.Close()
			return errors.Join(process(table), table.Sync())
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	run(func(table *hostports.Table) (err error) {
		if err := table.AddAddress(hostaddr.HTTPOwner(), address); err != nil {
			return err
		}
		for port := uint16(1); port <= count; port++ {
			private[port], err = table.Reserve(tenant(port), public(port), 0)
			if err != nil {
				return err
			}
		}

		_, err = table.Reserve(tenant(count+1), public(count+1), 0)
		if err == nil || !strings.Contains(err.Error(), "--private-ports") {
			return fmt.Errorf("got error %v for a full range, want one that names the flag", err)
		}
		return nil
	})

	run(func(table *hostports.Table) error {
		for port := uint16(2); port <= count; port++ {
			got, err := table.Reserve(tenant(port), public(port), 0)
			if got != private[port] {
				return fmt.Errorf("port %d: got %s and error %v after a restart, want %s", port, got, err, private[port])
			}
		}

		table.ReleaseInherited()
		got, err := table.Reserve(tenant(count+2), public(count+2), 0)
		if got != private[1] {
			return fmt.Errorf("got %s and error %v, want the released port %s", got, err, private[1])
		}
		return nil
	})
}
