package watch

import (
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/wake"
)

// ReportEvents holds the watch events for this proxy's ProxyReports since the last TakeReports.
type ReportEvents struct {
	// Listed, if not nil, holds all of this proxy's ProxyReports at resource version Version. The
	// events in Changed happened later.
	Listed  map[string]ReportEvent
	Version string
	// Changed holds the latest event for each namespace.
	Changed map[string]ReportEvent
}

// ReportEvent is a change to a ProxyReport. Report is nil for a deletion.
type ReportEvent struct {
	Report  *v1alpha1.ProxyReport
	Version string
}

func NewReportEvent(r *v1alpha1.ProxyReport) ReportEvent { return ReportEvent{r, r.ResourceVersion} }

// SetReport records that a ProxyReport was added or updated. r must not be modified afterwards.
func (o *Self) SetReport(r *v1alpha1.ProxyReport) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.recordEvent(r.Namespace, NewReportEvent(r))
}

// DeleteReport records that this proxy's ProxyReport in namespace was deleted at the given resource
// version.
func (o *Self) DeleteReport(namespace, version string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.recordEvent(namespace, ReportEvent{nil, version})
}

// recordEvent stores h as the latest ProxyReport event in namespace. The caller must hold the lock.
func (o *Self) recordEvent(namespace string, h ReportEvent) {
	if o.reportEvents.Changed == nil {
		o.reportEvents.Changed = map[string]ReportEvent{}
	}
	o.reportEvents.Changed[namespace] = h
	wake.Signal(o.WakeReporter)
}

// ReplaceReports records the result of a consistent list of this proxy's ProxyReports. Reports that
// are not in the list count as deleted.
func (o *Self) ReplaceReports(all []*v1alpha1.ProxyReport, version string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.replaceReports(all, version)
}

// replaceReports replaces the buffered ProxyReport events with the result of a full list. The
// caller must hold the lock.
func (o *Self) replaceReports(all []*v1alpha1.ProxyReport, version string) {
	listed := make(map[string]ReportEvent, len(all))
	for _, r := range all {
		listed[r.Namespace] = NewReportEvent(r)
	}
	o.reportEvents = ReportEvents{Listed: listed, Version: version}
	wake.Signal(o.WakeReporter)
}

// TakeReports returns and clears the buffered ProxyReport events.
func (o *Self) TakeReports() ReportEvents {
	o.mu.Lock()
	defer o.mu.Unlock()
	h := o.reportEvents
	o.reportEvents = ReportEvents{}
	return h
}

// reportStore passes the events of the reflector that watches this proxy's ProxyReports to Self.
type reportStore struct {
	self       *Self
	generation int
}

func (s reportStore) Add(o any) error { return s.Update(o) }
func (s reportStore) Resync() error   { return nil }

func (s reportStore) Update(o any) error {
	return s.with(o, func(r *v1alpha1.ProxyReport) {
		s.self.ifGeneration(s.generation, func() { s.self.recordEvent(r.Namespace, NewReportEvent(r)) })
	})
}

func (s reportStore) Delete(o any) error {
	return s.with(o, func(r *v1alpha1.ProxyReport) {
		s.self.ifGeneration(s.generation, func() { s.self.recordEvent(r.Namespace, ReportEvent{nil, r.ResourceVersion}) })
	})
}

func (s reportStore) with(o any, do func(*v1alpha1.ProxyReport)) error {
	r, ok := o.(*v1alpha1.ProxyReport)
	if !ok {
		return fmt.Errorf("watching ProxyReports: unexpected type %T", o)
	}
	do(r)
	return nil
}

// Replace passes a reflector's full list of this proxy's own ProxyReports on to the reporter, which can then
// notice reports that were changed or deleted in the hub. A list from before a hub restore or replacement is
// ignored.
func (s reportStore) Replace(list []any, version string) error {
	all := make([]*v1alpha1.ProxyReport, 0, len(list))
	for _, o := range list {
		if err := s.with(o, func(r *v1alpha1.ProxyReport) { all = append(all, r) }); err != nil {
			return err
		}
	}
	s.self.ifGeneration(s.generation, func() { s.self.replaceReports(all, version) })
	return nil
}
