package budget

import (
	"iter"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/lb"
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
	parent
	// domain is the hostname, a wildcard without its "*", or "" for all hostnames.
	domain    string
	isPattern bool
}

func keyOf(route *lb.Route, hostname string) hostKey {
	domain, isWildcard := strings.CutPrefix(hostname, "*")
	return hostKey{
		parent:    parent{route.Parent, route.LoadBalancer, route.Class},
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
type relation[T comparable] map[hostKey]map[T]int

func (r relation[T]) add(from hostKey, to T, count int) {
	if r[from] == nil {
		r[from] = map[T]int{}
	}
	r[from][to] += count

	if r[from][to] == 0 {
		delete(r[from], to)
	}
	if len(r[from]) == 0 {
		delete(r, from)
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

// ledger holds an upper bound for the cost of the result of lb.MergeHosts. A change takes time in
// proportion to the hosts that it affects.
type ledger struct {
	// rules, unlisted and denials hold what the Routes declare. merged also includes what each host inherits.
	rules, unlisted, denials costs[load]
	merged                   costs[cost]
	// ownDenials holds the denials that an alias does not get, because their Route has rules for it.
	ownDenials costs[load]
	audiences  relation[scopedAudience]
	// reserved counts the Routes that have each reservation.
	reserved map[reservation]int
	// heirs relates a name to the declared hosts that it covers, including itself.
	heirs relation[hostKey]
	// aliases relates a name to the aliases of the hosts that it covers. originals is the reverse.
	aliases, originals relation[hostKey]
	terminations       map[listenerKey]termination

	bytes     int64
	listeners int
	work      int64
}

func newLedger() *ledger {
	return &ledger{
		rules:      costs[load]{},
		unlisted:   costs[load]{},
		denials:    costs[load]{},
		merged:     costs[cost]{},
		ownDenials: costs[load]{},
		audiences:  relation[scopedAudience]{},
		reserved:   map[reservation]int{},
		heirs:      relation[hostKey]{},
		aliases:    relation[hostKey]{},
		originals:  relation[hostKey]{},

		terminations: map[listenerKey]termination{},
	}
}

func (l *ledger) totalBytes() int64 {
	return l.bytes + int64(l.listeners)*int64(l.listeners)*listenerPairBytes
}

// usage is the state of a ledger after a change.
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
func (l *ledger) tryAdd(f *footprint, limit cost) usage {
	if bytes := l.totalBytes() + f.fixedBytes; bytes > limit.bytes {
		return usage{bytes: bytes}
	}
	result := l.change(f, 1)
	if !result.within(limit) {
		l.remove(f)
	}
	return result
}

func (l *ledger) remove(f *footprint) { l.change(f, -1) }

// change adds f if sign is 1, and removes it if sign is -1.
func (l *ledger) change(f *footprint, sign int) usage {
	l.bytes += int64(sign) * f.fixedBytes
	l.work += int64(sign) * f.work
	l.listeners += sign * f.listeners
	for key, host := range f.hosts {
		l.declare(key, host, sign)
		for _, original := range host.originals {
			if own := f.hosts[original]; own != nil {
				l.ownDenials.set(key, l.ownDenials[key].plus(own.denials.times(sign)))
			}
		}
	}
	for _, r := range f.reserved {
		l.reserve(r, sign)
	}
	for key, t := range f.terminations {
		l.addTermination(key, t, sign)
	}

	affected := l.affectedBy(f)
	result := usage{affected: len(affected)}
	for key := range affected {
		next := l.mergedCost(key)
		l.bytes += next.bytes - l.merged[key].bytes
		l.merged.set(key, next)

		if next.time > result.time || next.time == result.time && key.domain < result.slowestHost.domain {
			result.slowestHost = key
			result.time = next.time
		}
	}
	result.bytes = l.totalBytes()
	return result
}

func (l *ledger) reserve(r reservation, sign int) {
	if l.reserved[r] == 0 {
		l.bytes += r.bytes
	}
	l.reserved[r] += sign
	if l.reserved[r] == 0 {
		l.bytes -= r.bytes
		delete(l.reserved, r)
	}
}

func (l *ledger) declare(key hostKey, host *hostFootprint, sign int) {
	l.rules.set(key, l.rules[key].plus(host.rules.times(sign)))
	l.unlisted.set(key, l.unlisted[key].plus(host.unlisted.times(sign)))
	l.denials.set(key, l.denials[key].plus(host.denials.times(sign)))
	for a := range host.audiences {
		l.audiences.add(key, a, sign)
	}
	if host.inherits {
		for ancestor := range key.lineage() {
			l.heirs.add(ancestor, key, sign)
		}
	}
	for _, original := range host.originals {
		for ancestor := range original.lineage() {
			l.aliases.add(ancestor, key, sign)
			l.originals.add(key, ancestor, sign)
		}
	}
}

// affectedBy returns the hosts whose merged cost depends on f.
func (l *ledger) affectedBy(f *footprint) map[hostKey]bool {
	sources := map[hostKey]bool{}
	affected := map[hostKey]bool{}
	for key, host := range f.hosts {
		affected[key] = true
		if host.rules.plus(host.unlisted) != (load{}) || len(host.originals) > 0 {
			sources[key] = true
		}
		if host.denials != (load{}) {
			for alias := range l.aliases[key] {
				sources[alias] = true
			}
		}
	}

	for source := range sources {
		for heir := range l.heirs[source] {
			affected[heir] = true
		}
	}
	return affected
}

// mergedCost returns the cost of all rules and guards that a request for a host can meet. It ignores the
// owners of wildcards, which only reduce inheritance.
func (l *ledger) mergedCost(key hostKey) cost {
	if l.heirs[key][key] == 0 {
		return cost{}
	}

	var total load
	audiences := map[audience]bool{}
	for ancestor := range key.lineage() {
		denials := l.aliasDenials(ancestor)
		if denials != (load{}) {
			audiences[nobody] = true
		}
		l.collectAudiences(audiences, ancestor, key)

		inherited := l.rules[ancestor].plus(denials)
		// A wildcard has a second copy, for the names with more labels than it matches.
		if key.isPattern && ancestor != key {
			inherited = inherited.copied(2)
		}
		if key.isPattern {
			inherited = inherited.plus(l.unlisted[ancestor])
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
func (l *ledger) aliasDenials(alias hostKey) load {
	total := l.ownDenials[alias].times(-1)
	for original, count := range l.originals[alias] {
		total = total.plus(l.denials[original].times(count))
	}
	return total
}

// collectAudiences adds the audiences that heir gets from ancestor, until there are two.
func (l *ledger) collectAudiences(audiences map[audience]bool, ancestor, heir hostKey) {
	for a := range l.audiences[ancestor] {
		if len(audiences) > 1 {
			return
		}
		if heir.isPattern || !a.unlisted {
			audiences[a.audience] = true
		}
	}
}
