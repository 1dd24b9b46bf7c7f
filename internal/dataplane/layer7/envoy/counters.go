package envoy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	accesslogv3 "github.com/envoyproxy/go-control-plane/envoy/config/accesslog/v3"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	statsv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/access_loggers/stats/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	dto "github.com/prometheus/client_model/go"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

// Access loggers count the requests of each Route, because the statistics of routes and clusters omit
// Envoy's own responses. All loggers share one scope, which outlives changes to tables and listeners.
//
// Envoy evicts each statistic of that scope separately once it is idle. That frees the memory of deleted
// Routes, and makes the cost of a read depend only on the active ones. Each is therefore its own Series.

const (
	// routeStats selects the statistics that ReadCounters reads. The bootstrap file must include them.
	routeStats = `^route\.|^tcp\.route/.*_total$|^cluster\..*\.ejections_active$`
	// keyTag starts with a routeName. One tag is faster than several.
	keyTag = "key"
	// passthroughStatPrefix precedes a routeName in the statistics of a TCP proxy.
	passthroughStatPrefix = "route/"
)

func routeScope() *typev3.Scope {
	return &typev3.Scope{Prefix: "route", SharingName: "route", EnableEviction: true}
}

func routeStat(name, keyFormat string) *statsv3.Config_Stat {
	return &statsv3.Config_Stat{Name: name, Tags: []*statsv3.Config_Tag{{Name: keyTag, ValueFormat: keyFormat}}}
}

// requestCounters returns the loggers that count HTTP requests.
func requestCounters() []*accesslogv3.AccessLog {
	const route = "%ROUTE_NAME%"
	latency := latencyCounter(route)
	// The lifetime of a WebSocket is not a latency.
	latency.Filter = statusFilter(accesslogv3.ComparisonFilter_NE, http.StatusSwitchingProtocols)
	return []*accesslogv3.AccessLog{trafficCounter(route), latency, dialFailureCounter("UF")}
}

// trafficCounter takes the format string for a routeName, as does latencyCounter.
func trafficCounter(route string) *accesslogv3.AccessLog {
	counters := &statsv3.Config{StatsScope: routeScope(), Counters: []*statsv3.Config_Counter{
		{Stat: routeStat("requests", route+"/%RESP(:STATUS):1%/%RESPONSE_FLAGS%"), ValueFixed: wrapperspb.UInt64(1)},
		{Stat: routeStat("received", route), ValueFormat: "%DOWNSTREAM_WIRE_BYTES_RECEIVED%"},
		{Stat: routeStat("sent", route), ValueFormat: "%DOWNSTREAM_WIRE_BYTES_SENT%"},
	}}
	return newAccessLog("counters", counters)
}

func latencyCounter(route string) *accesslogv3.AccessLog {
	return newAccessLog("latency", &statsv3.Config{
		StatsScope: routeScope(),
		Histograms: []*statsv3.Config_Histogram{{Stat: routeStat("latency", route), ValueFormat: "%DURATION%"}},
	})
}

func statusFilter(op accesslogv3.ComparisonFilter_Op, status uint32) *accesslogv3.AccessLogFilter {
	comparison := &accesslogv3.ComparisonFilter{Op: op, Value: &corev3.RuntimeUInt32{DefaultValue: status}}
	return &accesslogv3.AccessLogFilter{FilterSpecifier: &accesslogv3.AccessLogFilter_StatusCodeFilter{
		StatusCodeFilter: &accesslogv3.StatusCodeFilter{Comparison: comparison},
	}}
}

// passthroughStats returns the prefix for the statistics of a Route's TCP proxy. Envoy would split it
// at dots, and names have no underscores.
func passthroughStats(route string) string {
	return passthroughStatPrefix + strings.ReplaceAll(route, ".", "_")
}

