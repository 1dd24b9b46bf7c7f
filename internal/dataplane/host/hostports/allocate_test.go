package hostports

import (
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestPrivatePortDiffersFromPublicPort(t *testing.T) {
	public := lb.Socket{Address: netip.MustParseAddr("127.0.0.1"), Protocol: lb.TCP, Port: DefaultLastPort}
	table := &Table{o: Options{FirstPort: public.Port, LastPort: public.Port}}

	if port, err := table.freePort(public); err == nil {
		t.Errorf("got the private port %d for the public port %d, want an error", port, public.Port)
	}
}

func TestListenerCannotTakePortsOfAnother(t *testing.T) {
	const private = DefaultFirstPort
	owner := lb.Socket{Address: netip.MustParseAddr("192.0.2.1"), Protocol: lb.TCP, Port: 443}
	table := &Table{
		o:         Options{FirstPort: private, LastPort: private},
		redirects: map[lb.Socket]redirect{owner: {port: private}},
		reserved:  map[lb.Socket]bool{withPort(owner, private): true},
		closed:    map[netip.Addr]bool{owner.Address: true},
	}

	for name, c := range map[string]struct{ public, preferred uint16 }{
		"the same public port":            {public: owner.Port},
		"the private port as public port": {public: private},
		"a former private port":           {public: 80, preferred: private},
	} {
		if port, err := table.choosePort("shop", withPort(owner, c.public), c.preferred); err == nil {
			t.Errorf("%s: got the private port %d, want an error", name, port)
		}
	}
}
