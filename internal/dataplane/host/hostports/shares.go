package hostports

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/fairshare"
)

// shares divides the private ports of each address and protocol among the tenants. A port counts until its
// last connection has ended. A tenant's quota does not cover that time, so a tenant could otherwise take all
// ports by replacing its own. The zero value is empty.
type shares struct {
	tracker fairshare.Tracker[holder, struct{}]
	// entries is indexed by private socket. released holds those of its keys that are no longer reserved.
	entries  map[lb.Socket]*fairshare.Entry[holder, struct{}]
	released map[lb.Socket]bool
}

// holder is one level of a path in shares.tracker: an address and protocol, or a tenant.
type holder struct {
	socket lb.Socket
	tenant lb.TenantID
}

func rangeOf(s lb.Socket) holder { return holder{socket: withPort(s, 0)} }

// check returns an error if the tenant may not have another of the count private ports. The first is always allowed.
func (s *shares) check(tenant lb.TenantID, public lb.Socket, count int) error {
	held := s.tracker.Held(rangeOf(public), holder{tenant: tenant})
	if held == 0 || held < dataplane.TenantShare(count, s.tracker.Held(rangeOf(public))-held) {
		return nil
	}
	return fmt.Errorf("this cluster holds its share of the private ports of %s (%d of %d, including those of removed ports that "+
		"still have connections); remove ports, or ask the hub administrator to extend --private-ports", public.Address, held, count)
}

func (s *shares) charge(tenant lb.TenantID, private lb.Socket) {
	if s.entries == nil {
		s.entries, s.released = map[lb.Socket]*fairshare.Entry[holder, struct{}]{}, map[lb.Socket]bool{}
	}
	s.forget(private)
	s.entries[private] = s.tracker.Add(struct{}{}, 1, rangeOf(private), holder{tenant: tenant})
}

func (s *shares) release(private lb.Socket) {
	if s.entries[private] != nil {
		s.released[private] = true
	}
}

// forgetUnused ends the charges for the released ports that no socket has.
func (s *shares) forgetUnused() {
	for private := range s.released {
		if !errors.Is(tryBind(private, exclusive), unix.EADDRINUSE) {
			s.forget(private)
		}
	}
}

func (s *shares) forget(private lb.Socket) {
	if e := s.entries[private]; e != nil {
		e.Remove()
	}
	delete(s.entries, private)
	delete(s.released, private)
}
