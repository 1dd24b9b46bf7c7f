package envoy

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
)

// Envoy keeps each replaced version of a listener, and each removed filter chain, for drainTime. That retained
// memory is charged to the tenants that made the change. The charges leak at a fixed total rate, as in a leaky
// bucket. A tenant whose charge exceeds its share is paced: its new listeners, and its changes to TLS listeners, wait.

const (
	// drainTime is the default of Envoy's --drain-time-s.
	drainTime = 10 * time.Minute
	// pacingInterval is the time between attempts to apply the changes that wait.
	pacingInterval = 5 * time.Second
	// drainingFraction is the part of Envoy's memory limit by which the charges shrink in drainTime.
	drainingFraction = 1.0 / 8

	// listenerBytes is Envoy's memory for a listener without hosts, rounded up.
	listenerBytes = 104 << 10
	// These are Envoy's memory for an entry of chainMatcher.
	exactNameBytes    = 1536
	wildcardNameBytes = 8 << 10
	// parsedCopies multiplies the size of a chain with large CA bundles, revocation lists or source ranges.
	parsedCopies = 9
)

// pacer tracks the retained memory of one Envoy process.
type pacer struct {
	memoryLimit float64
	retained    map[lb.TenantID]retainedMemory
	// now is the argument of the last advance.
	now time.Time
}

type retainedMemory struct {
	bytes float64
	// freedAt is when Envoy has freed all of it.
	freedAt time.Time
}

func newPacer() *pacer {
	return &pacer{memoryLimit: defaultMemoryLimit, retained: map[lb.TenantID]retainedMemory{}}
}

func (p *pacer) charge(tenant lb.TenantID, bytes int) {
	p.retained[tenant] = retainedMemory{bytes: p.retained[tenant].bytes + float64(bytes), freedAt: p.now.Add(drainTime)}
}

// advance moves the pacer's clock to now, and returns the tenants whose listener changes must wait.
// All charges shrink equally over time, and a tenant is paced while its charge exceeds its share.
func (p *pacer) advance(now time.Time) map[lb.TenantID]bool {
	allowance := p.memoryLimit * drainingFraction
	leaked := allowance * now.Sub(p.now).Seconds() / drainTime.Seconds()
	leakedEach := leaked / float64(max(len(p.retained), 1))
	p.now = now

	for tenant, d := range p.retained {
		d.bytes -= leakedEach
		if d.bytes > 0 && now.Before(d.freedAt) {
			p.retained[tenant] = d
		} else {
			delete(p.retained, tenant)
		}
	}

	share := allowance / float64(len(p.retained)+1) // One share is left for the next tenant.
	paced := map[lb.TenantID]bool{}
	for tenant, d := range p.retained {
		if d.bytes > share {
			paced[tenant] = true
		}
	}
	return paced
}

// chargeUpdate charges the memory that Envoy keeps while a replaced TLS listener drains to the tenants that caused
// the change. next is nil if the listener is removed.
func (p *pacer) chargeUpdate(previous, next *listener) {
	for name, chain := range previous.chains {
		if next == nil || next.chains[name] == nil {
			p.charge(chain.tenant, chain.bytes())
		}
	}

	switch {
	case next == nil || !next.source.TLS:
		p.charge(previous.source.ID.Tenant, previous.selection.bytes())
	case next.resource.Version != previous.resource.Version:
		bytes := previous.selection.bytes()
		for tenant := range next.changedBy {
			p.charge(tenant, bytes/len(next.changedBy))
		}
	}
}

func (c *filterChain) bytes() int {
	if len(c.certificates) == 0 {
		return max(budget.PassthroughChainBytes, parsedCopies*len(c.Resource.Value))
	}
	// As in package budget, each certificate counts as a chain.
	return len(c.certificates) * max(budget.TLSChainBytes, parsedCopies*len(c.Resource.Value))
}

// selection says which filter chain each server name of a TLS listener selects. The key for clients
// without SNI is unnamedHost.
type selection map[string]selectedChain

type selectedChain struct {
	tenant lb.TenantID
	depth  lb.WildcardDepth
	// name is empty if connections are refused.
	name string
}

