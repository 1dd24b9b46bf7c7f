package allocator

import (
	"net/netip"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ipam"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// DefaultReservation leaves time to reinstall an application.
const DefaultReservation = 10 * time.Minute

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
		out = append(out, saved)
	}
	return out
}

// LoadReservations records the reservations in a pool's status.reserved. It skips malformed ones.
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
	k.ExpireReservations(pool, now())
}

// ExpireReservations ends the reservations of a pool that are due. It returns the time until the next
// one does, or 0 if there is none.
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
