package envoy

import (
	"context"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

// Only Envoy's list of clusters names the ejected endpoints, and that list has about twenty lines for each endpoint. The
// proxy therefore reads it only for the tenants whose statistics show an ejection, and pauses after a long read.
const (
	// ejectionFamilySuffix ends the name of the gauge that counts the ejected endpoints of a clusterStatName.
	ejectionFamilySuffix = "_outlier_detection_ejections_active"
	ejectionPauseFactor  = 100
	// maxEjectionPause is shorter than ejectionTime, so that one slow read on a busy host hides no ejection.
	maxEjectionPause = 10 * time.Second
	// ejectedFlag is in the line of an ejected endpoint.
	ejectedFlag = "/failed_outlier_check"
)

// ejectedEndpoints holds the ejected endpoints of each backend that has any.
type ejectedEndpoints map[lb.BackendID][]netip.AddrPort

// ejections follows the endpoints that Envoy has ejected. It is safe for concurrent use.
type ejections struct {
	// epoch tells the totals of this process from those of an earlier one.
	epoch string

	mu      sync.Mutex
	current ejectedEndpoints
	// The list of clusters is read again after nextRead. updated is when totals last grew.
	nextRead, updated time.Time
	// totals holds the time that the endpoints of each Route have been ejected for.
	totals map[lb.ObjectRef]time.Duration
}

func newEjections() *ejections {
	return &ejections{epoch: dataplane.NewCounterEpoch(), totals: map[lb.ObjectRef]time.Duration{}}
}

// readEjections finds the endpoints that Envoy's outlier detection has taken out of rotation, and updates
// s.ejections. Listing them is expensive, so it asks only about the tenants whose statistics show an ejection, which
// ejecting identifies. The caller must hold s.reading.
func (s *Server) readEjections(ctx context.Context, ejecting map[string]bool, desired *update) {
	e := s.ejections
	e.mu.Lock()
	ejected, isDue := e.current, time.Now().After(e.nextRead)
	e.mu.Unlock()

	var pause time.Duration
	switch tenants := tenantsWithStats(ejecting, desired.config); {
	case len(tenants) == 0:
		ejected = nil
	case isDue:
		started := time.Now()
		ejected = ejectedEndpoints{}
		if err := s.eachEnvoy(func(a *admin) error { return ejected.add(ctx, a, tenants) }); err != nil {
			s.log.Debug("failed to read the endpoints that Envoy has ejected", "err", err)
		}
		pause = ejectionPause(time.Since(started))
	}
	e.update(ejected, desired, pause, time.Now())
}

// ejectionPause returns how long the result of a read is used.
func ejectionPause(readTime time.Duration) time.Duration {
	return min(ejectionPauseFactor*readTime, maxEjectionPause)
}

// tenantsWithStats returns the tenants for which Envoy's statistics show an ejected endpoint, quoted for a
// regular expression, so that readEjections lists only their clusters. labels holds the names in those
// statistics. Each is a clusterStatName, which Envoy has cut off at the first dot.
func tenantsWithStats(labels map[string]bool, c *layer7.Config) (tenants []string) {
	if len(labels) == 0 {
		return nil
	}
	found := map[string]bool{}
	for id, b := range c.Backends {
		if label, _, _ := strings.Cut(clusterStatName(id.Tenant, b), "."); labels[label] {
			found[regexp.QuoteMeta(string(id.Tenant))] = true
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// add asks one Envoy process for the ejected endpoints of the given tenants, and adds them to e.
func (e ejectedEndpoints) add(ctx context.Context, a *admin, tenants []string) error {
	// See clusterName. The dot omits a name with a line break, which could forge lines about another tenant.
	query := url.Values{"filter": {"^[a-z]+/(?:" + strings.Join(tenants, "|") + ")/.*$"}}
	body, err := a.call(ctx, http.MethodGet, "/clusters?"+query.Encode(), nil)
	if err != nil {
		return err
	}

	for line := range strings.Lines(string(body)) {
		id, endpoint, isEjected := parseEjection(line)
		if isEjected && !slices.Contains(e[id], endpoint) {
			e[id] = append(e[id], endpoint)
		}
	}
	return nil
}

// parseEjection reads one line of Envoy's /clusters page, such as
// "http/blue/web::10.0.0.7:8080::health_flags::/failed_outlier_check". isEjected is true if the line says that
// Envoy has taken an endpoint out of rotation after failures.
func parseEjection(line string) (id lb.BackendID, endpoint netip.AddrPort, isEjected bool) {
	subject, flags, _ := strings.Cut(line, "::health_flags::")
	if !strings.Contains(flags, ejectedFlag) {
		return id, endpoint, false
	}

	// An IPv6 address has double colons of its own.
	end := strings.LastIndex(subject, "::[")
	if end < 0 || !strings.Contains(subject[end:], "]:") {
		end = strings.LastIndex(subject, "::")
	}
	parts := strings.SplitN(subject[:max(end, 0)], "/", 3)
	if len(parts) < 3 {
		return id, endpoint, false
	}
	endpoint, err := netip.ParseAddrPort(subject[end+len("::"):])
	return lb.BackendID{Tenant: lb.TenantID(parts[1]), Pool: lb.PoolID(parts[2])}, endpoint, err == nil
}

// update stores the endpoints that Envoy has currently ejected, and adds to each affected Route's total ejection
// time. It assumes that they have been ejected since the previous call. A positive pause postpones the next read.
func (e *ejections) update(ejected ejectedEndpoints, desired *update, pause time.Duration, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()

	elapsed := min(now.Sub(e.updated), ejectionTime)
	for id, endpoints := range ejected {
		if desired.config.Backends[id] == nil {
			continue
		}
		for _, user := range desired.config.UsersOf(id) {
			e.totals[layer7.RouteRef(id.Tenant, user.Route)] += elapsed * time.Duration(len(endpoints))
		}
	}
	maps.DeleteFunc(e.totals, func(route lb.ObjectRef, _ time.Duration) bool { return !desired.routes()[route] })

	e.current = ejected
	e.updated = now
	if pause > 0 {
		e.nextRead = now.Add(pause)
	}
}

// samples returns the totals of the Routes that have had an ejection.
func (e *ejections) samples() (samples []telemetry.Sample) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for route, total := range e.totals {
		samples = append(samples, telemetry.Sample{
			Series:   telemetry.Series{Object: route, Part: "ejected " + e.epoch},
			Counters: telemetry.Counters{EjectedMilliseconds: uint64(total.Milliseconds())},
		})
	}
	return samples
}

var _ dataplane.EjectionReporter = (*Server)(nil)

// Ejections implements dataplane.EjectionReporter. It returns the targets that Envoy has stopped using because
// their requests fail, which the proxy's monitor tracks for each pool. It never waits for Envoy, so it lags by
// a few seconds.
func (s *Server) Ejections() map[dataplane.PoolRef][]netip.AddrPort {
	desired := s.refreshStatistics()
	if desired == nil {
		return nil
	}

	s.ejections.mu.Lock()
	defer s.ejections.mu.Unlock()
	byPool := map[dataplane.PoolRef][]netip.AddrPort{}
	for id, endpoints := range s.ejections.current {
		if desired.config.Backends[id] == nil {
			continue
		}
		for _, user := range desired.config.UsersOf(id) {
			byPool[dataplane.PoolRef{Tenant: id.Tenant, Pool: user.Pool}] = endpoints
		}
	}
	return byPool
}
