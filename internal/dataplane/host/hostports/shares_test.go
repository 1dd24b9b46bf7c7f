package hostports

import (
	"net"
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestTenantCannotTakeAllPrivatePortsByReplacingItsOwn(t *testing.T) {
	const count = 10
	address := netip.MustParseAddr("127.0.79.1")
	table := &Table{
		o:            Options{FirstPort: DefaultFirstPort, LastPort: DefaultFirstPort + count - 1},
		redirects:    map[lb.Socket]redirect{},
		reserved:     map[lb.Socket]bool{},
		closed:       map[netip.Addr]bool{address: true},
		changedPorts: map[lb.Socket]uint16{},
	}
	public := func(port uint16) lb.Socket { return lb.Socket{Address: address, Protocol: lb.TCP, Port: port} }

	// The noisy tenant has one port at a time. A socket stands for the connections that outlive it.
	var draining []net.Listener
	for port := range uint16(count) {
		private, err := table.reserve("noisy", public(1+port), 0)
		if err != nil {
			break
		}
		l, err := net.Listen("tcp", private.String())
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		draining = append(draining, l)

		table.setRedirect(public(1+port), 0)
		table.shares.forgetUnused()
	}
	if len(draining) != count*4/5 {
		t.Errorf("the noisy tenant got %d of %d ports", len(draining), count)
	}
	if _, err := table.reserve("quiet", public(443), 0); err != nil {
		t.Errorf("the neighbor got no port: %v", err)
	}

	for _, l := range draining {
		l.Close()
	}
	table.shares.forgetUnused()
	if _, err := table.reserve("noisy", public(80), 0); err != nil {
		t.Errorf("the noisy tenant got no port after its connections had ended: %v", err)
	}
}
