package proxytracker

import (
	"fmt"
	"slices"
	"strconv"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/types"
	toolscache "k8s.io/client-go/tools/cache"
)

// ReportStore receives ProxyReports from a reflector.
type ReportStore interface {
	toolscache.ReflectorStore
	// Bookmark records that all events up to version were delivered.
	Bookmark(version string) error
}

// Reports returns the store that feeds ProxyReports into the Tracker.
func (f *Tracker) Reports() ReportStore { return reportStore{f} }

type reportStore struct{ f *Tracker }

func (s reportStore) Add(obj any) error    { return s.set(obj) }
func (s reportStore) Update(obj any) error { return s.set(obj) }

// set stores a ProxyReport that the watch has delivered, and records that all reports up to its resource
// version have arrived. The Tracker treats a proxy's exceptions as complete only once that version reaches
// the one in the Proxy's status.
func (s reportStore) set(obj any) error {
	r, ok := obj.(*v1alpha1.ProxyReport)
	if !ok {
		return fmt.Errorf("storing a ProxyReport: got %T", obj)
	}
	s.f.mu.Lock()
	defer s.f.mu.Unlock()
	s.f.replace(r.Name, r.Namespace, r)
	s.f.advance(r.ResourceVersion)
	return nil
}

// Delete removes a ProxyReport whose deletion the watch has delivered, which clears that proxy's exceptions
// in the report's namespace. Like set, it records how far the watch has come.
func (s reportStore) Delete(obj any) error {
	r, ok := obj.(*v1alpha1.ProxyReport)
	if !ok {
		return fmt.Errorf("deleting a ProxyReport from the store: got %T", obj)
	}
	s.f.mu.Lock()
	defer s.f.mu.Unlock()
	s.f.replace(r.Name, r.Namespace, nil)
	s.f.advance(r.ResourceVersion)
	return nil
}

// Replace replaces all reports with a list taken at the given resource version. The reflector calls it at the
// start, and whenever it has to list again. A version below the one already reached suggests that the hub was
// restored, and is reported to onRollback.
func (s reportStore) Replace(list []any, version string) error {
	s.f.mu.Lock()
	reached := s.f.reportVersion
	s.f.mu.Unlock()
	if v, err := proxystate.ParseVersion(version); err == nil && v < reached {
		s.f.onRollback("the list of ProxyReports", strconv.FormatUint(uint64(reached), 10), version)
	}
	s.f.mu.Lock()
	defer s.f.mu.Unlock()
	gone := map[types.NamespacedName]struct{}{}
	for proxy, byNamespace := range s.f.reports {
		for namespace := range byNamespace {
			gone[types.NamespacedName{Namespace: namespace, Name: proxy}] = struct{}{}
		}
	}
	for _, obj := range list {
		r, ok := obj.(*v1alpha1.ProxyReport)
		if !ok {
			return fmt.Errorf("storing ProxyReports: got %T", obj)
		}
		delete(gone, types.NamespacedName{Namespace: r.Namespace, Name: r.Name})
		s.f.replace(r.Name, r.Namespace, r)
	}
	for r := range gone {
		s.f.replace(r.Name, r.Namespace, nil)
	}
	s.f.advance(version)
	s.f.once.Do(func() { close(s.f.reportsSynced) })
	return nil
}

// Bookmark implements ReportStore.
func (s reportStore) Bookmark(version string) error {
	s.f.mu.Lock()
	defer s.f.mu.Unlock()
	s.f.advance(version)
	return nil
}

func (reportStore) Resync() error { return nil }

// advance records that all reports up to version were received. The caller must hold f.mu. A proxy's reports
// count as current only once this version reaches the one in its Proxy status. Before that, an exception may
// still be on its way.
func (f *Tracker) advance(version string) {
	v, err := proxystate.ParseVersion(version)
	if err != nil || v <= f.reportVersion {
		return
	}
	before := f.reportVersion
	f.reportVersion = v
	for _, p := range f.proxies {
		// A Proxy's status holds the resource version of its latest ProxyReport. If the ProxyReport
		// watch has just reached that version, the reports are now current, so re-evaluate the proxy's
		// pool.
		if written, err := proxystate.ParseVersion(p.Status.ReportResourceVersion); err == nil && written > before && written <= v {
			f.markRejectedChanged(p.Name)
			f.invalidate(p.Spec.Pool)
		}
	}
}

// markRejectedChanged adds the objects that a proxy rejects to the next Change. Rejections count only while all of
// the proxy's reports are current, so a reconcile may have ignored them. The caller must hold f.mu.
func (f *Tracker) markRejectedChanged(proxy string) {
	for namespace, r := range f.reports[proxy] {
		for _, problem := range r.Rejected {
			f.change.addSubject(namespace, problem.Subject())
		}
	}
}

// replace stores a report, or deletes it if next is nil, and marks the affected objects as changed.
// The caller must hold f.mu.
func (f *Tracker) replace(proxy, namespace string, next *v1alpha1.ProxyReport) {
	old := f.reports[proxy][namespace]
	switch {
	case next != nil:
		if f.reports[proxy] == nil {
			f.reports[proxy] = map[string]*v1alpha1.ProxyReport{}
		}
		f.reports[proxy][namespace] = next
	case old != nil:
		delete(f.reports[proxy], namespace)
	default:
		return
	}
	if old == nil {
		old = &v1alpha1.ProxyReport{}
	}
	if next == nil {
		next = &v1alpha1.ProxyReport{}
	}
	if !slices.Equal(old.UnreachableConnectors, next.UnreachableConnectors) {
		f.change.Tunnels = append(f.change.Tunnels, namespace)
	}
	about := v1alpha1.FrontendProblem.Subject
	for _, name := range slices.Concat(differing(old.Rejected, next.Rejected, about), differing(old.Degraded, next.Degraded, about)) {
		f.change.addSubject(namespace, name)
	}
	for _, name := range differing(old.Targets, next.Targets, func(m v1alpha1.ReportedTarget) string { return m.TargetGroup }) {
		f.change.TargetGroups[types.NamespacedName{Namespace: namespace, Name: name}] = struct{}{}
	}
	if p := f.proxies[proxy]; p != nil {
		f.invalidate(p.Spec.Pool)
	}
	f.notify()
}

// differing returns the keys whose entries differ between two lists. The Tracker compares two versions of a
// ProxyReport with it, so that only the objects whose entries changed are reconciled.
func differing[E comparable](a, b []E, key func(E) string) []string {
	if slices.Equal(a, b) {
		return nil
	}
	group := func(list []E) map[string][]E {
		m := map[string][]E{}
		for _, e := range list {
			m[key(e)] = append(m[key(e)], e)
		}
		return m
	}
	ga, gb := group(a), group(b)
	var out []string
	for k, es := range ga {
		if !slices.Equal(es, gb[k]) {
			out = append(out, k)
		}
	}
	for k := range gb {
		if _, ok := ga[k]; !ok {
			out = append(out, k)
		}
	}
	return out
}
