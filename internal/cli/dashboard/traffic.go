package dashboard

import (
	"cmp"
	"math"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/telemetry"
)

// traffic is the immutable traffic of the fleet at one time. Its methods return nil for unknown rates.
type traffic struct {
	// Notice says why the rates are unknown or incomplete.
	Notice string
	// waiting is true if the stream has no current rates, but has not failed.
	waiting bool

	at time.Time
	// complete is true if all proxies have reported.
	complete bool
	total    telemetry.Rates
	objects  map[telemetry.Object]telemetry.Rates
	proxies  map[string]telemetry.Rates
	missing  []string
}

// newTraffic indexes one snapshot from the manager's traffic stream by object and by proxy, for lookups while a page
// is rendered.
func newTraffic(s telemetry.Snapshot) *traffic {
	t := &traffic{
		// The hub's clock can differ, and the monotonic clock stops while a laptop sleeps.
		at:       time.Now().Round(0),
		complete: len(s.MissingProxies) == 0,
		total:    s.Total,
		objects:  make(map[telemetry.Object]telemetry.Rates, len(s.Objects)),
		proxies:  make(map[string]telemetry.Rates, len(s.Proxies)),
		missing:  s.MissingProxies,
	}
	for _, o := range s.Objects {
		t.objects[o.Object] = o.Rates
	}
	for _, p := range s.Proxies {
		t.proxies[p.Name] = p.Rates
	}
	if !t.complete {
		t.Notice = "Traffic data is incomplete: no reports from " + diagnostic.List(t.missing, output.MaxListedNames)
	}
	return t
}

func (t *traffic) ofFleet() *telemetry.Rates { return t.ifKnown(t.total) }

func (t *traffic) of(object telemetry.Object) *telemetry.Rates { return t.ifKnown(t.objects[object]) }

// ifKnown trusts zero rates only if all proxies have reported.
func (t *traffic) ifKnown(rates telemetry.Rates) *telemetry.Rates {
	if !t.complete && isIdle(rates) {
		return nil
	}
	return &rates
}

func isIdle(rates telemetry.Rates) bool { return rates == telemetry.Rates{} }

// share is one proxy's part of the fleet's requests and connections.
type share struct{ Ratio, PerSecond float64 }

// Share returns nil if the fleet is idle or the proxy does not report.
func (t *traffic) Share(proxy string) *share {
	if t.total.PerSecond() == 0 || slices.Contains(t.missing, proxy) {
		return nil
	}
	rate := t.proxies[proxy].PerSecond()
	return &share{Ratio: min(1, rate/t.total.PerSecond()), PerSecond: rate}
}

// urgency is the first sort key of a list.
type urgency int

const (
	notServing urgency = iota
	servingErrors
	needsAttention
	servingWell
)

// rankedRow is a row with its current traffic.
type rankedRow struct {
	Row *row
	// Rates is nil if the traffic is unknown.
	Rates *telemetry.Rates

	urgency               urgency
	errorLevel, rateLevel int
}

// rankRow pairs a LoadBalancer or Route with its current traffic, and computes the keys by which rank sorts it.
func (t *traffic) rankRow(r *row) rankedRow {
	ranked := rankedRow{Row: r, urgency: servingWell}
	if r.NotCounted == "" {
		ranked.Rates = t.of(r.object)
	}
	if ranked.Rates != nil {
		ranked.errorLevel = level(ranked.Rates.ErrorsPerSecond)
		ranked.rateLevel = level(ranked.Rates.PerSecond())
	}

	switch {
	case r.State == output.Broken:
		ranked.urgency = notServing
	case ranked.errorLevel > 0:
		ranked.urgency = servingErrors
	case r.State == output.Waiting || r.State == output.Warning:
		ranked.urgency = needsAttention
	}
	return ranked
}

// level groups rates in steps of about 10%, so that similar rows do not swap places on each refresh.
// Only the rate 0 has level 0.
func level(perSecond float64) int { return int(math.Ceil(10 * math.Log1p(perSecond))) }

// rank puts the failing rows first, and then the busiest. Equal rows keep their order.
func (t *traffic) rank(rows []*row) []rankedRow {
	ranked := make([]rankedRow, len(rows))
	for i, r := range rows {
		ranked[i] = t.rankRow(r)
	}
	slices.SortStableFunc(ranked, func(a, b rankedRow) int {
		return cmp.Or(
			cmp.Compare(a.urgency, b.urgency),
			cmp.Compare(b.errorLevel, a.errorLevel),
			cmp.Compare(b.rateLevel, a.rateLevel),
		)
	})
	return ranked
}

// top returns up to limit rows for the overview, in the order of rank and without the idle ones. Routes that were
// generated from one tenant object show the same traffic, so only one of them is included.
func (t *traffic) top(rows []*row, limit int) []rankedRow {
	var top []rankedRow
	listed := map[telemetry.Object]bool{}
	for _, r := range t.rank(rows) {
		if len(top) == limit {
			break
		}
		if r.Rates == nil || isIdle(*r.Rates) || listed[r.Row.object] {
			continue
		}
		listed[r.Row.object] = true
		top = append(top, r)
	}
	return top
}

// panel is the traffic section of a page.
type panel struct {
	Notice string
	// Rates is nil if the current traffic is unknown.
	Rates  *telemetry.Rates
	Charts []chart
}

// panel has no charts if there is no data and none is expected.
func (t *traffic) panel(samples []sample, current *telemetry.Rates) *panel {
	p := &panel{Notice: t.Notice, Rates: current}
	if len(samples) > 0 || current != nil || t.waiting {
		p.Charts = drawCharts(samples, current, time.Now())
	}
	return p
}
