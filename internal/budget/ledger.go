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

// relation relates hosts to each other. It counts how many Routes establish each pair.
type relation map[hostKey]map[hostKey]int

func (r relation) add(from, to hostKey, count int) {
	if r[from] == nil {
		r[from] = map[hostKey]int{}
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
type costs map[hostKey]cost

func (c costs) set(key hostKey, value cost) {
	if value == (cost{}) {
		delete(c, key)
	} else {
		c[key] = value
	}
}

// ledger holds an upper bound for the cost of the result of lb.MergeHosts. A change takes time in
// proportion to the hosts that it affects.
type ledger struct {
	// rules, unlisted and denials hold what the Routes declare. merged also includes what each host inherits.
	rules, unlisted, denials, merged costs
	// heirs relates a name to the declared hosts that it covers, including itself.
	heirs relation
	// aliases relates a name to the aliases of the hosts that it covers. originals is the reverse.
	aliases, originals relation

	bytes     int64
	listeners int
}

func newLedger() *ledger {
	return &ledger{
		rules:     costs{},
		unlisted:  costs{},
		denials:   costs{},
		merged:    costs{},
		heirs:     relation{},
		aliases:   relation{},
		originals: relation{},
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
	l.listeners += sign * f.listeners
	for key, host := range f.hosts {
		l.declare(key, host, sign)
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

func (l *ledger) declare(key hostKey, host *hostFootprint, sign int) {
	l.rules.set(key, l.rules[key].plus(host.rules.times(sign)))
	l.unlisted.set(key, l.unlisted[key].plus(host.unlisted.times(sign)))
	l.denials.set(key, l.denials[key].plus(host.denials.times(sign)))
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
		if host.rules.plus(host.unlisted) != (cost{}) || len(host.originals) > 0 {
			sources[key] = true
		}
		if host.denials != (cost{}) {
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

// mergedCost returns the cost of all rules that a request for a host can meet.
func (l *ledger) mergedCost(key hostKey) (total cost) {
	if l.heirs[key][key] == 0 {
		return cost{}
	}

	for ancestor := range key.lineage() {
		inherited := l.rules[ancestor]
		for original := range l.originals[ancestor] {
			inherited = inherited.plus(l.denials[original])
		}
		// A wildcard has a second copy, for the names with more labels than it matches.
		if key.isPattern && ancestor != key {
			inherited.bytes *= 2
		}
		if key.isPattern {
			inherited = inherited.plus(l.unlisted[ancestor])
		}
		total = total.plus(inherited)
	}
	return total
}
