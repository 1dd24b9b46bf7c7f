package allocator

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/ipam"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// UsesIPAM reports whether a pool gets its addresses from an IPAM provider.
func (k *Allocator) UsesIPAM(pool string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.allocations.UsesIPAM(pool)
}

// SetSupplied replaces the addresses that an IPAM provider has assigned to a pool, and allocates
// them to queued requests. It returns those that have another use in the hub.
func (k *Allocator) SetSupplied(pool string, addresses []netip.Addr) map[netip.Addr]ipam.Collision {
	k.mu.Lock()
	defer k.unlockAndNotify()

	collisions, changed := k.allocations.SetSupplied(pool, addresses)
	if changed {
		k.dirty = true
		k.changedPools[pool] = struct{}{}
	}
	return collisions
}

// SetSupplyStatus records the state of a pool's claims to its IPAM provider. If the state has changed, it
// retries the queued requests, whose messages depend on it.
func (k *Allocator) SetSupplyStatus(pool string, status ipam.SupplyStatus) {
	k.mu.Lock()
	defer k.unlockAndNotify()

	changed := k.allocations.SetSupplyStatus(pool, status)
	if changed {
		k.dirty = true
		k.changedPools[pool] = struct{}{}
	}
}

// SupplyStatusOf returns the state of a pool's claims, or nil if they have not been read yet or the
// pool does not use IPAM. The result must not be modified.
func (k *Allocator) SupplyStatusOf(pool string) *ipam.SupplyStatus {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.allocations.SupplyStatusOf(pool)
}

// DemandOf returns what the queued requests need from the IPAM provider of a pool. The ipamclaim controller
// creates and deletes Cluster API IPAddressClaims to match the result.
func (k *Allocator) DemandOf(pool string) ipam.Demand {
	k.mu.Lock()
	defer k.mu.Unlock()

	var waiting []ipam.Request
	for _, queue := range []map[ipam.Ref]waiter{k.waiters, k.partial} {
		for _, w := range queue {
			waiting = append(waiting, w.Request)
		}
	}
	slices.SortFunc(waiting, ipam.CompareRequests)

	k.updateFrozen()
	return k.allocations.DemandOf(pool, waiting)
}

// Withdraw takes an unused address out of a pool. The caller may return the address to the IPAM
// provider only if the result is true, and must then no longer pass it to SetSupplied.
func (k *Allocator) Withdraw(ctx context.Context, pool string, address netip.Addr) (bool, error) {
	// The cache may lack the last Address that the previous leader created.
	_, err := k.get(ctx, ipam.AddressName(address))
	if err == nil {
		return false, nil
	}
	if !apierrors.IsNotFound(err) {
		return false, fmt.Errorf("reading address %s: %w", address, err)
	}

	k.mu.Lock()
	defer k.unlockAndNotify()

	k.updateFrozen()
	withdrawn := k.allocations.Withdraw(pool, address)
	if withdrawn {
		k.changedPools[pool] = struct{}{}
	}
	return withdrawn, nil
}
