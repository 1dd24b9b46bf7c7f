package nftables

import (
	"fmt"
	"maps"
	"net/netip"
	"sync"

	"fairlead.dev/fairlead/internal/dataplane/hostaddr"
	"fairlead.dev/fairlead/internal/lb"
)

// httpElement is an element of one of the sets for HTTP frontends. The layer 7 data plane serves
// those. The table lets their connections pass, and keeps the other ports of their addresses closed.
type httpElement struct {
	set *set
	key string
}

// httpState holds the elements that the table should have, and those that it has. The maps are never
// modified. dirty is false if they are known to be equal.
type httpState struct {
	want, have map[httpElement]bool
	dirty      bool
}

// planHTTP computes the elements for the HTTP frontends of c.
func (d *Dataplane) planHTTP(c *lb.Config) error {
	// An address that another program added belongs to the host, so its ports must stay open.
	foreign := sync.OnceValues(func() (host map[netip.Addr]bool, err error) {
		err = d.ns.do(func() (err error) {
			host, err = hostaddr.HTTPOwner().List()
			return err
		})
		maps.DeleteFunc(host, func(a netip.Addr, owned bool) bool { return owned || d.assigned.owned[a] })
		return host, err
	})
	want := map[httpElement]bool{}
	for _, t := range c.Tenants {
		for _, f := range t.HTTPFrontends {
			family := d.layout.familyOf(f.ID.Address)
			want[httpElement{family.httpFrontends, string(frontendKey(f.ID.Socket()))}] = true
			if !f.AssignAddress {
				continue
			}
			host, err := foreign()
			if err != nil {
				return fmt.Errorf("listing the host's addresses: %w", err)
			}
			if _, ok := host[f.ID.Address]; !ok {
				want[httpElement{family.httpAddresses, string(f.ID.Address.AsSlice())}] = true
			}
		}
	}
	d.http.want, d.http.dirty = want, true
	return nil
}

func (h *httpState) appendDiff(c *change) {
	if !h.dirty {
		return
	}
	for e := range h.have {
		c.update(e.set, []byte(e.key), true, h.want[e])
	}
	for e := range h.want {
		c.update(e.set, []byte(e.key), h.have[e], true)
	}
}
