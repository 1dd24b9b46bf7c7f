package envoy

import (
	"context"
	"net/netip"
	"strings"
	"sync"
	"time"

	accesslogv3 "github.com/envoyproxy/go-control-plane/envoy/config/accesslog/v3"
	statsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/access_loggers/stats/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

// Envoy reuses its connections, so a working target has few dials and a broken one has many. The outcomes
// therefore count requests. One has failed if it has no connection after all retries. Only those are
// counted by backend; the completed ones come from the counters of its Routes.

const (
	dialFailureFamily = "envoy_route_unreachable"

	// refreshStatistics reads them only if ReadCounters has not done so for dialPauseFactor times the
	// duration of a read, within these bounds.
	minDialPause    = 2 * time.Second
	maxDialPause    = 10 * time.Second
	dialPauseFactor = 100
)

// dialFailureCounter returns the logger that counts failures with a response flag. Its key omits the
// client, because clients could then create any number of statistics.
func dialFailureCounter(flag string) *accesslogv3.AccessLog {
	counter := &statsv3.Config_Counter{
		Stat:       routeStat("unreachable", "%UPSTREAM_HOST%/%UPSTREAM_CLUSTER_RAW%"),
		ValueFixed: wrapperspb.UInt64(1),
	}
	logger := newAccessLog("unreachable", &statsv3.Config{StatsScope: routeScope(), Counters: []*statsv3.Config_Counter{counter}})
	logger.Filter = hasAnyFlag(flag)
	return logger
}

func parseDialFailure(key string) (lb.BackendID, netip.AddrPort) {
	key, _, _ = strings.Cut(key, " ")
	parts := strings.SplitN(key, "/", 4) // See clusterName.
	if len(parts) < 4 {
		return lb.BackendID{}, netip.AddrPort{}
	}
	target, _ := netip.ParseAddrPort(parts[0]) // It may be unknown.
	return lb.BackendID{Tenant: lb.TenantID(parts[2]), Pool: lb.PoolID(parts[3])}, target
}

// routeStatistics is the result of one read.
type routeStatistics struct {
	samples []telemetry.Sample
	// dialFailures holds the values of dialFailureCounter by key. A space and the process follow each key.
	dialFailures map[string]uint64
	// ejecting holds the first part of each clusterStatName that has ejected endpoints.
	ejecting map[string]bool
}

// dialTotals adds up the differences between reads, because Envoy evicts each statistic separately.
type dialTotals struct {
	mu       sync.Mutex
	nextRead time.Time
	previous routeStatistics
	backends map[lb.BackendID]backendDials
}

type backendDials struct {
	dataplane.Outcomes
	users []layer7.BackendUser
	// succeeded can fall, unlike Completed, because a passthrough connection is counted before it fails.
	succeeded float64
}

// update adds the failed and successful requests since the previous read of Envoy's statistics to the totals that
// Dials returns. It tracks only backends with recent connection failures. Envoy counts successes by Route, so they
// are divided among the failing backends of each Route.
func (d *dialTotals) update(now routeStatistics, c *layer7.Config) {
	d.mu.Lock()
	defer d.mu.Unlock()

	next := map[lb.BackendID]backendDials{}
	byRoute := map[lb.ObjectRef][]lb.BackendID{}
	for key, count := range now.dialFailures {
		id, target := parseDialFailure(key)
		if c.Backends[id] == nil {
			continue
		}
		totals, seen := next[id]
		if !seen {
			totals = d.backends[id]
			totals.users = c.UsersOf(id)
			for _, user := range totals.users {
				route := layer7.RouteRef(id.Tenant, user.Route)
				byRoute[route] = append(byRoute[route], id)
			}
		}
		if before := d.previous.dialFailures[key]; before <= count {
			count -= before
		}
		if count > 0 {
			totals.Failed += count
			totals.Target = target
		}
		next[id] = totals
	}

	for route, succeeded := range successesBetween(d.previous.samples, now.samples, byRoute) {
		for _, id := range byRoute[route] {
			totals := next[id]
			totals.succeeded += succeeded / float64(len(byRoute[route]))
			totals.Completed = uint64(max(float64(totals.Completed), totals.succeeded))
			next[id] = totals
		}
	}
	d.previous = now
	d.backends = next
}

// successesBetween returns how many requests and connections of the given Routes had no backend error between
// two reads of Envoy's statistics. Envoy counts only failed connections by backend, so dialTotals.update uses
// this as the number of successes to compare them with.
func successesBetween(before, after []telemetry.Sample, routes map[lb.ObjectRef][]lb.BackendID) map[lb.ObjectRef]float64 {
	earlier := map[telemetry.Series]telemetry.Counters{}
	for _, sample := range before {
		if routes[sample.Object] != nil {
			earlier[sample.Series] = sample.Counters
		}
	}

	successes := map[lb.ObjectRef]float64{}
	for _, sample := range after {
		if routes[sample.Object] == nil {
			continue
		}
		added := sample.Counters.Since(earlier[sample.Series])
		started := added.Connections
		for _, n := range added.Requests {
			started += n
		}
		successes[sample.Object] += float64(started) - float64(added.BackendErrors+added.Rejections)
	}
	return successes
}

// postponeRead is called after each read.
func (d *dialTotals) postponeRead(started time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	pause := min(max(dialPauseFactor*time.Since(started), minDialPause), maxDialPause)
	d.nextRead = time.Now().Add(pause)
}

// refreshStatistics starts a read of Envoy's statistics in the background if one is due. It keeps the results
// of Dials, Ejections and the request metrics current while nothing calls ReadCounters, without making their
// callers wait for Envoy. It returns the last Apply's update, or nil if there is none or it has no listeners.
func (s *Server) refreshStatistics() *update {
	desired := s.desiredUpdate()
	if desired == nil || len(desired.config.Listeners) == 0 {
		return nil
	}

	s.dials.mu.Lock()
	defer s.dials.mu.Unlock()
	if time.Now().After(s.dials.nextRead) && s.reading.TryLock() {
		go func() {
			defer s.reading.Unlock()
			ctx, cancel := context.WithTimeout(context.Background(), maxDialPause)
			defer cancel()
			if _, err := s.readStatistics(ctx, desired); err != nil {
				s.log.Debug("failed to read Envoy's statistics", "err", err)
			}
		}()
	}
	return desired
}

// Dials implements dataplane.DialCounter. It lists only the backends with recent failures, which share
// the completed requests of their Routes. It never waits for Envoy, so the totals advance in steps.
func (s *Server) Dials() (map[dataplane.PoolRef]dataplane.Outcomes, error) {
	if s.refreshStatistics() == nil {
		return nil, nil
	}

	s.dials.mu.Lock()
	defer s.dials.mu.Unlock()
	totals := make(map[dataplane.PoolRef]dataplane.Outcomes, len(s.dials.backends))
	for id, b := range s.dials.backends {
		for _, user := range b.users {
			totals[dataplane.PoolRef{Tenant: id.Tenant, Pool: user.Pool}] = b.Outcomes
		}
	}
	return totals, nil
}
