package allocator

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
)

// annotationAdopted marks an Address that was rebuilt from proxy reports after a hub restore. Its
// value is a comma-separated list of the reporting proxies.
const annotationAdopted = "fairlead.dev/adopted-from"

// Adopt creates or updates an Address to match what the proxies still serve after a hub restore or
// replacement. claims must hold every proxy's report for the address. If the Address cannot be
// changed, the result says why.
func (k *Allocator) Adopt(ctx context.Context, key ipam.Key, claims []ipam.Claim, proxies []*proxystate.Proxy) (ipam.Adoption, error) {
	name := key.Name()
	for range maxAttempts {
		k.mu.Lock()
		d := k.allocations.Adopt(key, claims, k.peers(name, claims, proxies))
		k.updateConflict(name, d)
		if d.Action == ipam.Keep {
			_, pending := k.unwritten[name]
			k.unlockAndNotify()
			if !pending {
				return d, nil
			}
		} else {
			k.put(d.Entry)
			k.markUnwritten(name, d.Entry.Holders[0].Ref)
			k.adopted[name] = claims
			for _, h := range d.Entry.Holders {
				k.toEnqueue = append(k.toEnqueue, h.Ref)
			}
			k.unlockAndNotify()
		}
		if _, err := k.write(ctx, name); err != nil {
			return ipam.Adoption{}, err
		}
	}
	return ipam.Adoption{}, fmt.Errorf("rebuilding Address %s from proxy reports: %w", name, errTooManyConflicts)
}

// peers supports Adopt after a hub restore, when the proxies in claims report a use of an address that may
// contradict its Address object. It classifies the other proxies by whether they are known to serve the
// address as the object specifies. Package ipam uses the result to decide whether the reports override the
// object. The caller must hold k.mu.
func (k *Allocator) peers(name string, claims []ipam.Claim, proxies []*proxystate.Proxy) ipam.Peers {
	var out ipam.Peers
	r := k.objects[name]
	if r == nil {
		return out
	}
	earlier := strings.Split(r.object.Annotations[annotationAdopted], ",")
	byName := map[string]*proxystate.Proxy{}
	var resynced []int64 // for each proxy in out.Confirming, the number of the last hub restore that it recovered from
	for _, p := range proxies {
		byName[p.Name] = p
		if p.OutOfService || slices.ContainsFunc(claims, func(c ipam.Claim) bool { return c.Proxy == p.Name }) {
			continue
		}
		if slices.Contains(earlier, p.Name) {
			out.PriorClaimants = append(out.PriorClaimants, p.Name)
		}
		switch {
		case p.Frozen() || p.Pool != r.object.Spec.ProxyPool:
		case p.Live && p.Reported && p.ReportsCurrent && p.Applied[proxystate.Addresses] >= r.version:
			out.Confirming = append(out.Confirming, p.Name)
			resynced = append(resynced, p.ResyncedEpoch)
		case p.InstanceID != "" && (p.Live || !k.allocations.IgnoresUnreachable(r.object.Spec.Pool)):
			out.Unverified = append(out.Unverified, p.Name) // The proxy is restarting, unreachable or lagging.
		}
	}
	claimants := map[string]struct{}{}
	for _, c := range claims {
		claimants[c.Proxy] = struct{}{}
	}
	// A proxy whose report contradicts the Address is overruled if more proxies confirm the Address
	// than contradict it. Only confirmations from proxies that have recovered from a hub restore
	// count, because a newly added proxy merely repeats what the Address says. A confirming proxy
	// must also have seen a later restore (a higher epoch) than the contradicting one. Epochs of
	// different hubs are not comparable, so after a hub replacement any restore counts.
	out.Overruled = func(proxy string) bool {
		p := byName[proxy]
		if p == nil {
			return false
		}
		votes := 0
		for _, epoch := range resynced {
			if epoch > p.Epoch || epoch > 0 && p.HubChanged == v1alpha1.ReasonHubReplaced {
				votes++
			}
		}
		return votes > len(claimants)
	}
	return out
}

// setAdoptedFrom records on an Address which proxies' reports it was rebuilt from. This happens after a hub
// restore. If another proxy later contradicts the Address, Allocator.peers reads the annotation to find the
// proxies that the Address is based on.
func setAdoptedFrom(a *v1alpha1.Address, claims []ipam.Claim) {
	names := map[string]struct{}{}
	for _, c := range claims {
		names[c.Proxy] = struct{}{}
	}
	if a.Annotations == nil {
		a.Annotations = map[string]string{}
	}
	a.Annotations[annotationAdopted] = strings.Join(slices.Sorted(maps.Keys(names)), ",")
}

// updateConflict records whether proxies disagree, after a hub restore, about which LoadBalancer uses an
// Address. The AddressPool's Degraded condition shows the conflict to the administrator. The caller must hold
// k.mu.
func (k *Allocator) updateConflict(name string, d ipam.Adoption) {
	before := k.conflicts[name]
	if slices.Equal(before.Proxies, d.Conflicting) {
		return
	}
	if pool, ok := k.poolOf(name); ok {
		k.changedPools[pool] = struct{}{}
	}
	if len(d.Conflicting) == 0 {
		delete(k.conflicts, name)
		return
	}
	k.conflicts[name] = ClaimConflict{name, d.Conflicting}
}

func (k *Allocator) poolOf(name string) (string, bool) {
	w, err := ipam.ParseName(name)
	if err != nil {
		return "", false
	}
	return k.allocations.PoolOf(w)
}

// ClaimConflict identifies an Address and the proxies that serve it for different LoadBalancers.
type ClaimConflict struct {
	Address string
	Proxies []string
}

// PruneConflicts forgets that proxies disagreed about which LoadBalancer owns an address, once no
// proxy reports serving that address. claimed holds the current reports.
func (k *Allocator) PruneConflicts(claimed map[ipam.Key][]ipam.Claim) {
	k.mu.Lock()
	for name := range k.conflicts {
		if w, err := ipam.ParseName(name); err != nil || len(claimed[w]) == 0 {
			k.updateConflict(name, ipam.Adoption{})
		}
	}
	k.unlockAndNotify()
}

// HasConflicts reports whether proxies disagree about which LoadBalancer uses any address.
func (k *Allocator) HasConflicts() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.conflicts) > 0
}

// Conflicts returns the addresses in a pool that different proxies serve for different
// LoadBalancers, sorted by name.
func (k *Allocator) Conflicts(pool string) []ClaimConflict {
	k.mu.Lock()
	defer k.mu.Unlock()
	var out []ClaimConflict
	for _, name := range slices.Sorted(maps.Keys(k.conflicts)) {
		if p, ok := k.poolOf(name); ok && p == pool {
			out = append(out, k.conflicts[name])
		}
	}
	return out
}
