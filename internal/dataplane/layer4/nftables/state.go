package nftables

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
)

// The types in this file hold both desired and actual state. The want fields are computed from the
// configuration, and the have fields mirror the kernel. A commit writes the differences.

type groupKey struct {
	tenant lb.TenantID
	id     lb.GroupID
}

// tag is a short hash of a target group's name. It is used in nftables comments, where the full
// name would not fit.
type tag string

func (k groupKey) tag() tag { return tag(digest(string(k.tenant), string(k.id))) }

func digest(parts ...string) string {
	h := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return hex.EncodeToString(h[:8])
}

type group struct {
	key groupKey
	tag tag
	g   *lb.Group
	// addresses holds those of all targets. The value is false if only draining targets have the address.
	addresses  map[netip.Addr]bool
	slotTables map[*slotTable]struct{}
}

// slotTableKey identifies a slot table, the map from client hash to target. Target pools with equal
// keys share a table.
type slotTableKey struct {
	lb.TableKey
	preserveSource bool
}

func (k slotTableKey) groupKey() groupKey { return groupKey{k.Tenant, k.Group} }

// bits returns the conntrack mark bits that encode the source IP preservation and hash settings of
// k.
func (k slotTableKey) bits() (m mark) {
	if k.preserveSource {
		m |= markPreserveSource
	}
	if k.Hash == lb.HashClientIP {
		m |= markHashClientIP
	}
	return m
}

// comment returns a label for k that is stored in the kernel as an nftables comment. A restarted
// proxy uses the label to recognize and reuse existing hash-to-target maps.
//
// The label must be stable across versions, or an upgrade rebuilds every map. A new field of the
// key must therefore affect the hash only when it is set.
func (k slotTableKey) comment() string {
	text := fmt.Sprintf("%v", k) // %v omits field names, so renaming a field does not change the hash.
	return fmt.Sprintf("%s %s %s", k.Tenant, k.groupKey().tag(), digest(text))
}

func commentTag(note string) tag {
	if f := strings.Fields(note); len(f) == 3 {
		return tag(f[1])
	}
	return ""
}

// slotTable is a consistent-hashing table in the kernel that maps client hashes to target
// addresses. The connections that it routes get mark as their conntrack mark.
type slotTable struct {
	mark    mark
	comment string
	tag     tag
	// key and group are unset if a previous proxy process left this table in the kernel and no target
	// pool uses it yet.
	key   slotTableKey
	group *group
	// pools holds the target pools that share this table. They all have the same balancing settings,
	// so pool is the configuration of any one of them.
	pool  *lb.Pool
	pools map[*pool]struct{}

	want, have []netip.Addr
	// listed is true if this table's conntrack mark is in the nftables set "marks".
	listed bool
	// emptyScans counts consecutive conntrack scans that found no connections after the last pool
	// stopped using the slot table.
	emptyScans int
}

type tenantTarget struct {
	tenant lb.TenantID
	target lb.TargetKey
}

type poolKey struct {
	tenant lb.TenantID
	id     lb.PoolID
}

type pool struct {
	p *lb.Pool
	// targetPort is the pool's element in the target_ports set, or 0 if the pool does not preserve
	// source IPs.
	targetPort uint16
	slotTable  *slotTable
	frontends  map[lb.FrontendID]*frontend
}

type frontend struct {
	f *lb.Frontend
	// pools holds the pool of each of f.Shares. It omits missing pools.
	pools []*pool
}

// route describes how connections to a socket are forwarded.
type route struct {
	id    lb.FrontendID
	class string
	mark  mark
	port  uint16
	// localNode is set only with markForKubeProxy.
	localNode netip.Addr
	// buckets is nil unless the frontend has weighted backends.
	buckets []bucket
	// backends includes those that get no new connections.
	backends []backend
	// inFrontends is true if the route is in the nftables map for ports that allow all clients, and
	// inRestrictedFrontends if it is in the map for ports with source ranges. Exactly one is true
	// unless another program modified the table.
	inFrontends, inRestrictedFrontends bool
	hasPort                            bool
	sources                            *sourceList // nil if all clients are allowed
	idle                               idleTimeout
	comment                            string
	counters                           counterElements
	drainTimeout                       time.Duration
	assign                             bool
	// external is true for a socket in lb.Frontend.External. It does not put its address in the set vips.
	external bool
}

// isActive reports whether the route accepts new connections.
func (r *route) isActive() bool { return r.inFrontends || r.inRestrictedFrontends }

