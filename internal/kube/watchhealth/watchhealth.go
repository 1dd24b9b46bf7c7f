// Package watchhealth finds the watches that keep failing. An informer retries forever and keeps
// its old objects, so an agent or manager would otherwise look healthy while it misses every change.
//
// Both list the kinds on their Lease in the hub. The manager reports those of an agent in the Tenant's status,
// and the commands status and check report those of the manager.
package watchhealth

import (
	"context"
	"regexp"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/kube/apiretry"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/sets"
	toolscache "k8s.io/client-go/tools/cache"
)

// Annotation on the Lease of an agent or manager lists the kinds whose watches keep failing, separated by commas.
const Annotation = "fairlead.dev/failing-watches"

// The manager reports this reason on the Tenant's condition Degraded.
const (
	// ReasonWatchFailing: the Tenant's agent cannot reach its own API server, or cannot list or watch the kinds
	// in the message, so it misses changes; find the error in the agent's logs, and check that server and the
	// agent's RBAC permissions.
	ReasonWatchFailing = "WatchFailing"
)

const (
	// tolerance is how long a watch must fail before it is reported.
	tolerance = time.Minute
	// maxRetryDelay exceeds the longest time between two attempts of an informer, which is one minute.
	maxRetryDelay = 90 * time.Second
)

// failure is a series of errors of one watch.
type failure struct {
	first, last time.Time
	// recovered reports whether the watch has made progress since the last error.
	recovered func() bool
}

// Monitor records failures by kind. It is safe for concurrent use. A nil Monitor records nothing.
type Monitor struct {
	mu       sync.Mutex
	failures map[string]failure
}

// NewMonitor returns a Monitor without failures.
func NewMonitor() *Monitor { return &Monitor{failures: map[string]failure{}} }

// HandleError is the error handler for the informers of the tenant cluster.
func (m *Monitor) HandleError(ctx context.Context, r *toolscache.Reflector, err error) {
	toolscache.DefaultWatchErrorHandler(ctx, r, err)
	if apierrors.IsNotFound(err) {
		return // The CRD was deleted, and its objects with it.
	}

	// A description looks like "*v1.Service", or "example.com/v1, Kind=Widget".
	description := r.TypeDescription()
	kind := description[strings.LastIndexAny(description, ".=")+1:]
	version := r.LastSyncResourceVersion()
	m.fail(kind, func() bool { return r.LastSyncResourceVersion() != version })
}

// HandleHubError is like HandleError, but ignores outages, which the hub could only show after their end.
func (m *Monitor) HandleHubError(ctx context.Context, r *toolscache.Reflector, err error) {
	if apiretry.IsTemporary(err) {
		toolscache.DefaultWatchErrorHandler(ctx, r, err)
		return
	}
	m.HandleError(ctx, r, err)
}

// RecordFailure records a failed attempt to start the watch of a kind. The caller must retry within a minute.
func (m *Monitor) RecordFailure(kind string) {
	m.fail(kind, func() bool { return false })
}

// fail records an error of a kind's watch. Errors at most maxRetryDelay apart form one series, which AnnotationValue
// reports once it has lasted for tolerance, unless recovered returns true.
func (m *Monitor) fail(kind string, recovered func() bool) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()

	now := time.Now()
	f := m.failures[kind]
	if now.Sub(f.last) > maxRetryDelay {
		f.first = now
	}
	f.last = now
	f.recovered = recovered
	m.failures[kind] = f
}

// AnnotationValue returns the value for Annotation, which is empty if no watch keeps failing.
func (m *Monitor) AnnotationValue() string {
	if m == nil {
		return ""
	}
	m.mu.Lock()
	defer m.mu.Unlock()

	kinds := sets.New[string]()
	for kind, f := range m.failures {
		if f.last.Sub(f.first) >= tolerance && time.Since(f.last) <= maxRetryDelay && !f.recovered() {
			kinds.Insert(kind)
		}
	}
	return strings.Join(sets.List(kinds), ",")
}

var kindPattern = regexp.MustCompile(`^[A-Z][0-9A-Za-z]{0,62}$`)

// FailingKinds returns the kinds in the annotations of a Lease. It skips other text, because a tenant controls it.
func FailingKinds(annotations map[string]string) (kinds []string) {
	for kind := range strings.SplitSeq(annotations[Annotation], ",") {
		if kindPattern.MatchString(kind) {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}
