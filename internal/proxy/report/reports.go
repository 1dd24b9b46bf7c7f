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
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/wake"
)

const (
	// These intervals rate-limit updates of a ProxyReport that change only health or connection
	// counts.
	healthInterval = time.Second
	countsInterval = 5 * time.Second
	// emptyReportTTL is how long an empty ProxyReport is kept before it is deleted. The proxy empties
	// the report first because an update, unlike a deletion, returns a resource version, which lets
	// the manager check that its cache has the change.
	emptyReportTTL = 10 * time.Second
	// absentRetryDelay is the time between write attempts in a missing or terminating namespace.
	absentRetryDelay = 30 * time.Second
	// Failed ProxyReport writes are retried with backoff in this range.
	minWriteBackoff = 500 * time.Millisecond
	maxWriteBackoff = time.Minute
	// maxConcurrentWrites limits parallel ProxyReport writes. Retries in namespaces where a write has
	// failed count against a separate limit of the same size.
	maxConcurrentWrites = 8
)

// reports caches this proxy's ProxyReports by namespace and tracks their writes.
type reports struct {
	name, instanceID string
	current          map[string]*report
	failing          map[string]*retryState
	// events holds watch events that are not yet merged into current.
	events map[string]watch.ReportEvent
	// inFlight holds the running writes, and completed holds the results that are not yet processed.
	inFlight  map[string]*task
	completed *resultQueue
	// missed counts, per namespace, the consecutive writes that failed with a connectivity error even
	// though other requests reached the hub.
	missed map[string]int
	// writeSlots and retrySlots are semaphores that limit concurrent writes. Namespaces whose writes are
	// failing use retrySlots, so that they cannot delay the others.
	writeSlots, retrySlots chan struct{}
	// version is the highest resource version of a ProxyReport that this process wrote.
	version string
	// statusStale is true if the version field above has not yet been written to the Proxy's
	// status.reportResourceVersion.
	statusStale bool
	// statusUrgent is true if the manager may be waiting for status.reportResourceVersion to be
	// updated.
	statusUrgent bool
	// needsRelist is true if the cached ProxyReports may differ from those in the hub.
	needsRelist bool
	builder     *contentBuilder
}

// reset clears the cache after a hub restore or replacement.
func (s *reports) reset() {
	s.current, s.failing, s.events, s.missed = map[string]*report{}, map[string]*retryState{}, map[string]watch.ReportEvent{}, map[string]int{}
	s.version, s.statusStale, s.statusUrgent, s.needsRelist = "", false, false, true
}

// report is one namespace's ProxyReport.
type report struct {
	// object is the last version that was read or written, or nil if none exists.
	object  *v1alpha1.ProxyReport
	content content
	written time.Time
	// absent is when to retry the write if the namespace is missing or terminating.
	absent time.Time
	// modifiedExternally is true if the ProxyReport was last changed by a client other than this
	// process.
	modifiedExternally bool
}

// contentOf returns the exceptions in a ProxyReport that was read from the hub, so that the Reporter can
// compare them with what it wants to report, and write only the reports that differ.
func contentOf(o *v1alpha1.ProxyReport) content {
	return content{
		Rejected:              o.Rejected,
		Degraded:              o.Degraded,
		Targets:               o.Targets,
		Addresses:             o.Addresses,
		Claims:                o.AddressClaims,
		OrphanedClaims:        o.OrphanedAddressClaims,
		Truncated:             o.Truncated,
		UnreachableConnectors: o.UnreachableConnectors,
	}
}

// retryState is the backoff of a namespace whose report cannot be written. next is zero during an
// attempt.
type retryState struct {
	next    time.Time
	retries int
}

func newReports(o Options, instanceID string) reports {
	return reports{
		name:        o.Name,
		instanceID:  instanceID,
		current:     map[string]*report{},
		failing:     map[string]*retryState{},
		events:      map[string]watch.ReportEvent{},
		inFlight:    map[string]*task{},
		completed:   newResultQueue(),
		missed:      map[string]int{},
		writeSlots:  make(chan struct{}, maxConcurrentWrites),
		retrySlots:  make(chan struct{}, maxConcurrentWrites),
		builder:     newContentBuilder(o.Explain, o.Names),
		needsRelist: true,
	}
}

