package allocator

import (
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// DefaultReservation is the default for Options.Reservation. It leaves time to reinstall an application and
// get the same address back.
const DefaultReservation = 10 * time.Minute

// annotationReservedUntil holds the end of an Address's reservation. It is set in the write that starts the
// release. The pool's status.reserved is written later, so a restart in between would otherwise lose the
// reservation.
const annotationReservedUntil = "fairlead.dev/reserved-until"

// Reserve records a reservation. See [ipam.Allocations.Reserve].
func (k *Allocator) Reserve(pool string, r ipam.Reservation) {
	k.mu.Lock()
	defer k.unlockAndNotify()
	k.allocations.Reserve(pool, r)
	k.changedPools[pool] = struct{}{}
}

// ReservationsOf returns the value for a pool's status.reserved.
func (k *Allocator) ReservationsOf(pool string) (out []v1alpha1.ReservedAddress) {
	k.mu.Lock()
	reservations := k.allocations.ReservationsOf(pool)
	k.mu.Unlock()

	for _, r := range reservations {
		out = append(out, toReservedAddress(r))
	}
	return out
}

// toReservedAddress converts a reservation, which keeps a released address for its former holder, to an entry
// of the AddressPool's status.reserved. That list preserves reservations across restarts of the manager.
func toReservedAddress(r ipam.Reservation) v1alpha1.ReservedAddress {
	saved := v1alpha1.ReservedAddress{
		Address:          r.Key.Address.String(),
		Namespace:        r.Holder.Namespace,
		Name:             r.Holder.Name,
		ServiceNamespace: r.Settings.ServiceNamespace,
		HubOnly:          r.HubOnly,
		// The API stores seconds, and an unchanged list must compare as equal.
		Since: metav1.NewTime(r.Since.Truncate(time.Second)),
		Until: metav1.NewTime(r.Until.Truncate(time.Second)),
	}
	if r.Key.Port != (ipam.Port{}) {
		saved.Port = r.Key.Port.String()
	}
	return saved
}

// HasUnsavedReservation reports whether an Address that is being released has a reservation that is missing
// from saved, its pool's status.reserved. If so, the Address is the only persistent record of the
// reservation, and must not be deleted yet.
func (k *Allocator) HasUnsavedReservation(name string, saved []v1alpha1.ReservedAddress) bool {
	k.mu.Lock()
	e, _ := k.allocations.Get(name)
	r, isReserved := k.allocations.ReservationFor(e)
	k.mu.Unlock()
	if !isReserved {
		return false
	}

	want := toReservedAddress(r)
	return !slices.ContainsFunc(saved, func(s v1alpha1.ReservedAddress) bool {
		sameHolder := s.Namespace == want.Namespace && s.Name == want.Name
		return sameHolder && s.Address == want.Address && s.Port == want.Port && !s.Until.Before(&want.Until)
	})
}

// LoadReservations restores a pool's reservations, which a new manager does not have in memory. It reads
// them from reserved, the pool's status.reserved, and from the Addresses that are being released. It skips
// malformed ones.
func (k *Allocator) LoadReservations(pool string, reserved []v1alpha1.ReservedAddress) {
	for _, saved := range reserved {
		address, err := netip.ParseAddr(saved.Address)
		if err != nil {
			continue
		}
		port, err := ipam.ParsePort(saved.Port)
		if err != nil && saved.Port != "" {
			continue
		}

		k.Reserve(pool, ipam.Reservation{
			Key:      ipam.Key{Address: address, Port: port},
			Holder:   ipam.Ref{Namespace: saved.Namespace, Name: saved.Name},
			Settings: ipam.Settings{ServiceNamespace: saved.ServiceNamespace},
			Since:    saved.Since.Time,
			Until:    saved.Until.Time,
			HubOnly:  saved.HubOnly,
		})
	}
	for _, r := range k.reservationsOnAddresses(pool) {
		k.Reserve(pool, r)
	}
	k.ExpireReservations(pool, now())
}

// reservationsOnAddresses returns the unexpired reservations that are recorded in annotationReservedUntil on
// a pool's Addresses but are not in memory yet, oldest first. The previous manager may have stopped after it
// began a release, but before it saved the reservation in the pool's status. The former holder could
// otherwise lose its address.
func (k *Allocator) reservationsOnAddresses(pool string) (out []ipam.Reservation) {
	releasing := k.ReleasingInPool(pool)
	k.mu.Lock()
	defer k.mu.Unlock()

	for _, a := range releasing {
		e, _ := k.allocations.Get(a.Object.Name)
		until, err := time.Parse(time.RFC3339, a.Object.Annotations[annotationReservedUntil])
		known, _ := k.allocations.ReservationFor(e)
		if err != nil || !until.After(known.Until) || !until.After(now()) { //wallclock: skew only shifts the end of a reservation
			continue
		}
		for _, h := range e.Holders {
			out = append(out, ipam.Reservation{
				Key: e.Key(), Holder: h.Ref, Settings: h.Settings, Since: until.Add(-k.Reservation), Until: until,
			})
		}
	}
	slices.SortFunc(out, func(a, b ipam.Reservation) int { return a.Since.Compare(b.Since) })
	return out
}

// ExpireReservations removes the expired reservations of a pool. It returns the time until the next one
// expires, or 0 if there is none.
func (k *Allocator) ExpireReservations(pool string, current time.Time) time.Duration {
	k.mu.Lock()
	defer k.unlockAndNotify()

	ended, next := k.allocations.ExpireReservations(pool, current)
	if ended {
		k.dirty = true
		k.changedPools[pool] = struct{}{}
	}
	if next.IsZero() {
		return 0
	}
	return next.Sub(current)
}
