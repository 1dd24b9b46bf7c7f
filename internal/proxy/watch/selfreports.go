package watch

import (
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/wake"
)

// ReportEvents is what the watch said of the own ProxyReports since it was taken last.
type ReportEvents struct {
	// Listed: these were all that there were at version, before what is in news.
	Listed  map[string]ReportEvent
	Version string
	// Changed by namespace, the latest.
	Changed map[string]ReportEvent
}

// ReportEvent is a report in its newest form, or that it was deleted (nil), at a version.
type ReportEvent struct {
	Report  *v1alpha1.ProxyReport
	Version string
}

func NewReportEvent(r *v1alpha1.ProxyReport) ReportEvent { return ReportEvent{r, r.ResourceVersion} }

// SetReport takes a report in its newest form. It must not be changed afterwards.
func (o *Self) SetReport(r *v1alpha1.ProxyReport) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.hear(r.Namespace, NewReportEvent(r))
}

// DeleteReport takes the deletion of a namespace's report, with its version.
func (o *Self) DeleteReport(namespace, version string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.hear(namespace, ReportEvent{nil, version})
}

// hear is called with the lock held.
func (o *Self) hear(namespace string, h ReportEvent) {
	if o.heard.Changed == nil {
		o.heard.Changed = map[string]ReportEvent{}
	}
	o.heard.Changed[namespace] = h
	wake.Signal(o.WakeReporter)
}

// ReplaceReports takes a whole, consistent list: what is missing in it is gone.
func (o *Self) ReplaceReports(all []*v1alpha1.ProxyReport, version string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.replaceReports(all, version)
}

// replaceReports is called with the lock held.
func (o *Self) replaceReports(all []*v1alpha1.ProxyReport, version string) {
	listed := make(map[string]ReportEvent, len(all))
	for _, r := range all {
		listed[r.Namespace] = NewReportEvent(r)
	}
	o.heard = ReportEvents{Listed: listed, Version: version}
	wake.Signal(o.WakeReporter)
}

func (o *Self) TakeReports() ReportEvents {
	o.mu.Lock()
	defer o.mu.Unlock()
	h := o.heard
	o.heard = ReportEvents{}
	return h
}

// reportStore is Own as its reflector of ProxyReports sees it; the watch holds one name only.
type reportStore struct {
	own *Self
	era int
}

func (s reportStore) Add(o any) error { return s.Update(o) }
func (s reportStore) Resync() error   { return nil }

func (s reportStore) Update(o any) error {
	return s.with(o, func(r *v1alpha1.ProxyReport) {
		s.own.during(s.era, func() { s.own.hear(r.Namespace, NewReportEvent(r)) })
	})
}

func (s reportStore) Delete(o any) error {
	return s.with(o, func(r *v1alpha1.ProxyReport) {
		s.own.during(s.era, func() { s.own.hear(r.Namespace, ReportEvent{nil, r.ResourceVersion}) })
	})
}

func (s reportStore) with(o any, do func(*v1alpha1.ProxyReport)) error {
	r, ok := o.(*v1alpha1.ProxyReport)
	if !ok {
		return fmt.Errorf("watching own reports: got a %T", o)
	}
	do(r)
	return nil
}

func (s reportStore) Replace(list []any, version string) error {
	all := make([]*v1alpha1.ProxyReport, 0, len(list))
	for _, o := range list {
		if err := s.with(o, func(r *v1alpha1.ProxyReport) { all = append(all, r) }); err != nil {
			return err
		}
	}
	s.own.during(s.era, func() { s.own.replaceReports(all, version) })
	return nil
}