// unconfirmedNamespaces returns the sorted value for the Proxy's status.unconfirmedNamespaces: the
// namespaces whose ProxyReport could not be written, plus those that are still recovering from a
// hub restore.
func (s *reports) unconfirmedNamespaces(recovering []string) []string {
	all := append(slices.Collect(maps.Keys(s.failing)), recovering...)
	for ns, r := range s.current {
		// The ProxyReport could not be created, and the manager would take its absence to mean that all
		// ports work.
		if r.object == nil && len(r.content.Rejected)+len(r.content.Degraded)+len(r.content.UnreachableConnectors) > 0 {
			all = append(all, ns)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// writeReports writes the ProxyReports that are due, and returns when to run next. It fails only if
// the hub is unreachable.
func (r *Reporter) writeReports(ctx context.Context, now time.Time) (nextRun time.Time, err error) {
	s := &r.reports
	r.recordResults(s.completed.take(), now)
	reached := s.needsRelist
	if s.needsRelist {
		if err := r.readReports(ctx); err != nil {
			return time.Time{}, err
		}
	}
	s.applyEvents(r.self.TakeReports())
	state := r.state
	if state.Fence != nil || state.Generation != r.generation {
		state = &State{Config: state.Config} // Report no drain progress while the proxy is out of service (spec.fenced) or just after a hub restore.
	}
	want, wantAgain := s.builder.build(state, now, r.healthDirty)
	r.healthDirty = false
	addOrphanedClaims(want, s.isNamespaceAbsent)
	r.addUnreachableConnectors(want)
	nextRun = wantAgain
	var tasks []*task
	for _, ns := range s.namespaces(want) {
		t, due := s.due(ns, want[ns], now)
		if t != nil {
			tasks = append(tasks, t)
		}
		nextRun = wake.Earlier(nextRun, due)
	}
	if len(tasks) > 0 {
		err = r.runWrites(ctx, tasks, reached)
		nextRun = wake.Earlier(nextRun, now.Add(time.Second))
	}
	for _, h := range s.failing {
		if !h.next.IsZero() {
			nextRun = wake.Earlier(nextRun, h.next)
		}
	}
	return nextRun, err
}

// addUnreachableConnectors adds the tunnel connectors that do not answer this proxy to the desired
// ProxyReports, by namespace. The manager computes each Tenant's tunnel condition from them.
func (r *Reporter) addUnreachableConnectors(want map[string]*content) {
	if r.o.Tunnels == nil {
		return
	}
	for ns, ordinals := range r.o.Tunnels.Unreachable() {
		if want[ns] == nil {
			want[ns] = &content{}
		}
		want[ns].UnreachableConnectors = ordinals
	}
}

// isNamespaceAbsent reports whether the namespace has no report because it is missing or
// terminating.
func (s *reports) isNamespaceAbsent(ns string) bool {
	return s.current[ns] != nil && s.current[ns].object == nil
}

// addOrphanedClaims finds the addresses that the proxy serves for namespaces that are missing from
// a restored hub. It adds up to MaxEntries of them to the ProxyReport in fairlead-system, so that
// the manager knows that they are still in use.
func addOrphanedClaims(want map[string]*content, absent func(namespace string) bool) {
	var out []v1alpha1.OrphanedAddressClaim
	for ns, c := range want {
		if len(c.Claims) > 0 && ns != v1alpha1.SystemNamespace && absent(ns) {
			for _, a := range c.Claims {
				out = append(out, v1alpha1.OrphanedAddressClaim{Namespace: ns, AddressClaim: a})
			}
		}
	}
	if len(out) == 0 {
		return
	}
	slices.SortFunc(out, func(a, b v1alpha1.OrphanedAddressClaim) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), recovery.CompareClaims(a.AddressClaim, b.AddressClaim))
	})
	if want[v1alpha1.SystemNamespace] == nil {
		want[v1alpha1.SystemNamespace] = &content{}
	}
	want[v1alpha1.SystemNamespace].OrphanedClaims = out[:min(len(out), MaxEntries)]
}

func sameOrphanedClaim(a, b v1alpha1.OrphanedAddressClaim) bool {
	return a.Namespace == b.Namespace && sameClaim(a.AddressClaim, b.AddressClaim)
}

// namespaces returns the namespaces that need a report, have one, or have a failed write.
func (s *reports) namespaces(want map[string]*content) []string {
	all := map[string]struct{}{}
	for ns := range want {
		all[ns] = struct{}{}
	}
	for ns := range s.current {
		all[ns] = struct{}{}
	}
	for ns := range s.failing {
		all[ns] = struct{}{}
	}
	return slices.Sorted(maps.Keys(all))
}

