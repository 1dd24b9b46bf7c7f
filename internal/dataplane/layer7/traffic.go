package layer7

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"

	"golang.org/x/time/rate"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

// ReadCounters implements telemetry.CounterReader. It returns no samples if the Server does not count.
func (d *Dataplane) ReadCounters(ctx context.Context) ([]telemetry.Sample, error) {
	reader, ok := d.o.Server.(telemetry.CounterReader)
	if !ok {
		return nil, nil
	}
	return reader.ReadCounters(ctx)
}

// Dials implements dataplane.DialCounter. It returns no pools if the Server does not count.
func (d *Dataplane) Dials() (map[dataplane.PoolRef]dataplane.Outcomes, error) {
	counter, ok := d.o.Server.(dataplane.DialCounter)
	if !ok {
		return nil, nil
	}
	return counter.Dials()
}

// Ejections implements dataplane.EjectionReporter. It returns no pools if the Server ejects nothing.
func (d *Dataplane) Ejections() map[dataplane.PoolRef][]netip.AddrPort {
	reporter, ok := d.o.Server.(dataplane.EjectionReporter)
	if !ok {
		return nil
	}
	return reporter.Ejections()
}

// SetLogged implements telemetry.LogSource.
func (d *Dataplane) SetLogged(routes []lb.ObjectRef, sink telemetry.LogSink) error {
	source, ok := d.o.Server.(telemetry.LogSource)
	if !ok {
		return fmt.Errorf("the %s data plane has no live access logs; ask the hub administrator to use Envoy", d.o.ServerName)
	}
	return source.SetLogged(routes, sink)
}

// RouteRef identifies a tenant's Route.
func RouteRef(tenant lb.TenantID, name string) lb.ObjectRef {
	return lb.ObjectRef{Kind: lb.KindRoute, Namespace: string(tenant), Name: name}
}

// Routes returns the Routes that can have traffic, because a host or rule belongs to them. Servers use the
// result to stop reporting the traffic counters of removed Routes.
func (c *Config) Routes() map[lb.ObjectRef]bool {
	routes := map[lb.ObjectRef]bool{}
	for _, l := range c.Listeners {
		for _, h := range l.Hosts {
			if h.PrimaryRoute != "" {
				routes[RouteRef(h.Tenant, h.PrimaryRoute)] = true
			}
			if h.PassthroughRoute != "" {
				routes[RouteRef(h.Tenant, h.PassthroughRoute)] = true
			}
			for _, rule := range h.Rules {
				if rule.Route != "" {
					routes[RouteRef(rule.Tenant, rule.Route)] = true
				}
			}
		}
	}
	return routes
}

// These limit the log entries per second. Each applies separately to the requests that succeed and to
// those that fail, so that a busy Route does not hide its errors.
const (
	routeLogRate  = 1000
	tenantLogRate = 2500
)

// LogSelection is one call of SetLogged. It is safe for concurrent use, and nil selects no Route.
type LogSelection struct {
	sink    telemetry.LogSink
	routes  map[lb.ObjectRef]logBudget
	tenants map[string]logBudget
}

// NewLogSelection returns nil if there are no routes.
func NewLogSelection(routes []lb.ObjectRef, sink telemetry.LogSink) *LogSelection {
	if len(routes) == 0 {
		return nil
	}

	s := &LogSelection{sink: sink, routes: map[lb.ObjectRef]logBudget{}, tenants: map[string]logBudget{}}
	for _, route := range routes {
		s.routes[route] = newLogBudget(routeLogRate)
		s.tenants[route.Namespace] = newLogBudget(tenantLogRate)
	}
	return s
}

// Has reports whether a Route is selected.
func (s *LogSelection) Has(route lb.ObjectRef) bool {
	if s == nil {
		return false
	}
	_, ok := s.routes[route]
	return ok
}

// Log passes an entry of a selected Route to the sink, or reports it as dropped.
func (s *LogSelection) Log(route lb.ObjectRef, entry telemetry.LogEntry) {
	if !s.Has(route) {
		return
	}
	if s.routes[route].take(entry.Status) && s.tenants[route.Namespace].take(entry.Status) {
		s.sink.Log(route, entry)
	} else {
		s.sink.Dropped(route, 1)
	}
}

type logBudget struct{ successes, failures *rate.Limiter }

func newLogBudget(perSecond int) logBudget {
	return logBudget{
		successes: rate.NewLimiter(rate.Limit(perSecond), perSecond),
		failures:  rate.NewLimiter(rate.Limit(perSecond), perSecond),
	}
}

func (b logBudget) take(status int) bool {
	if status == 0 || status >= http.StatusBadRequest {
		return b.failures.Allow()
	}
	return b.successes.Allow()
}