// rejectionCounter returns the logger that counts the connections which a TCP proxy cannot forward.
func rejectionCounter(route string) *accesslogv3.AccessLog {
	counter := &statsv3.Config_Counter{Stat: routeStat("rejections", escapeFormat(route)+"/"), ValueFixed: wrapperspb.UInt64(1)}
	logger := newAccessLog("rejections", &statsv3.Config{StatsScope: routeScope(), Counters: []*statsv3.Config_Counter{counter}})
	logger.Filter = hasAnyFlag("UH", "UO", "NC", "NR", "URX")
	return logger
}

// latencyBuckets returns the bounds of Envoy's histograms as a JSON list. Envoy rounds durations down
// to milliseconds, so one that equals a bound has exceeded it.
func latencyBuckets() string {
	var bounds []float64
	for _, bound := range telemetry.LatencyBounds() {
		bounds = append(bounds, float64(bound.Milliseconds())-0.5)
	}
	return toJSON(bounds)
}

// ReadCounters implements telemetry.CounterReader. It returns the traffic counters of the current Routes from
// Envoy's statistics, without what an earlier Route of the same name has left there. Latencies lag behind by
// up to a second.
func (s *Server) ReadCounters(ctx context.Context) ([]telemetry.Sample, error) {
	s.reading.Lock()
	defer s.reading.Unlock()
	desired := s.desiredUpdate()
	if desired == nil {
		return nil, errors.New("the proxy has not configured Envoy yet")
	}

	samples, err := s.readStatistics(ctx, desired)
	if err != nil && len(desired.config.Listeners) == 0 {
		return nil, nil // Such a proxy does not need Envoy.
	}
	if err != nil {
		return nil, fmt.Errorf("reading Envoy's counters: %w", err)
	}
	samples, err = s.leftovers.subtract(samples, desired.routes())
	if err != nil {
		return nil, err
	}
	return append(samples, s.ejections.samples()...), nil
}

// readStatistics reads the traffic counters of all Routes from every running Envoy. A read is expensive, so the
// same one also updates the failed connections for Dials, the request totals for Prometheus, and the ejected
// endpoints. The caller must hold s.reading.
func (s *Server) readStatistics(ctx context.Context, desired *update) ([]telemetry.Sample, error) {
	defer s.dials.postponeRead(time.Now())
	all := routeStatistics{dialFailures: map[string]uint64{}, ejecting: map[string]bool{}}
	if err := s.eachEnvoy(func(a *admin) error { return all.add(ctx, a) }); err != nil {
		return nil, err
	}
	s.dials.update(all, desired.config)
	s.requests.update(all.samples)
	s.readEjections(ctx, all.ejecting, desired)
	return all.samples, nil
}

// add reads the per-Route traffic counters, connection failures and ejection gauges of one Envoy process into r.
// Several processes run while Envoy is replaced.
func (r *routeStatistics) add(ctx context.Context, a *admin) error {
	process, err := a.processID()
	if err != nil {
		return err
	}
	families, err := a.metrics(ctx, routeStats)
	if err != nil {
		return err
	}

	for _, family := range families {
		r.samples = slices.Grow(r.samples, len(family.Metric))
		for _, metric := range family.Metric {
			if family.GetName() == dialFailureFamily {
				r.dialFailures[statKey(metric)+" "+process] = uint64(metric.GetCounter().GetValue())
				continue
			}
			if strings.HasSuffix(family.GetName(), ejectionFamilySuffix) {
				if metric.GetGauge().GetValue() > 0 {
					r.ejecting[statKey(metric)] = true
				}
				continue
			}
			route, outcome := parseKey(metric)
			part, counters := countersOf(family.GetName(), outcome, metric)
			if route.Name != "" && counters != (telemetry.Counters{}) {
				series := telemetry.Series{Object: route, Part: process + "/" + part}
				r.samples = append(r.samples, telemetry.Sample{Series: series, Counters: counters})
			}
		}
	}
	return nil
}