func (s *reports) forget(ns string) {
	delete(s.failing, ns)
	delete(s.missed, ns)
}

// due returns a task if the ProxyReport in namespace ns must be written now. Otherwise it returns the time of
// the next write, or zero if none is scheduled. Urgent changes, and reports from another process, are written
// at once. Changes of health or connection counts are rate-limited, and failed writes back off.
func (s *reports) due(ns string, want *content, now time.Time) (*task, time.Time) {
	if s.inFlight[ns] != nil {
		return nil, time.Time{} // This ProxyReport is already being written.
	}
	if want == nil {
		want = &content{}
	}
	have := s.current[ns]
	if have == nil {
		have = &report{}
	}
	at := now
	switch {
	case have.object == nil && want.empty():
		s.forget(ns)
		delete(s.current, ns)
		return nil, time.Time{}
	case have.object != nil && have.object.InstanceID != s.instanceID:
	case now.Before(have.absent) && have.content.diff(want) != diffUrgent: // The namespace was missing, so wait before retrying. Urgent changes do not wait, because it may have been recreated.
		return nil, have.absent
	case have.object != nil && want.empty() && have.content.empty():
		at = have.written.Add(emptyReportTTL)
	default:
		switch have.content.diff(want) {
		case diffNone:
			if have.object != nil {
				s.forget(ns)
				return nil, time.Time{}
			}
		case diffCounts:
			at = have.written.Add(countsInterval)
		case diffHealth:
			at = have.written.Add(healthInterval)
		}
	}
	if due := have.written.Add(healthInterval); have.modifiedExternally && due.After(at) {
		at = due // Avoid a hot loop with another writer.
	}
	if h := s.failing[ns]; h != nil && h.next.After(at) {
		at = h.next
	}
	if at.After(now) {
		return nil, at
	}
	return &task{namespace: ns, want: want, current: have, diff: have.content.diff(want)}, time.Time{}
}

// observeVersion advances s.version to the resource version of o, if this process wrote o. This is
// needed when a write succeeded but its response was lost.
func (s *reports) observeVersion(o *v1alpha1.ProxyReport) {
	if o.InstanceID == s.instanceID && watch.Newer(o.ResourceVersion, s.version) {
		s.version, s.statusStale = o.ResourceVersion, true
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
		if old := r.reports.current[o.Namespace]; old != nil {
			rep.written = old.written
		}
		have[o.Namespace] = rep
		r.reports.observeVersion(o)
	}
	for ns, old := range r.reports.current {
		if have[ns] == nil && !old.absent.IsZero() {
			have[ns] = old // Remember that the namespace is absent.
		}
	}
	r.reports.current, r.reports.needsRelist = have, false
	return nil
}

// applyEvents updates the cached ProxyReports (s.current) from watch events, so that the proxy
// notices when another client edits or deletes one.
func (s *reports) applyEvents(h watch.ReportEvents) {
	if h.Listed != nil {
		for ns := range s.current {
			if _, ok := h.Listed[ns]; !ok {
				s.events[ns] = watch.ReportEvent{Report: nil, Version: h.Version}
			}
		}
	}
	for _, m := range []map[string]watch.ReportEvent{h.Listed, h.Changed} {
		for ns, x := range m {
			s.events[ns] = x
		}
	}
	for ns, x := range s.events {
		if s.inFlight[ns] != nil {
			continue // The proxy is writing this ProxyReport, so keep the event until the write finishes.
		}
		delete(s.events, ns)
		s.applyEvent(ns, x)
	}
}

// applyEvent updates one namespace's cached report, unless the event is stale.
func (s *reports) applyEvent(ns string, x watch.ReportEvent) {
	have := s.current[ns]
	known := have != nil && have.object != nil
	if known && !watch.Newer(x.Version, have.object.ResourceVersion) || !known && x.Report == nil {
		return
	}
	next := &report{object: x.Report, modifiedExternally: true}
	if x.Report != nil {
		next.content = contentOf(x.Report)
		s.observeVersion(x.Report)
	}
	if have != nil {
		next.written = have.written
	}
	s.current[ns] = next
}

func sameClaim(a, b v1alpha1.AddressClaim) bool {
	return recovery.CompareClaims(a, b) == 0 && slices.Equal(a.Ports, b.Ports)
}
