package budget

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/fairuse"
)

const (
	// DefaultBytes is the memory for the Routes of a tenant that has no quota for it.
	DefaultBytes = 200 << 20
	mebibyte     = 1 << 20

	// maxMatchTime limits the search for a request's rule, and maxRewriteTime the rewrite of its path.
	maxMatchTime   = 8 * time.Millisecond
	maxRewriteTime = 8 * time.Millisecond

	// maxWastedHosts limits the hosts that one decision computes for Routes that do not fit. The
	// remaining Routes are rejected without a computation.
	maxWastedHosts = 100_000
)

// Standing orders Routes that compete for the budget. The lowest value wins.
type Standing int

const (
	// Unchanged is a Route that was admitted in its current version.
	Unchanged Standing = iota
	// Edited is a Route that was admitted in an earlier version. It cannot displace others by growing.
	Edited
	// Waiting is a Route that was never admitted.
	Waiting
)

// Candidate is a Route that asks to be served.
type Candidate struct {
	Route    *lb.Route
	Ports    Ports
	Standing Standing
	// Created orders the Routes with the same Standing. The oldest wins.
	Created time.Time
	// Namespace is that of the Route's source in the tenant cluster, or "". A Waiting Route must fit into its share.
	Namespace string
}

// Result is the decision about a Route.
type Result struct {
	// Route is the variant to serve, or nil. Of a rejected Route, it has only rules that refuse requests.
	Route *lb.Route
	// Rejection states why the Route does not fit, and the fix. It is empty if the Route is admitted.
	Rejection string
	// Warning states why a part of an admitted Route is not served, or is empty.
	Warning string
}

type entry struct {
	Candidate
	// alone is the Route as it is served if no other one affects it. variants caches some other forms.
	alone    *variant
	variants map[string]*variant
	// footprint is what Admission.tracker holds for the Route, or nil.
	footprint *footprint
	result    Result
}

// Admission decides which Routes of one tenant fit in its budget on one pool of proxies. The decisions
// do not depend on the order of the calls. It is not safe for concurrent use.
type Admission struct {
	limit   cost
	entries map[string]*entry
	// tracker holds the cost of all entries while isIncremental is true, and is nil otherwise.
	tracker *tracker
	// stale is true if Decide has work to do.
	stale bool
	// withShare counts the entries that must fit into the share of their namespace.
	withShare int
	// shared relates the entries that can change each other.
	shared sharedHosts
}

// NewAdmission returns an Admission without Routes and with the default budget.
func NewAdmission() *Admission {
	return &Admission{limit: cost{DefaultBytes, maxMatchTime}, entries: map[string]*entry{}, tracker: newTracker()}
}

// Empty reports whether a has no Routes.
func (a *Admission) Empty() bool { return len(a.entries) == 0 }

// SetLimit sets the memory for all Routes, in bytes.
func (a *Admission) SetLimit(bytes int64) {
	if bytes == a.limit.bytes {
		return
	}
	a.limit.bytes = bytes
	a.invalidate()
}

func (a *Admission) invalidate() {
	a.tracker = nil
	a.stale = true
}

// isIncremental reports whether all Routes fit in any order. A change then only updates their total cost in
// a.tracker. Otherwise, Decide must consider all Routes again.
func (a *Admission) isIncremental() bool { return a.tracker != nil }

// Set adds or updates a Route that competes for the tenant's budget, and Decide then reports the effects. The
// caller must not modify the Route afterwards.
func (a *Admission) Set(c Candidate) {
	old := a.entries[c.Route.Name]
	hasSameCost := old != nil && old.Ports == c.Ports && old.Namespace == c.Namespace && reflect.DeepEqual(old.Route, c.Route)
	if hasSameCost {
		a.setPriority(old, c.Standing, c.Created)
		return
	}

	a.Delete(c.Route.Name)
	a.add(c)
}

// setPriority changes a Route's place in the order of admission. That matters only if not all Routes fit, or if
// the Route must now fit into the share of its namespace.
func (a *Admission) setPriority(e *entry, standing Standing, created time.Time) {
	reordered := e.Standing != standing || !e.Created.Equal(created)
	a.countShare(e, -1)
	e.Standing = standing
	e.Created = created
	a.countShare(e, 1)

	switch {
	case a.isIncremental() && a.sharesMatter(a.tracker):
		a.invalidate()
	case !a.isIncremental() && reordered:
		a.invalidate()
	}
}

// add admits a new Route at once if it affects no other Route and everything still fits. Otherwise, it leaves the
// Route to Decide.
func (a *Admission) add(c Candidate) {
	e := newEntry(c)
	a.entries[c.Route.Name] = e
	a.countShare(e, 1)
	a.shared.count(c.Route, 1)

	if !a.isIncremental() || a.shared.involves(c.Route) {
		a.invalidate()
		return
	}
	e.footprint = e.alone.measurement.analyzed()
	fits := slowPart(e.footprint) == "" && a.tracker.tryAdd(e.footprint, a.limit).within(a.limit)
	if !fits || a.tracker.work > a.maxWork() || a.sharesMatter(a.tracker) {
		a.invalidate()
	}
}