// newSelection records which filter chain each TLS server name selects. Comparing two selections shows which tenants
// have changed a listener.
func (l *listener) newSelection(chains hostChains, withoutSNI *filterChain) selection {
	s := make(selection, len(l.source.Hosts))
	for _, h := range l.source.Hosts {
		if chain := chains[h]; chain != nil {
			s[h.Name] = selectedChain{tenant: l.tenantOf(h), depth: h.Depth, name: chain.Name}
		} else if !usesListenerChain(h) {
			s[h.Name] = selectedChain{tenant: l.causeOf(h), depth: h.Depth}
		}
	}
	if withoutSNI != nil {
		s[unnamedHost] = selectedChain{tenant: withoutSNI.tenant, name: withoutSNI.Name}
	}
	return s
}

// causeOf returns the tenant to charge for the listener update that a host causes. That is normally its owner.
// A reserved name has none: it has an entry only to keep its clients from a wildcard that covers it, so the
// owner of that wildcard is charged.
func (l *listener) causeOf(h *lb.Host) lb.TenantID {
	if h.Tenant != "" {
		return h.Tenant
	}

	byName := func(h *lb.Host, name string) int { return cmp.Compare(h.Name, name) }
	for _, pattern := range lb.HostPatterns(h.Name) {
		i, found := slices.BinarySearchFunc(l.source.Hosts, pattern, byName)
		if found && l.source.Hosts[i].Tenant != "" {
			return l.source.Hosts[i].Tenant
		}
	}
	return l.source.ID.Tenant
}

// narrowedBy returns the wildcard and default hosts that lose clients to a new name of their tenant in next, such as
// *.example.com when a.example.com is added. While the new name is delayed, its clients still reach those hosts.
func (s selection) narrowedBy(next selection) map[string]bool {
	narrowed := map[string]bool{}
	for name, chain := range next {
		if _, exists := s[name]; exists || name == unnamedHost {
			continue
		}
		for _, pattern := range lb.HostPatterns(name) {
			if s[pattern].tenant == chain.tenant && lb.HostCovers(pattern, s[pattern].depth, name) {
				narrowed[pattern] = true
			}
		}
	}
	return narrowed
}

// bytes estimates Envoy's memory for the matcher that selects a filter chain by server name.
func (s selection) bytes() (bytes int) {
	for name := range s {
		if lb.IsWildcard(name) {
			bytes += wildcardNameBytes
		} else {
			bytes += exactNameBytes
		}
	}
	return bytes
}

// changedTenants returns the tenants whose TLS server names should select other filter chains than they do in
// l. Envoy keeps a replaced listener in memory while it drains, so selectChains either has these tenants
// charged for the update, or delays their changes.
func (l *listener) changedTenants(wanted selection) map[lb.TenantID]bool {
	tenants := map[lb.TenantID]bool{}
	for serverName, chain := range wanted {
		isMissing := chain.name != "" && l.chains[chain.name] == nil
		if isMissing || l.selection[serverName] != chain {
			tenants[chain.tenant] = true
		}
	}
	for serverName, chain := range l.selection {
		if wanted[serverName] != chain {
			tenants[chain.tenant] = true
		}
	}
	return tenants
}

// selectChains returns the filter chains that a TLS listener serves now, and sets l.changedBy and l.delayed. paced
// holds the tenants that have changed their TLS hosts so often that draining chains use too much of Envoy's memory.
// Such a tenant gets no new chains, but loses its outdated ones, so that no restriction waits.
func (l *listener) selectChains(previous *listener, paced map[lb.TenantID]bool) (chains hostChains, withoutSNI *filterChain) {
	chains = l.wantedChains()
	withoutSNI = l.chainWithoutSNI(chains)
	wanted := l.newSelection(chains, withoutSNI)

	l.changedBy = map[lb.TenantID]bool{}
	l.delayed = map[lb.TenantID]bool{}
	for tenant := range previous.changedTenants(wanted) {
		if paced[tenant] {
			l.delayed[tenant] = true
		} else {
			l.changedBy[tenant] = true
		}
	}

	narrowed := previous.selection.narrowedBy(wanted)
	for _, h := range l.source.Hosts {
		chain := chains[h]
		if chain == nil || !l.delayed[chain.tenant] {
			continue
		}
		if narrowed[h.Name] && len(h.Passthrough) > 0 {
			chains[h] = nil // It has no route table that could refuse the clients of the new name.
		} else {
			chains[h] = l.interimChain(previous, h.Name, chain)
		}
		if chains[h] == nil || previous.selection[h.Name] != wanted[h.Name] {
			l.reportDelay(h)
		}
	}
	if l.delayed[l.source.ID.Tenant] && withoutSNI != nil {
		withoutSNI = l.interimChain(previous, unnamedHost, l.chainWithoutSNI(chains))
	}
	return chains, withoutSNI
}

