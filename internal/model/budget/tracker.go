package budget

import (
	"iter"
	"strings"
	"time"
	"unique"

	"fairlead.dev/fairlead/internal/model/lb"
)

// listenerPairBytes applies to each pair of TLS listeners, because the table of each names all others.
const listenerPairBytes = 32

// parent identifies the LoadBalancer on which Routes are merged.
type parent struct {
	tenant      lb.TenantID
	name, class string
}

// hostKey identifies a hostname or pattern on a LoadBalancer.
type hostKey struct {
	// A handle keeps the keys small. Each host has one in several maps.
	parent unique.Handle[parent]
	// domain is the hostname, a wildcard without its "*", or "" for all hostnames.
	domain    string
	isPattern bool
}

func keyOf(route *lb.Route, hostname string) hostKey {
	domain, isWildcard := strings.CutPrefix(hostname, "*")
	return hostKey{
		parent:    unique.Make(parent{route.Parent, route.LoadBalancer, route.Class}),
		domain:    domain,
		isPattern: isWildcard || hostname == "",
	}
}

func (k hostKey) String() string {
	switch {
	case k.domain == "":
		return "unlisted hosts"
	case k.isPattern:
		return "*" + k.domain
	}
	return k.domain
}

// lineage yields k and the patterns whose rules it may inherit. It ignores listeners and the depth of
// wildcards, which only reduce inheritance.
func (k hostKey) lineage() iter.Seq[hostKey] {
	return func(yield func(hostKey) bool) {
		if !yield(k) || k.domain == "" {
			return
		}
		for i := 1; i < len(k.domain); i++ {
			if k.domain[i] == '.' && !yield(hostKey{k.parent, k.domain[i:], true}) {
				return
			}
		}
		yield(hostKey{k.parent, "", true})
	}
}

// relation relates hosts to other values. It counts how many Routes establish each pair.
type relation[T comparable] map[hostKey]multiset[T]

func (r relation[T]) add(from hostKey, to T, count int) {
	related := r[from]
	related.add(to, count)
	if related.isEmpty() {
		delete(r, from)
	} else {
		r[from] = related
	}
}

// costs holds no zero values.
type costs[T comparable] map[hostKey]T

func (c costs[T]) set(key hostKey, value T) {
	var zero T
	if value == zero {
		delete(c, key)
	} else {
		c[key] = value
	}
}

// tracker holds an upper bound for the cost of the result of lb.MergeHosts. A change takes time in
// proportion to the hosts that it affects.
type tracker struct {
	// rules, unlisted and denials hold what the Routes declare. merged also includes what each host inherits.
	rules, unlisted, denials costs[load]
	merged                   costs[cost]
	// ownDenials holds the denials that an alias does not get, because their Route has rules for it.
	ownDenials costs[load]
	audiences  relation[scopedAudience]
	// reserved counts the Routes that have each reservation.
	reserved map[reservation]int
	// descendants relates a name to the declared hosts that it covers, including itself.
	descendants relation[hostKey]
	// aliases relates a name to the aliases of the hosts that it covers. originals is the reverse.
	aliases, originals relation[hostKey]
	terminations       map[listenerKey]termination

	bytes     int64
	listeners int
	work      int64
}

// newTracker returns an empty running total of what a tenant's Routes cost Envoy after their hosts are
// merged. Admission adds Routes to it one by one to find out whether they fit the budget.
func newTracker() *tracker {
	return &tracker{
		rules:       costs[load]{},
		unlisted:    costs[load]{},
		denials:     costs[load]{},
		merged:      costs[cost]{},
		ownDenials:  costs[load]{},
		audiences:   relation[scopedAudience]{},
		reserved:    map[reservation]int{},
		descendants: relation[hostKey]{},
		aliases:     relation[hostKey]{},
		originals:   relation[hostKey]{},

		terminations: map[listenerKey]termination{},
	}
}

func (tr *tracker) totalBytes() int64 {
	return tr.bytes + int64(tr.listeners)*int64(tr.listeners)*listenerPairBytes
}

// usage is the state of a tracker after a change.
type usage struct {
	bytes int64
	// slowestHost is the affected host on which a request takes longest, and time is how long.
	slowestHost hostKey
	time        time.Duration
	// affected is the number of hosts whose cost was computed.
	affected int
}

func (u usage) within(limit cost) bool { return u.bytes <= limit.bytes && u.time <= limit.time }

// tryAdd adds f if the result is within limit, and returns that result either way.
func (tr *tracker) tryAdd(f *footprint, limit cost) usage {
	if bytes := tr.totalBytes() + f.fixedBytes; bytes > limit.bytes {
		return usage{bytes: bytes}
	}
	result := tr.change(f, 1)
	if !result.within(limit) {
		tr.remove(f)
	}
	return result
}

func (tr *tracker) remove(f *footprint) { tr.change(f, -1) }