// needsShare is false for a Route that is served, which must not be rejected because other namespaces have grown.
func (c Candidate) needsShare() bool { return c.Standing == Waiting && c.Namespace != "" }

func (a *Admission) countShare(e *entry, delta int) {
	if e.needsShare() {
		a.withShare += delta
	}
}

// sharesMatter reports whether a Route in tr could exceed the share of its namespace.
func (a *Admission) sharesMatter(tr *tracker) bool {
	return a.withShare > 0 && tr.totalBytes() > fairuse.QuotaShare(a.limit.bytes, 0, mebibyte)
}

// Delete removes a Route, if a has it.
func (a *Admission) Delete(name string) {
	old := a.entries[name]
	if old == nil {
		return
	}
	delete(a.entries, name)
	a.countShare(old, -1)

	if !a.isIncremental() || a.shared.involves(old.Route) {
		a.invalidate()
	} else {
		a.tracker.remove(old.footprint)
	}
	a.shared.count(old.Route, -1)
}

// Result returns the result of the last call to Decide for a Route. It is zero for an unknown Route.
func (a *Admission) Result(name string) Result {
	if e := a.entries[name]; e != nil {
		return e.result
	}
	return Result{}
}

// Decide updates the results. It returns the names of the Routes whose result has changed. A Route that
// was set since the last call counts as admitted before.
func (a *Admission) Decide() (changed []string) {
	if !a.stale {
		return nil
	}
	a.stale = false

	ordered := slices.SortedFunc(maps.Values(a.entries), compareEntries)
	d := a.admitAll(ordered)
	d.addInherited(withInheritedHosts, a.limit)
	incomplete := d.addInherited(withAllInherited, a.limit)

	restricting := d.requestRestrictingExpressions(ordered)
	if len(d.rejected)+len(incomplete) > 0 || restricting || d.workLeft < 0 {
		d.failClosed(incomplete, a.limit)
	} else {
		d.serveAdmitted()
		if !a.sharesMatter(d.tracker) {
			a.tracker = d.tracker
		}
	}

	for _, e := range ordered {
		e.footprint = d.served[e].footprint
		if !reflect.DeepEqual(e.result, d.results[e]) {
			e.result = d.results[e]
			changed = append(changed, e.Route.Name)
		}
	}
	return changed
}

// admitAll decides which of the Routes fit, in order.
//
// A Route that asks for expressions changes others, which must then be measured again. One with many hosts could
// be measured once for each of them. But the Routes that were admitted before usually still fit, so their
// expressions apply from the start. Only if one of them is then rejected must each pay for its own.
func (a *Admission) admitAll(ordered []*entry) *decision {
	for _, standing := range []Standing{Edited, Unchanged} {
		trusted := func(e *entry) bool { return e.Standing <= standing }
		d := newDecision(a.maxWork())
		if !d.expectExpressions(ordered, trusted) {
			break
		}

		a.admitInOrder(d, ordered)
		if !slices.ContainsFunc(d.rejected, trusted) {
			return d
		}
	}

	d := newDecision(a.maxWork())
	a.admitInOrder(d, ordered)
	return d
}

func (a *Admission) admitInOrder(d *decision, ordered []*entry) {
	for i, e := range ordered {
		if e.Standing == Waiting && i > 0 && ordered[i-1].Standing != Waiting {
			d.addInherited(withInheritedHosts, a.limit) // A new Route must not displace hosts that are already served.
		}
		if rejection := a.admitUnlessExhausted(d, e); rejection != "" {
			d.rejected = append(d.rejected, e)
			d.results[e] = Result{Rejection: rejection}
		}
	}
}

// decision is the state of one call to Decide.
type decision struct {
	tracker     *tracker
	results     map[*entry]Result
	wastedHosts int
	workLeft    int64
	// held has the bytes that the admitted Routes of each namespace have added.
	held map[string]int64
	// admitted holds the Routes that fit, in order, and served what the tracker holds for each.
	admitted []*entry
	served   map[*entry]placement
	rejected []*entry
	// analyzed holds the variants whose analysis has been subtracted from workLeft.
	analyzed map[*variant]bool

	neighbors
}

func newDecision(maxWork int64) *decision {
	return &decision{
		tracker:   newTracker(),
		results:   map[*entry]Result{},
		workLeft:  maxWork,
		held:      map[string]int64{},
		served:    map[*entry]placement{},
		analyzed:  map[*variant]bool{},
		neighbors: newNeighbors(),
	}
}

// serveAdmitted sets the results of the admitted Routes.
func (d *decision) serveAdmitted() {
	for _, e := range d.admitted {
		d.results[e] = Result{Route: d.served[e].route}
	}
}

