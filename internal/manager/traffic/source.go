package traffic

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/stream"
)

const (
	// retention is how long the manager remembers a series or a proxy that is no longer reported.
	// The traffic of a proxy that is missing for longer is not counted.
	retention = 5 * stream.ResendInterval
	// rateWindow is the shortest period over which rates are averaged. It must exceed a second, which
	// is how often Envoy updates its latency histograms.
	rateWindow = 1500 * time.Millisecond
	// ratePeriod is the period to which traffic is extrapolated, so that rates are integers and can be added.
	ratePeriod = time.Hour
	// catchUpSpeed is the number of seconds of traffic that counters gain per second after a gap in a
	// proxy's reports. Adding the whole gap at once would look like a spike.
	catchUpSpeed = 1.25

	// These limits bound the memory that one proxy can use.
	maxSeries          = stream.MaxSamples
	maxSeriesPerTenant = maxSeries / 4
	maxNameBytes       = 1024
)

// amounts holds traffic by LoadBalancer or Route.
type amounts map[lb.ObjectRef]telemetry.Counters

func (a amounts) add(ref lb.ObjectRef, c telemetry.Counters) { a[ref] = a[ref].Add(c) }

// source turns the cumulative counters of one data plane of one proxy into increases and rates.
type source struct {
	// tenants holds the series by namespace. size is their number.
	tenants map[string]map[telemetry.Series]*series
	size    int
	// reported is the time of the last report. If no further report arrives by overdue, the source counts
	// as missing.
	reported, overdue time.Time
	// recent holds the increases that cover rateWindow, oldest first.
	recent []period
	// backlog is the traffic that was reported, but not yet added to the tenants' counters.
	backlog period
}

type series struct {
	value    telemetry.Counters
	reported time.Time
}

type period struct {
	length  time.Duration
	traffic amounts
}

func newSource() *source {
	return &source{tenants: map[string]map[telemetry.Series]*series{}, backlog: period{traffic: amounts{}}}
}

// apply records a report, and returns the traffic to add to the tenants' counters. The first report
// only sets the baseline, because its traffic has an unknown age and may have been counted before.
func (s *source) apply(report *stream.Report, now time.Time) amounts {
	const grace = 3 * time.Second
	previous := s.reported
	s.reported = now
	s.overdue = now.Add(2*min(report.Next, stream.MaxReportInterval) + grace)

	increases := s.update(report.Samples, now)
	if previous.IsZero() {
		return nil
	}

	// The proxy's own measurement excludes network delays, but does not span reconnects.
	sincePrevious := now.Sub(previous)
	length := cmp.Or(report.Elapsed, sincePrevious)
	length = min(max(length, 100*time.Millisecond), retention)
	s.addRecent(period{length, increases})

	s.backlog.length += length
	for ref, increase := range increases {
		s.backlog.traffic.add(ref, increase)
	}
	// After a gap, the report holds more traffic than usual. Release at most catchUpSpeed times a regular
	// interval's worth, and leave the rest in the backlog for later reports.
	regular := min(sincePrevious, cmp.Or(report.Elapsed, report.Next), 2*stream.MaxReportInterval)
	return s.release(time.Duration(catchUpSpeed * float64(max(regular, 0))))
}

// update stores the samples and returns their increases.
func (s *source) update(samples []telemetry.Sample, now time.Time) amounts {
	increases := amounts{}
	for _, sample := range samples {
		stored := s.seriesFor(sample.Series)
		if stored == nil {
			continue
		}
		if sample.Counters != stored.value {
			increases.add(sample.Object, sample.Counters.Since(stored.value))
		}
		*stored = series{value: sample.Counters, reported: now}
	}
	return increases
}

// seriesFor returns a stored or new series, or nil if that would exceed a limit. A series is one set of
// traffic counters that a proxy reports. The limits bound the memory that one proxy, or one tenant's objects,
// can use in the manager.
func (s *source) seriesFor(id telemetry.Series) *series {
	tenant := id.Object.Namespace
	if stored := s.tenants[tenant][id]; stored != nil {
		return stored
	}
	wholeObject := lb.ObjectRef{Kind: id.Object.Kind, Namespace: tenant, Name: id.Object.Name}
	nameBytes := len(id.Object.Kind) + len(tenant) + len(id.Object.Name) + len(id.Part)
	full := s.size >= maxSeries || len(s.tenants[tenant]) >= maxSeriesPerTenant
	if full || nameBytes > maxNameBytes || id.Object != wholeObject {
		return nil
	}

	if s.tenants[tenant] == nil {
		s.tenants[tenant] = map[telemetry.Series]*series{}
	}
	s.tenants[tenant][id] = &series{}
	s.size++
	return s.tenants[tenant][id]
}

func (s *source) addRecent(p period) {
	s.recent = append(s.recent, p)
	for s.recentLength()-s.recent[0].length >= rateWindow {
		s.recent = slices.Delete(s.recent, 0, 1)
	}
}

func (s *source) recentLength() (total time.Duration) {
	for _, p := range s.recent {
		total += p.length
	}
	return total
}

// release removes the given duration's share of the traffic from the backlog, and returns it. For example, 1s
// of a 4s backlog is a quarter of each counter. A backlog longer than twice the retention is released at
// once. After a gap in a proxy's reports, this spreads the missed traffic over several reports, so that it
// does not look like a spike in the tenants' metrics.
func (s *source) release(length time.Duration) amounts {
	if length >= s.backlog.length || s.backlog.length > 2*retention {
		released := s.backlog.traffic
		s.backlog = period{traffic: amounts{}}
		return released
	}

	share := float64(length) / float64(s.backlog.length)
	released := amounts{}
	for ref, traffic := range s.backlog.traffic {
		released[ref] = traffic.Scale(share)
		s.backlog.traffic[ref] = traffic.Since(released[ref])
	}
	s.backlog.length -= length
	return released
}

func (s *source) missing(now time.Time) bool { return now.After(s.overdue) }

// serves reports whether the source had traffic for a tenant. "" stands for any tenant.
func (s *source) serves(tenant string) bool {
	if tenant == "" {
		return s.size > 0
	}
	return len(s.tenants[tenant]) > 0
}

// rates returns the traffic per ratePeriod of each object of a tenant, or of all tenants for "". A source is
// one data plane of one proxy, and the rates are extrapolated from its recent reports. If its next report is
// overdue, its objects are listed with zero traffic.
func (s *source) rates(tenant string, now time.Time) amounts {
	tenants := s.tenants
	if tenant != "" {
		tenants = map[string]map[telemetry.Series]*series{tenant: s.tenants[tenant]}
	}
	rates := amounts{}
	for _, all := range tenants {
		for id := range all {
			rates[id.Object] = telemetry.Counters{}
		}
	}
	if s.missing(now) {
		return rates
	}

	factor := float64(ratePeriod) / float64(s.recentLength())
	for ref := range rates {
		for _, p := range s.recent {
			if traffic, ok := p.traffic[ref]; ok {
				rates.add(ref, traffic.Scale(factor))
			}
		}
	}
	return rates
}

// prune forgets the series that the proxy has left out of its reports for longer than retention.
func (s *source) prune() {
	s.size = 0
	for tenant, all := range s.tenants {
		maps.DeleteFunc(all, func(_ telemetry.Series, stored *series) bool { return s.reported.Sub(stored.reported) > retention })
		s.size += len(all)
		if len(all) == 0 {
			delete(s.tenants, tenant)
		}
	}
}
