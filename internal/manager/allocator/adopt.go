package allocator

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/ipam"
)

// annotationAdopted holds the comma-separated names of the proxies from whose claims an Address was
// adopted.
const annotationAdopted = "fairlead.dev/adopted-from"

// Adopt creates or updates an Address to match what the proxies still serve after a hub restore or
// replacement. claims must contain all claims for the key. The result is either persisted or
// explains why the address was not adopted.
func (k *Keeper) Adopt(ctx context.Context, what ipam.What, claims []ipam.Claim, proxies []*ack.Proxy) (ipam.Adopted, error) {
	name := what.Name()
	for range attempts {
		k.mu.Lock()
		d := k.ledger.Adopt(what, claims, k.adopters(name, claims, proxies))
		k.disagree(name, d)
		if d.Action == ipam.Keep {
			_, open := k.unwritten[name]
			k.unlock()
			if !open {
				return d, nil
			}
		} else {
			k.put(d.Entry)
			k.owe(name, d.Entry.Holders[0].Ref)
			k.adopted[name] = claims
			for _, h := range d.Entry.Holders {
				k.woken = append(k.woken, h.Ref)
			}
			k.unlock()
		}
		if _, err := k.write(ctx, name); err != nil {
			return ipam.Adopted{}, err
		}
	}
	return ipam.Adopted{}, fmt.Errorf("adopting address %s: %w", name, errBusy)
}

// peers classifies the proxies that do not claim the named Address. The caller must hold k.mu.
func (k *Keeper) adopters(name string, claims []ipam.Claim, proxies []*ack.Proxy) ipam.Adopters {
	var out ipam.Adopters
	r := k.objects[name]
	if r == nil {
		return out
	}
	earlier := strings.Split(r.object.Annotations[annotationAdopted], ",")
	byName := map[string]*ack.Proxy{}
	var thawed []int64 // the epoch in which each confirming proxy last resynchronized
	for _, p := range proxies {
		byName[p.Name] = p
		if p.Out || slices.ContainsFunc(claims, func(c ipam.Claim) bool { return c.Proxy == p.Name }) {
			continue
		}
		if slices.Contains(earlier, p.Name) {
			out.Earlier = append(out.Earlier, p.Name)
		}
		switch {
		case p.Frozen() || p.Pool != r.object.Spec.ProxyPool:
		case p.Live && p.Reported && p.Settled && p.Through[ack.Addresses] >= r.version:
			out.Against = append(out.Against, p.Name)
			thawed = append(thawed, p.Thawed)
		case p.Boot != "" && (p.Live || !k.ledger.IgnoresSilent(r.object.Spec.Pool)):
			out.Behind = append(out.Behind, p.Name) // The proxy is restarting, unreachable or lagging.
		}
	}
	claimants := map[string]struct{}{}
	for _, c := range claims {
		claimants[c.Proxy] = struct{}{}
	}
	// A proxy that joined after the hub changed only mirrors the Address objects, so it is no
	// evidence against a claim. A peer counts only if it resynchronized after a hub change, and
	// either did so in a later epoch than the claimant's or the claimant comes from a different hub.
	// Such peers must outnumber the claimants.
	out.Overruled = func(proxy string) bool {
		p := byName[proxy]
		if p == nil {
			return false
		}
		better := 0
		for _, epoch := range thawed {
			if epoch > p.Epoch || epoch > 0 && p.HubChanged == v1alpha1.ReasonHubReplaced {
				better++
			}
		}
		return better > len(claimants)
	}
	return out
}

// setAdoptedFrom records the claiming proxies in an annotation on a.
func noteAdopted(a *v1alpha1.Address, claims []ipam.Claim) {
	names := map[string]struct{}{}
	for _, c := range claims {
		names[c.Proxy] = struct{}{}
	}
	if a.Annotations == nil {
		a.Annotations = map[string]string{}
	}
	a.Annotations[annotationAdopted] = strings.Join(slices.Sorted(maps.Keys(names)), ",")
}

// updateConflict records or clears the claim conflict for an Address. The caller must hold k.mu.
func (k *Keeper) disagree(name string, d ipam.Adopted) {
	before := k.disputes[name]
	if slices.Equal(before.Proxies, d.Disagree) {
		return
	}
	if pool, ok := k.poolOf(name); ok {
		k.changed[pool] = struct{}{}
	}
	if len(d.Disagree) == 0 {
		delete(k.disputes, name)
		return
	}
	k.disputes[name] = Dispute{name, d.Disagree}
}

// poolOf returns the pool that the named Address belongs to.
func (k *Keeper) poolOf(name string) (string, bool) {
	w, err := ipam.ParseName(name)
	if err != nil {
		return "", false
	}
	return k.ledger.PoolOf(w)
}

// ClaimConflict identifies an Address and the proxies that serve it for different LoadBalancers.
type Dispute struct {
	Address string
	Proxies []string
}

// PruneConflicts clears the conflicts for addresses that are no longer claimed.
func (k *Keeper) Undisputed(claimed map[ipam.What][]ipam.Claim) {
	k.mu.Lock()
	for name := range k.disputes {
		if w, err := ipam.ParseName(name); err != nil || len(claimed[w]) == 0 {
			k.disagree(name, ipam.Adopted{})
		}
	}
	k.unlock()
}

// HasConflicts reports whether any Address has conflicting claims.
func (k *Keeper) Disputed() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.disputes) > 0
}

// Conflicts returns the claim conflicts in an AddressPool, sorted by Address name.
func (k *Keeper) Disputes(pool string) []Dispute {
	k.mu.Lock()
	defer k.mu.Unlock()
	var out []Dispute
	for _, name := range slices.Sorted(maps.Keys(k.disputes)) {
		if p, ok := k.poolOf(name); ok && p == pool {
			out = append(out, k.disputes[name])
		}
	}
	return out
}