// parseKey returns the Route of a statistic, and the rest of its key. The Route has no name if the
// requests belong to none.
func parseKey(metric *dto.Metric) (route lb.ObjectRef, outcome string) {
	route = parseRouteName(statKey(metric))
	route.Name, outcome, _ = strings.Cut(route.Name, "/")
	return route, outcome
}

// statKey returns the label value that says which Route or cluster an Envoy statistic belongs to.
func statKey(metric *dto.Metric) (key string) {
	for _, label := range metric.Label {
		switch label.GetName() {
		case keyTag, "envoy_cluster_name":
			key = label.GetValue()
		case "envoy_tcp_prefix":
			key = strings.ReplaceAll(strings.TrimPrefix(label.GetValue(), passthroughStatPrefix), "_", ".")
		}
	}
	return key
}

// countersOf converts one Envoy statistic of a Route to traffic counters. part distinguishes it from the Route's
// other statistics, each of which is its own series because Envoy evicts idle ones separately.
func countersOf(family, outcome string, metric *dto.Metric) (part string, c telemetry.Counters) {
	n := uint64(metric.GetCounter().GetValue())
	switch family {
	case "envoy_route_requests":
		return outcome, requestsOf(outcome, n)
	case "envoy_route_latency":
		return "latency", latencyOf(metric.GetHistogram())
	case "envoy_route_received":
		return "received", telemetry.Counters{ReceivedBytes: n}
	case "envoy_route_sent":
		return "sent", telemetry.Counters{SentBytes: n}
	case "envoy_route_rejections":
		return "rejections", telemetry.Counters{Rejections: n}
	case "envoy_tcp_downstream_cx_total":
		return "connections", telemetry.Counters{Connections: n}
	case "envoy_tcp_downstream_cx_rx_bytes_total":
		return "tcp-received", telemetry.Counters{ReceivedBytes: n}
	case "envoy_tcp_downstream_cx_tx_bytes_total":
		return "tcp-sent", telemetry.Counters{SentBytes: n}
	}
	return "", telemetry.Counters{}
}

// requestsOf converts n requests with the same outcome to counters by status class, and counts them as backend errors
// if the backend failed. outcome is the first digit of the status and Envoy's response flags, such as "5/UF,URX".
func requestsOf(outcome string, n uint64) (c telemetry.Counters) {
	digit, flags, _ := strings.Cut(outcome, "/")
	class, err := strconv.Atoi(digit)
	if err != nil {
		class = telemetry.StatusClientLeft / 100 // The request had no response.
	}

	for flag := range strings.SplitSeq(flags, ",") {
		switch flag {
		case "UH", "UF", "NC":
			c.BackendErrors = n
			if class == 2 { // A gRPC client gets these failures with status 200.
				class = 5
			}
		case "UC", "UR", "UT", "UPE", "SI": // These can also end a response that the backend has begun.
			if class == 5 {
				c.BackendErrors = n
			}
		}
	}

	if class >= 1 && class <= len(c.Requests) {
		c.Requests[class-1] = n
	}
	return c
}

// latencyOf converts Envoy's cumulative histogram of request durations in milliseconds to Fairlead's latency buckets
// and sum.
func latencyOf(h *dto.Histogram) (c telemetry.Counters) {
	bounds := telemetry.LatencyBounds()
	if len(h.GetBucket()) < len(bounds) {
		return c
	}

	milliseconds := h.GetSampleSum()
	var faster uint64
	for i, bound := range bounds {
		c.Latency[i] = h.Bucket[i].GetCumulativeCount() - faster
		faster += c.Latency[i]
		// Envoy adds up the middles of bins with two digits, which makes up for rounding down only from 10 ms on.
		if bound <= 10*time.Millisecond {
			milliseconds += 0.5 * float64(c.Latency[i])
		}
	}
	c.Latency[len(bounds)] = h.GetSampleCount() - faster
	c.LatencyMicroseconds = uint64(1000 * milliseconds)
	return c
}