// change adds the footprint of a Route to the running totals if sign is 1, and removes it if sign is -1. It
// recomputes every host that inherits from the Route. The result has the new total memory and the slowest of those
// hosts.
func (tr *tracker) change(f *footprint, sign int) usage {
	tr.bytes += int64(sign) * f.fixedBytes
	tr.work += int64(sign) * f.work
	tr.listeners += sign * f.listeners
	for key, host := range f.hosts {
		tr.declare(key, host, sign)
		for _, original := range host.originals {
			if own := f.hosts[original]; own != nil {
				tr.ownDenials.set(key, tr.ownDenials[key].plus(own.denials.times(sign)))
			}
		}
	}
	for key, t := range f.terminations {
		tr.addTermination(key, t, sign)
	}

	affected := tr.affectedBy(f)
	for _, r := range f.reserved {
		tr.reserve(r, sign, affected)
	}
	result := usage{affected: len(affected)}
	for key := range affected {
		next := tr.mergedCost(key)
		tr.bytes += next.bytes - tr.merged[key].bytes
		tr.merged.set(key, next)

		if next.time > result.time || next.time == result.time && key.domain < result.slowestHost.domain {
			result.slowestHost = key
			result.time = next.time
		}
	}
	result.bytes = tr.totalBytes()
	return result
}

// reserve adds (sign 1) or removes (sign -1) a Route's use of r, a cost that several Routes share and that is
// charged only once, such as a TLS filter chain. It adds the hosts whose cost changes to affected.
func (tr *tracker) reserve(r reservation, sign int, affected map[hostKey]bool) {
	before := tr.reserved[r]
	tr.reserved[r] += sign
	if tr.reserved[r] == 0 {
		delete(tr.reserved, r)
	} else if before > 0 {
		return
	}

	tr.bytes += int64(sign) * r.bytes
	if r.unlisted != (load{}) {
		tr.unlisted.set(r.hostKey, tr.unlisted[r.hostKey].plus(r.unlisted.times(sign)))
		for descendant := range tr.descendants[r.hostKey].all {
			affected[descendant] = true
		}
	}
}

// declare adds (sign 1) or removes (sign -1) the cost of one Route's rules for a host. It also indexes which
// wildcards and aliases relate to the host, so that affectedBy can find the hosts that inherit a change.
func (tr *tracker) declare(key hostKey, host *hostFootprint, sign int) {
	tr.rules.set(key, tr.rules[key].plus(host.rules.times(sign)))
	tr.unlisted.set(key, tr.unlisted[key].plus(host.unlisted.times(sign)))
	tr.denials.set(key, tr.denials[key].plus(host.denials.times(sign)))
	for a := range host.audiences.all {
		tr.audiences.add(key, a, sign)
	}
	if host.inherits {
		for ancestor := range key.lineage() {
			tr.descendants.add(ancestor, key, sign)
		}
	}
	for _, original := range host.originals {
		for ancestor := range original.lineage() {
			tr.aliases.add(ancestor, key, sign)
			tr.originals.add(key, ancestor, sign)
		}
	}
}

// affectedBy returns the hosts whose cost must be computed again when a Route with footprint f is added or
// removed: its own hosts, those that inherit rules from its wildcards, and the second hostnames (aliases) that
// must refuse its restricted paths.
func (tr *tracker) affectedBy(f *footprint) map[hostKey]bool {
	sources := map[hostKey]bool{}
	affected := map[hostKey]bool{}
	for key, host := range f.hosts {
		affected[key] = true
		if host.rules.plus(host.unlisted) != (load{}) || len(host.originals) > 0 {
			sources[key] = true
		}
		if host.denials != (load{}) {
			for alias := range tr.aliases[key].all {
				sources[alias] = true
			}
		}
	}

	for source := range sources {
		for descendant := range tr.descendants[source].all {
			affected[descendant] = true
		}
	}
	return affected
}

// mergedCost returns the cost of all rules and guards that a request for a host can meet. It ignores the
// owners of wildcards, which only reduce inheritance.
func (tr *tracker) mergedCost(key hostKey) cost {
	if tr.descendants[key].count(key) == 0 {
		return cost{}
	}

	var total load
	audiences := map[audience]bool{}
	for ancestor := range key.lineage() {
		denials := tr.aliasDenials(ancestor)
		if denials != (load{}) {
			audiences[nobody] = true
		}
		tr.collectAudiences(audiences, ancestor, key)

		inherited := tr.rules[ancestor].plus(denials)
		// A wildcard has a second copy, for the names with more labels than it matches.
		if key.isPattern && ancestor != key {
			inherited = inherited.copied(2)
		}
		if key.isPattern {
			inherited = inherited.plus(tr.unlisted[ancestor])
		}
		total = total.plus(inherited)
	}

	total.base.time += dotGuardTime
	if len(audiences) > 1 {
		return total.base.plus(total.guards)
	}
	return total.base
}

// aliasDenials returns the denials that a host gets. It gets those of a wildcard once for each original.
func (tr *tracker) aliasDenials(alias hostKey) load {
	total := tr.ownDenials[alias].times(-1)
	for original, count := range tr.originals[alias].all {
		total = total.plus(tr.denials[original].times(count))
	}
	return total
}

// collectAudiences adds the audiences that descendant gets from ancestor, until there are two.
func (tr *tracker) collectAudiences(audiences map[audience]bool, ancestor, descendant hostKey) {
	for a := range tr.audiences[ancestor].all {
		if len(audiences) > 1 {
			return
		}
		if descendant.isPattern || !a.unlisted {
			audiences[a.audience] = true
		}
	}
}