// interimChain returns the filter chain that keeps serving a server name while its tenant's changes are delayed. That
// is the previous chain if it is usable and differs from the wanted one at most in its certificate. Otherwise it is
// nil.
func (l *listener) interimChain(previous *listener, serverName string, wanted *filterChain) *filterChain {
	current := previous.chains[previous.selection[serverName].name]
	if current == nil || wanted == nil || slices.ContainsFunc(current.certificates, l.isUnusable) {
		return nil
	}

	sameSharedTable := current.shared && wanted.shared && current.tenant == wanted.tenant
	if current.Name == wanted.Name || sameSharedTable && current.policy == wanted.policy {
		return current
	}
	return nil
}

func (l *listener) reportDelay(h *lb.Host) {
	message := fmt.Sprintf("the TLS settings for host %q are delayed, because the tenant's TLS hosts have changed too often; "+
		"wait for up to ten minutes", h.Name)
	for _, problem := range l.hostProblems(h, message) {
		problem.Reason = "Pending"
		l.problems = append(l.problems, problem)
	}
}

// canCatchUp reports whether l has delayed the changes of a tenant that is no longer paced.
func (l *listener) canCatchUp(paced map[lb.TenantID]bool) bool {
	for tenant := range l.delayed {
		if !paced[tenant] {
			return true
		}
	}
	return false
}

// assemblePaced builds the Envoy resources of a new or changed listener. It holds back the TLS changes of the tenants
// in s.paced, which have made too many recently, unless the whole listener must be rebuilt anyway.
func (s *session) assemblePaced(l *listener) {
	name := listenerName(l.source)
	previous := s.listeners[name]
	_, rejected := s.stream.listeners.rejected[name]

	switch {
	case previous == nil || !previous.source.TLS:
		l.assemble(&listener{}, s.paced)
	case rejected || !previous.source.ReadsRequestsLike(l.source):
		// None of the previous chains can stay, and no tenant is the cause.
		l.assemble(&listener{}, nil)
	default:
		l.assemble(previous, s.paced)
	}
}

// chargeUpdates charges each tenant for the memory of its listeners and filter chains that next replaces or removes.
// Envoy keeps those while they drain, and the pacer delays a tenant that causes too many. Call it before next
// replaces s.listeners.
func (s *session) chargeUpdates(next map[string]*listener) {
	for name, previous := range s.listeners {
		successor := next[name]
		if _, rejected := s.stream.listeners.rejected[name]; rejected {
			continue
		}

		if successor == nil || isReplacedByOwner(previous.source, successor.source) {
			s.pacer.charge(previous.source.ID.Tenant, listenerBytes)
		} else if !previous.source.ReadsRequestsLike(successor.source) {
			continue // The hub administrator has replaced every chain.
		}
		if previous.source.TLS && previous != successor {
			s.pacer.chargeUpdate(previous, successor)
		}
	}
}

// isReplacedByOwner reports whether the owner's choice of a mode, class or Gateway replaces the whole listener.
func isReplacedByOwner(previous, next *layer7.Listener) bool {
	ownerChose := previous.Class != next.Class || previous.ServesGateway() != next.ServesGateway()
	return previous.TLS != next.TLS || ownerChose && !previous.ReadsRequestsLike(next)
}

// withoutDelayedListeners returns a copy of c without the new and replaced listeners of the tenants in s.paced,
// and stores those in s.delayedListeners. Such tenants have changed their listeners so often that the draining
// ones use too much of Envoy's memory. A shared listener is never delayed, because it also serves other
// tenants.
func (s *session) withoutDelayedListeners(c *layer7.Config) *layer7.Config {
	served := *c
	served.Listeners = nil
	s.delayedListeners = nil

	for _, source := range c.Listeners {
		if s.paced[source.ID.Tenant] && !source.Shared && !s.hasListener(source) {
			s.delayedListeners = append(s.delayedListeners, source)
		} else {
			served.Listeners = append(served.Listeners, source)
		}
	}
	return &served
}

func (s *session) hasListener(source *layer7.Listener) bool {
	current := s.listeners[listenerName(source)]
	return current != nil && !isReplacedByOwner(current.source, source)
}

func (s *session) hasDelayedChanges() bool {
	for _, l := range s.listeners {
		if len(l.delayed) > 0 {
			return true
		}
	}
	return len(s.delayedListeners) > 0
}