// socket holds the desired and actual route for an address, protocol and port.
type socket struct {
	key lb.Socket
	// owner identifies the LoadBalancer port that uses this socket. It is the zero value if the
	// socket is unused.
	owner lb.FrontendID
	// externalOwner replaces owner for a socket in lb.Frontend.External.
	externalOwner lb.FrontendID
	want, have    *route
	// refs and hostRefs are 1 if this socket is included in the counts of the same name in
	// tableModel.vips, and 0 otherwise.
	refs, hostRefs int
}

func (s *socket) frontend() lb.FrontendID { return cmp.Or(s.owner, s.externalOwner) }

func idOf(comment string, s lb.Socket) lb.FrontendID {
	tenant, name, _ := strings.Cut(comment, "/")
	return lb.FrontendID{Tenant: lb.TenantID(tenant), LoadBalancer: name, Address: s.Address, Protocol: s.Protocol, Port: s.Port}
}

// slotsOf returns the target address for each of the 256 slots, given the targets' health. It returns nil if no
// target can take new connections.
func (s *slotTable) slotsOf(h lb.Health) []netip.Addr {
	eligible := lb.Eligible(s.group.g, s.pool, h)
	if len(eligible) == 0 {
		return nil
	}
	t := s.pool.Hash.NewTable(eligible, slots)
	out := make([]netip.Addr, slots)
	for i := range out {
		if a := eligible[t.Slot(i)].Address; isUsable(a) {
			out[i] = a
		}
	}
	return out
}

// appendDiff adds to c the slots whose target has changed. It also keeps the table's mark in the set "marks" until
// its connections have ended, so that a restarted proxy can tell which group they belong to.
func (s *slotTable) appendDiff(c *change, l *layout) {
	o := owner{slotTable: s}
	listed := len(s.pools) > 0 || s.emptyScans < requiredEmptyScans
	switch {
	case listed && !s.listed:
		c.add(l.marks, o, markKey(s.mark), nil, s.comment)
	case !listed && s.listed:
		c.delete(l.marks, o, markKey(s.mark))
	}
	for i := range max(len(s.want), len(s.have)) {
		want, have := slotAt(s.want, i), slotAt(s.have, i)
		if want == have {
			continue
		}
		if have.IsValid() {
			c.delete(l.familyOf(have).slots, o, slotKey(s.mark, i))
		}
		if want.IsValid() {
			c.add(l.familyOf(want).slots, o, slotKey(s.mark, i), want.AsSlice(), "")
		}
	}
}

func slotAt[T any](s []T, i int) (zero T) {
	if i < len(s) {
		return s[i]
	}
	return zero
}

// appendDiff adds to c the deletions and additions that turn the kernel's elements for one load balancer port
// (s.have) into the desired ones (s.want). An element cannot be edited, so a changed one is deleted and added again.
func (s *socket) appendDiff(c *change, l *layout) {
	f, o, key := l.familyOf(s.key.Address), owner{socket: s}, nft.SocketKey(s.key)
	want, have := s.want, s.have
	if want == nil {
		want = &route{}
	}
	if have == nil {
		have = &route{}
	}
	same := have.mark == want.mark && have.comment == want.comment
	for _, m := range []struct {
		set        *nft.Set
		have, want bool
	}{{f.frontends, have.inFrontends, want.inFrontends}, {f.restrictedFrontends, have.inRestrictedFrontends, want.inRestrictedFrontends}} {
		if m.have && !(m.want && same) {
			c.delete(m.set, o, key)
		}
		if m.want && !(m.have && same) {
			c.add(m.set, o, key, markKey(want.mark), want.comment)
		}
	}
	if have.hasPort != want.hasPort || have.port != want.port {
		if have.hasPort {
			c.delete(f.ports, o, key)
		}
		if want.hasPort {
			c.add(f.ports, o, key, nft.Network16(want.port), "")
		}
	}
	if have.localNode != want.localNode {
		if have.localNode.IsValid() {
			c.delete(f.localNodes, o, key)
		}
		if want.localNode.IsValid() {
			c.add(f.localNodes, o, key, want.localNode.AsSlice(), "")
		}
	}
	s.appendCounterDiff(c, f, want.counters, have.counters)
	s.appendBucketDiff(c, f, want.buckets, have.buckets)
	if have.sources != want.sources {
		if have.sources != nil {
			c.delete(f.restricted, o, key)
		}
		if want.sources != nil {
			c.add(f.restricted, o, key, nft.Host32(want.sources.id), "")
		}
	}
	if have.idle != want.idle {
		if have.idle.seconds > 0 {
			c.delete(f.idleTimeouts, o, key)
		}
		if want.idle.seconds > 0 {
			c.addIdleTimeout(f.idleTimeouts, o, key, want.idle)
		}
	}
}