func compareEntries(a, b *entry) int {
	return cmp.Or(cmp.Compare(a.Standing, b.Standing), a.Created.Compare(b.Created), cmp.Compare(a.Route.Name, b.Route.Name))
}

// admitUnlessExhausted tries to fit one Route into the tenant's budget and, where it applies, its namespace's share
// of that budget. It returns "" or the reason for the rejection. Failed attempts cost CPU time too, so once they
// have recomputed more than maxWastedHosts hosts, the remaining Routes are rejected without an attempt.
func (a *Admission) admitUnlessExhausted(d *decision, e *entry) (rejection string) {
	if d.wastedHosts > maxWastedHosts {
		return "the rules are not served because too many other routes of this cluster exceed its budget; delete or correct those"
	}

	before := d.tracker.totalBytes()
	limit := a.limit
	if e.needsShare() {
		others := before - d.held[e.Namespace]
		limit.bytes = min(limit.bytes, others+fairuse.QuotaShare(a.limit.bytes, others, mebibyte))
	}

	rejection = a.admit(d, e, limit)
	switch {
	case rejection == "":
		d.held[e.Namespace] += d.tracker.totalBytes() - before
		return ""
	case d.workLeft < 0:
		return notAnalyzed
	}
	return rejection
}

// admit adds e to the decision, together with the changes that it causes in the Routes that are already admitted.
// If the result exceeds limit, it changes nothing and returns why. The messages quote no totals, so that a change
// to one Route does not change the status of others.
func (a *Admission) admit(d *decision, e *entry, limit cost) (rejection string) {
	switched, affected := d.switchToExpressions(e)
	own := d.place(e, withoutInherited)
	if rejection := slowPart(own.footprint); rejection != "" {
		d.restorePlainPaths(switched)
		return rejection
	}

	changes := []placement{own}
	for _, neighbor := range affected {
		if d.workLeft < 0 {
			d.restorePlainPaths(switched)
			return notAnalyzed
		}
		changes = append(changes, d.place(neighbor, d.served[neighbor].inheritance))
	}
	result := d.tryPlacements(changes, limit)
	if result.within(limit) {
		d.admitted = append(d.admitted, e)
		d.record(e)
		return ""
	}
	d.restorePlainPaths(switched)

	start := "the rules are not served because "
	if len(affected) > 0 {
		start += "they turn the paths of other Ingresses with the same host into regular expressions, and "
	}
	switch {
	case result.time > limit.time:
		return start + fmt.Sprintf("matching one request for %s could take more than %v; "+
			"use fewer rules for that host, restrict fewer long paths, "+
			"and avoid regular expressions such as .*a.{50}",
			result.slowestHost, limit.time)
	case result.bytes > a.limit.bytes:
		return start + fmt.Sprintf("this cluster's routes would need more than %d MiB in each proxy; "+
			"use fewer hosts, paths or ports (each host repeats the rules of its wildcards), "+
			"or ask the hub administrator to raise the Tenant's spec.quota.routeMemoryMiB", a.limit.bytes>>20)
	}
	return start + fmt.Sprintf("namespace %s has used up its share of the %d MiB "+
		"for this cluster's routes in each proxy; use fewer hosts, paths or ports, "+
		"or ask the hub administrator to raise the Tenant's spec.quota.routeMemoryMiB", e.Namespace, a.limit.bytes>>20)
}

// slowPart returns why a Route is too slow even without any other, or "".
func slowPart(f *footprint) (rejection string) {
	switch {
	case f.slowestRewrite > maxRewriteTime:
		return fmt.Sprintf("the rules are not served because rewriting one path could take more than %v; "+
			"simplify the regular expression of the rewrite", maxRewriteTime)
	case f.slowestBlock > maxBlockTime:
		return "the rules are not served because " + errSlowBlock.Error()
	}
	return ""
}

// placement is a variant of a Route, with the footprint that the tracker holds for it.
type placement struct {
	entry *entry
	*variant
	inheritance inheritance
	footprint   *footprint
}

// tryPlacements replaces what the tracker holds for some Routes, unless the result exceeds limit. It returns
// the usage that does, or else the final one.
func (d *decision) tryPlacements(next []placement, limit cost) (result usage) {
	var previous []*footprint
	affected := 0
	for _, p := range next {
		if f := d.served[p.entry].footprint; f != nil {
			previous = append(previous, f)
			affected += d.tracker.change(f, -1).affected
		}
	}

	for i, p := range next {
		result = d.tracker.tryAdd(p.footprint, limit)
		affected += result.affected
		if result.within(limit) {
			continue
		}

		for _, added := range next[:i] {
			d.tracker.remove(added.footprint)
		}
		for _, f := range previous {
			d.tracker.change(f, 1)
		}
		d.wastedHosts += affected
		return result
	}

	for _, p := range next {
		d.served[p.entry] = p
	}
	return result
}
