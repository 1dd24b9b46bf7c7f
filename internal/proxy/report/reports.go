package report

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/recovery"
	"fairlead.dev/fairlead/internal/proxy/wake"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

const (
	// These intervals rate-limit updates of a ProxyReport that change only health or connection
	// counts.
	healthEvery = time.Second
	countsEvery = 5 * time.Second
	// emptyReportTTL is how long an emptied report is kept before it is deleted. Gone entries are
	// cleared with an update, because a deletion has no resource version for readers to wait for.
	emptyFor = 10 * time.Second
	// absentRetryDelay is the time between write attempts in a missing or terminating namespace.
	absentFor = 30 * time.Second
	// Failed ProxyReport writes are retried with backoff in this range.
	heldFrom = 500 * time.Millisecond
	heldUpTo = time.Minute
	// maxConcurrentWrites limits parallel ProxyReport writes. Failing namespaces have a separate
	// limit of the same size.
	writersAtOnce = 8
)

// reports caches this proxy's ProxyReports by namespace and tracks their writes.
type reports struct {
	name, boot string
	have       map[string]*report
	held       map[string]*hold
	// events holds watch events that are not yet merged into current.
	heard map[string]watch.ReportEvent
	// inFlight holds the running writes, and completed holds the results that are not yet processed.
	flying map[string]*task
	landed *landing
	// missed counts a namespace's consecutive connectivity errors while other requests succeeded.
	missed map[string]int
	// semaphores limit the writes to working (0) and failing (1) namespaces.
	gates [2]chan struct{}
	// version is the highest resource version of a ProxyReport that this process wrote.
	version string
	// statusStale is true if the Proxy status does not include version yet.
	unsaid bool
	// statusUrgent is true if the manager may be waiting for one of those writes.
	proved bool
	// needsRelist is true if the cache may differ from the hub.
	reread     bool
	exceptions *exceptions
}

// reset clears the cache after a hub restore or replacement.
func (s *reports) reset() {
	s.have, s.held, s.heard, s.missed = map[string]*report{}, map[string]*hold{}, map[string]watch.ReportEvent{}, map[string]int{}
	s.version, s.unsaid, s.proved, s.reread = "", false, false, true
}

// report is one namespace's ProxyReport.
type report struct {
	// object is the last version that was read or written, or nil if none exists.
	object  *v1alpha1.ProxyReport
	content content
	written time.Time
	// absent is the time of the next attempt if the namespace is missing or terminating. Until then,
	// the content counts as written unless it has rejected or degraded entries.
	absent time.Time
	// modifiedExternally is true if another client made the last change.
	foreign bool
}

func contentOf(o *v1alpha1.ProxyReport) content {
	return content{Refused: o.Refused, Without: o.ServedWithout, Members: o.Members, Addresses: o.Addresses, Serves: o.Serves, Missing: o.ServesMissing, Truncated: o.Truncated}
}

// retryState is the backoff of a namespace whose report cannot be written. next is zero during an
// attempt.
type hold struct {
	next    time.Time
	retries int
}

func newReports(o Options, boot string) reports {
	return reports{
		name: o.Name, boot: boot, have: map[string]*report{}, held: map[string]*hold{}, heard: map[string]watch.ReportEvent{},
		flying: map[string]*task{}, landed: newLanding(), missed: map[string]int{}, gates: [2]chan struct{}{make(chan struct{}, writersAtOnce), make(chan struct{}, writersAtOnce)},
		exceptions: newExceptions(o.Explain, o.Names), reread: true,
	}
}

// unconfirmedNamespaces returns the sorted namespaces whose reports are out of date, plus extra.
func (s *reports) heldNames(beside []string) []string {
	all := append(slices.Collect(maps.Keys(s.held)), beside...)
	for ns, r := range s.have {
		// If the namespace is recreated, the missing report would make rejected ports look served.
		if r.object == nil && len(r.content.Refused)+len(r.content.Without) > 0 {
			all = append(all, ns)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// writeReports writes the ProxyReports that are due, and returns when to run next. It fails only if
// the hub is unreachable.
func (r *Reporter) writeReports(ctx context.Context, now time.Time) (again time.Time, err error) {
	s := &r.reports
	r.settle(s.landed.take(), now)
	reached := s.reread
	if s.reread {
		if err := r.readReports(ctx); err != nil {
			return time.Time{}, err
		}
	}
	s.hear(r.own.TakeReports())
	state := r.state
	if state.Fence != nil || state.Generation != r.era {
		state = &State{Program: state.Program} // The other fields are invalid while fenced or after a hub change.
	}
	want, wantAgain := s.exceptions.of(state, now, r.healthDirty)
	r.healthDirty = false
	sayMissing(want, s.absentIn)
	again = wantAgain
	var tasks []*task
	for _, ns := range s.namespaces(want) {
		t, due := s.due(ns, want[ns], now)
		if t != nil {
			tasks = append(tasks, t)
		}
		again = wake.Earlier(again, due)
	}
	if len(tasks) > 0 {
		err = r.deliver(ctx, tasks, reached)
		again = wake.Earlier(again, now.Add(time.Second))
	}
	for _, h := range s.held {
		if !h.next.IsZero() {
			again = wake.Earlier(again, h.next)
		}
	}
	return again, err
}

// isNamespaceAbsent reports whether the namespace has no report because it is missing or
// terminating.
func (s *reports) absentIn(ns string) bool { return s.have[ns] != nil && s.have[ns].object == nil }

// addOrphanedClaims copies the address claims of absent namespaces to the report in
// fairlead-system, which always exists. Claims beyond MaxEntries follow once the manager has
// restored the earlier ones.
func sayMissing(want map[string]*content, absent func(namespace string) bool) {
	var out []v1alpha1.MissingServedAddress
	for ns, c := range want {
		if len(c.Serves) > 0 && ns != v1alpha1.SystemNamespace && absent(ns) {
			for _, a := range c.Serves {
				out = append(out, v1alpha1.MissingServedAddress{Namespace: ns, ServedAddress: a})
			}
		}
	}
	if len(out) == 0 {
		return
	}
	slices.SortFunc(out, func(a, b v1alpha1.MissingServedAddress) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), recovery.CompareClaims(a.ServedAddress, b.ServedAddress))
	})
	if want[v1alpha1.SystemNamespace] == nil {
		want[v1alpha1.SystemNamespace] = &content{}
	}
	want[v1alpha1.SystemNamespace].Missing = out[:min(len(out), MaxEntries)]
}

