package tunnel

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"maps"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
	"k8s.io/apimachinery/pkg/types"
)

// quarantine is how long a released block stays reserved for its last Tenant.
const quarantine = 24 * time.Hour

// registry records which Tenant has each block and key. Entries are added before the status is written, so
// neither a stale cache nor a write with an unknown result can cause a duplicate.
type registry struct {
	aliasRange netip.Prefix
	blocks     map[netip.Prefix]blockOwner
	blockOf    map[types.UID]netip.Prefix
	keys       map[string]types.UID
}

type blockOwner struct {
	tenant types.UID
	// released is zero while the block is in use.
	released time.Time
}

// newRegistry returns a registry with the blocks and keys in the Tenants' status. If a restore has left
// duplicates, the oldest Tenant wins, as on the proxies. It sorts tenants in place.
func newRegistry(aliasRange netip.Prefix, tenants []*v1alpha1.Tenant) *registry {
	r := &registry{
		aliasRange: aliasRange,
		blocks:     map[netip.Prefix]blockOwner{},
		blockOf:    map[types.UID]netip.Prefix{},
		keys:       map[string]types.UID{},
	}
	slices.SortFunc(tenants, tenancy.CompareAge[*v1alpha1.Tenant])
	for _, t := range tenants {
		if t.Status.Tunnel != nil {
			r.claimBlock(t.UID, tenancy.AliasBlock(t), time.Time{})
			r.claimKeys(t.UID, t.Status.Tunnel.Connectors)
		}
	}
	return r
}

// claimBlock assigns a block to a Tenant, and reports whether that was possible. It refuses a block outside
// the alias range, the first block, which holds the proxies' addresses, and a block that another Tenant uses
// or released less than quarantine ago.
func (r *registry) claimBlock(tenant types.UID, block netip.Prefix, now time.Time) bool {
	if !r.aliasRange.Contains(block.Addr()) || block.Addr() == r.aliasRange.Addr() {
		return false
	}
	owner, taken := r.blocks[block]
	if taken && owner.tenant != tenant && (owner.released.IsZero() || now.Sub(owner.released) < quarantine) {
		return false
	}
	r.blocks[block] = blockOwner{tenant: tenant}
	r.blockOf[tenant] = block
	return true
}

// allocate returns a Tenant's block, or false if none is free. The search starts at a hash of the name. A Tenant
// that was restored without its status thus finds its block again, and others are unlikely to take it.
func (r *registry) allocate(t *v1alpha1.Tenant, now time.Time) (netip.Prefix, bool) {
	if block, ok := r.blockOf[t.UID]; ok {
		return block, true
	}
	if block := tenancy.AliasBlock(t); r.claimBlock(t.UID, block, now) {
		return block, true
	}

	start, count := hashOf(t.Name), 1<<(tunneladdr.BlockBits-r.aliasRange.Bits())
	for i := range count {
		address := r.aliasRange.Addr().As4()
		binary.BigEndian.PutUint16(address[:], binary.BigEndian.Uint16(address[:])+uint16((start+i)%count))
		if block := tunneladdr.BlockOf(netip.AddrFrom4(address)); r.claimBlock(t.UID, block, now) {
			return block, true
		}
	}
	return netip.Prefix{}, false
}

func hashOf(name string) int {
	sum := sha256.Sum256([]byte(name))
	return int(binary.BigEndian.Uint16(sum[:]))
}

func (r *registry) release(tenant types.UID, now time.Time) {
	if block, ok := r.blockOf[tenant]; ok {
		r.blocks[block] = blockOwner{tenant: tenant, released: now}
		delete(r.blockOf, tenant)
	}
	r.releaseKeysExcept(tenant, nil)
}

// canClaim reports whether a Tenant may use its connectors' WireGuard public keys, because no other Tenant
// and no proxy had one of them first. A key identifies a peer, and an agent could publish one that it has
// copied.
func (r *registry) canClaim(tenant types.UID, connectors []v1alpha1.TunnelConnector, proxies []*proxystate.Proxy) bool {
	return !slices.ContainsFunc(keysOf(connectors), func(key string) bool {
		if owner, taken := r.keys[key]; taken {
			return owner != tenant
		}
		return slices.ContainsFunc(proxies, func(p *proxystate.Proxy) bool {
			return p.Tunnel != nil && p.Tunnel.Keys != nil && (p.Tunnel.Keys.Current == key || p.Tunnel.Keys.Next == key)
		})
	})
}

// claimKeys assigns the connectors' keys to a Tenant. If another Tenant has one of them, it assigns none and
// returns false.
func (r *registry) claimKeys(tenant types.UID, connectors []v1alpha1.TunnelConnector) bool {
	if !r.canClaim(tenant, connectors, nil) {
		return false
	}
	for _, key := range keysOf(connectors) {
		r.keys[key] = tenant
	}
	return true
}

func (r *registry) releaseKeysExcept(tenant types.UID, keep []string) {
	maps.DeleteFunc(r.keys, func(key string, owner types.UID) bool { return owner == tenant && !slices.Contains(keep, key) })
}

func keysOf(connectors []v1alpha1.TunnelConnector) (keys []string) {
	for _, c := range connectors {
		keys = append(keys, c.Keys.Current)
		if c.Keys.Next != "" {
			keys = append(keys, c.Keys.Next)
		}
	}
	return keys
}

// parseConnectors parses the annotation of an agent's Lease that lists the WireGuard public keys of its
// tunnel connectors. The tenant controls it, and the result reaches the proxies, so any malformed or
// duplicate key or ordinal makes the whole annotation invalid.
func parseConnectors(annotation string) (connectors []v1alpha1.TunnelConnector, valid bool) {
	const maxLength = 2048
	if len(annotation) > maxLength || json.Unmarshal([]byte(cmp.Or(annotation, "null")), &connectors) != nil {
		return nil, false
	}

	slices.SortFunc(connectors, func(a, b v1alpha1.TunnelConnector) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	for i, c := range connectors {
		if c.Ordinal < 0 || c.Ordinal >= tunneladdr.Lanes || i > 0 && connectors[i-1].Ordinal == c.Ordinal {
			return nil, false
		}
	}

	keys := keysOf(connectors)
	for i, text := range keys {
		// Base64 has several spellings of a key, which would hide a duplicate.
		key, err := wgtypes.ParseKey(text)
		if err != nil || key.String() != text || key == (tunnel.Key{}) || slices.Contains(keys[:i], text) {
			return nil, false
		}
	}
	return connectors, true
}