func sameMissing(a, b v1alpha1.MissingServedAddress) bool {
	return a.Namespace == b.Namespace && sameServed(a.ServedAddress, b.ServedAddress)
}

// namespaces returns the namespaces that need a report, have one, or have a failed write.
func (s *reports) namespaces(want map[string]*content) []string {
	all := map[string]struct{}{}
	for ns := range want {
		all[ns] = struct{}{}
	}
	for ns := range s.have {
		all[ns] = struct{}{}
	}
	for ns := range s.held {
		all[ns] = struct{}{}
	}
	return slices.Sorted(maps.Keys(all))
}

// forget drops a namespace's failures.
func (s *reports) forget(ns string) {
	delete(s.held, ns)
	delete(s.missed, ns)
}

// due returns the write to perform now in a namespace, or else the time at which one is due.
func (s *reports) due(ns string, want *content, now time.Time) (*task, time.Time) {
	if s.flying[ns] != nil {
		return nil, time.Time{} // Wait for the running write.
	}
	if want == nil {
		want = &content{}
	}
	have := s.have[ns]
	if have == nil {
		have = &report{}
	}
	at := now
	switch {
	case have.object == nil && want.empty():
		s.forget(ns)
		delete(s.have, ns)
		return nil, time.Time{}
	case have.object != nil && have.object.Boot != s.boot:
	case now.Before(have.absent) && have.content.differs(want) != proof: // Urgent changes skip the delay, since the namespace may have been recreated.
		return nil, have.absent
	case have.object != nil && want.empty() && have.content.empty():
		at = have.written.Add(emptyFor)
	default:
		switch have.content.differs(want) {
		case same:
			if have.object != nil {
				s.forget(ns)
				return nil, time.Time{}
			}
		case counts:
			at = have.written.Add(countsEvery)
		case health:
			at = have.written.Add(healthEvery)
		}
	}
	if due := have.written.Add(healthEvery); have.foreign && due.After(at) {
		at = due // Avoid a hot loop with another writer.
	}
	if h := s.held[ns]; h != nil && h.next.After(at) {
		at = h.next
	}
	if at.After(now) {
		return nil, at
	}
	return &task{namespace: ns, want: want, have: have, news: have.content.differs(want)}, time.Time{}
}

// observeVersion records the resource version of a report from this process. This covers writes
// that succeeded but whose response was lost.
func (s *reports) stands(o *v1alpha1.ProxyReport) {
	if o.Boot == s.boot && watch.Newer(o.ResourceVersion, s.version) {
		s.version, s.unsaid = o.ResourceVersion, true
	}
}

// readReports reloads all ProxyReports with this proxy's name, including those of earlier
// processes.
func (r *Reporter) readReports(ctx context.Context) error {
	list, err := r.o.Hub.ListReports(ctx, r.o.Name)
	if err != nil {
		return fmt.Errorf("listing ProxyReports: %w", err)
	}
	have := map[string]*report{}
	for i := range list {
		o := &list[i]
		rep := &report{object: o, content: contentOf(o)}
		if old := r.reports.have[o.Namespace]; old != nil {
			rep.written = old.written
		}
		have[o.Namespace] = rep
		r.reports.stands(o)
	}
	for ns, old := range r.reports.have {
		if have[ns] == nil && !old.absent.IsZero() {
			have[ns] = old // Remember that the namespace is absent.
		}
	}
	r.reports.have, r.reports.reread = have, false
	return nil
}

// applyEvents merges watch events into the cache. Events for this process's writes have a known
// version and are ignored.
func (s *reports) hear(h watch.ReportEvents) {
	if h.Listed != nil {
		for ns := range s.have {
			if _, ok := h.Listed[ns]; !ok {
				s.heard[ns] = watch.ReportEvent{Report: nil, Version: h.Version}
			}
		}
	}
	for _, m := range []map[string]watch.ReportEvent{h.Listed, h.Changed} {
		for ns, x := range m {
			s.heard[ns] = x
		}
	}
	for ns, x := range s.heard {
		if s.flying[ns] != nil {
			continue // Wait for the running write.
		}
		delete(s.heard, ns)
		s.believe(ns, x)
	}
}

// applyEvent updates one namespace's cached report, unless the event is stale.
func (s *reports) believe(ns string, x watch.ReportEvent) {
	have := s.have[ns]
	known := have != nil && have.object != nil
	if known && !watch.Newer(x.Version, have.object.ResourceVersion) || !known && x.Report == nil {
		return
	}
	next := &report{object: x.Report, foreign: true}
	if x.Report != nil {
		next.content = contentOf(x.Report)
		s.stands(x.Report)
	}
	if have != nil {
		next.written = have.written
	}
	s.have[ns] = next
}

func sameServed(a, b v1alpha1.ServedAddress) bool {
	return recovery.CompareClaims(a, b) == 0 && slices.Equal(a.Ports, b.Ports)
}
