package dashboard

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/telemetry"
)

const (
	// plotSize is the width and height of a chart's viewBox. pages.html must match.
	plotSize = 1000
	// maxPoints is about the largest number of points in a line.
	maxPoints = 120
	// maxGap is the longest time between two samples that a line connects.
	maxGap = 3 * time.Second
	// maxWindow is the longest time that a chart shows.
	maxWindow = maxSamples * time.Second
)

// chartSpec describes what a chart shows.
type chartSpec struct {
	title  string
	format func(float64) string
	// minTop is the lowest top of the value axis, so that noise does not fill the chart.
	minTop float64
	// needsRequests is true if the values are undefined without HTTP requests.
	needsRequests bool
	lines         []lineSpec
}

type lineSpec struct {
	name, class string
	value       func(telemetry.Rates) float64
}

// chartSpecs defines the dashboard's charts of traffic over time: their titles, axes and lines.
func chartSpecs() []chartSpec {
	return []chartSpec{
		{
			title:  "Rate",
			format: output.Rate,
			minTop: 2,
			lines: []lineSpec{
				{"Requests", "primary", func(r telemetry.Rates) float64 { return r.RequestsPerSecond }},
				{"Connections", "secondary", func(r telemetry.Rates) float64 { return r.ConnectionsPerSecond }},
			},
		},
		{
			title:  "Errors",
			format: output.Percent,
			minTop: 0.02,
			lines:  []lineSpec{{"5xx or rejected", "errors", telemetry.Rates.ErrorRatio}},
		},
		{
			title:         "Latency",
			format:        output.Latency,
			minTop:        0.01,
			needsRequests: true,
			lines: []lineSpec{
				{"p50", "primary", func(r telemetry.Rates) float64 { return r.LatencyP50Seconds }},
				{"p99", "secondary", func(r telemetry.Rates) float64 { return r.LatencyP99Seconds }},
			},
		},
	}
}

// chart is ready to be rendered as SVG.
type chart struct {
	Title string
	// Summary replaces the drawing for screen readers.
	Summary string
	// Empty says why there is nothing to draw.
	Empty string
	// Values labels one axis from top to bottom, and Times the other from left to right.
	Values, Times []string
	Lines         []chartLine
}

// chartLine is a line and its entry in the legend. Stroke and Area are SVG path data.
type chartLine struct {
	Name, Class, Current string
	Stroke, Area         string
}

// timeAxis covers the window that ends now.
type timeAxis struct {
	now    time.Time
	window time.Duration
}

type point struct {
	at    time.Time
	value float64
}

// drawCharts returns the rate, error and latency charts of a page. samples must be sorted by time. current holds the
// values for the legends, and is nil if the traffic is unknown.
func drawCharts(samples []sample, current *telemetry.Rates, now time.Time) []chart {
	samples = slices.DeleteFunc(slices.Clone(samples), func(s sample) bool {
		return s.at.After(now) || now.Sub(s.at) > maxWindow
	})
	axis := timeAxis{now: now, window: windowFor(0)}
	if len(samples) > 0 {
		axis.window = windowFor(now.Sub(samples[0].at))
	}

	var charts []chart
	for _, spec := range chartSpecs() {
		charts = append(charts, spec.draw(samples, current, axis))
	}
	return charts
}

// windowFor returns the shortest round duration that covers elapsed.
func windowFor(elapsed time.Duration) time.Duration {
	const minute = time.Minute
	for _, window := range []time.Duration{minute / 2, minute, 2 * minute, 4 * minute, 10 * minute, 20 * minute, 30 * minute} {
		if elapsed <= window {
			return window
		}
	}
	return maxWindow
}

func (c chartSpec) isDefined(rates telemetry.Rates) bool {
	return !c.needsRequests || rates.LatencyP99Seconds > 0
}

// draw builds one chart from the samples: it scales the value axis to their peak, and computes the SVG paths and the
// legend. current holds the values for the legend, and is nil if the traffic is unknown.
func (c chartSpec) draw(samples []sample, current *telemetry.Rates, axis timeAxis) chart {
	defined := slices.DeleteFunc(slices.Clone(samples), func(s sample) bool { return !c.isDefined(s.rates) })
	peak := 0.0
	for _, s := range defined {
		for _, l := range c.lines {
			peak = max(peak, l.value(s.rates))
		}
	}
	top := c.minTop
	if peak > top {
		top = roundUp(peak)
	}

	out := chart{
		Title:  c.title,
		Values: []string{c.format(top), c.format(top / 2), "0"},
		Times:  []string{age(axis.window) + " ago", age(axis.window/2) + " ago", "now"},
	}
	for _, l := range c.lines {
		drawn := chartLine{Name: l.name, Class: l.class, Current: "–"}
		if current != nil && c.isDefined(*current) {
			drawn.Current = c.format(l.value(*current))
		}
		drawn.Stroke, drawn.Area = axis.paths(axis.segments(defined, l.value), top)
		out.Lines = append(out.Lines, drawn)
	}

	switch {
	case len(samples) == 0:
		out.Empty = "No data yet"
	case len(defined) == 0:
		out.Empty = "No HTTP requests"
	default:
		out.Summary = fmt.Sprintf("%s in the last %s, with a peak of %s", c.title, age(axis.window), c.format(peak))
	}
	return out
}

// roundUp returns a round number that is at least value, and whose half is also round.
func roundUp(value float64) float64 {
	magnitude := math.Pow10(int(math.Floor(math.Log10(value))))
	for _, factor := range []float64{1, 2, 3, 4, 6, 8} {
		if value <= factor*magnitude {
			return factor * magnitude
		}
	}
	return 10 * magnitude
}

// segments splits a line where samples are missing. Samples that are too close to draw become one
// point with their highest value, so that a short spike stays visible.
func (a timeAxis) segments(samples []sample, value func(telemetry.Rates) float64) [][]point {
	step := a.window / maxPoints
	var segments [][]point
	for i, s := range samples {
		p := point{at: s.at, value: value(s.rates)}
		if i == 0 || s.at.Sub(samples[i-1].at) > max(maxGap, step) {
			segments = append(segments, []point{p})
			continue
		}

		segment := segments[len(segments)-1]
		previous := &segment[len(segment)-1]
		if previous.at.Truncate(step).Equal(p.at.Truncate(step)) {
			previous.value = max(previous.value, p.value)
		} else {
			segments[len(segments)-1] = append(segment, p)
		}
	}
	return segments
}

// paths returns the SVG path data of a line, and of the area below it.
func (a timeAxis) paths(segments [][]point, top float64) (stroke, area string) {
	var strokes, areas strings.Builder
	for _, segment := range segments {
		var points []string
		for _, p := range segment {
			points = append(points, fmt.Sprintf("%.0f,%.0f", a.x(p.at), plotSize*(1-p.value/top)))
		}
		outline := "M" + strings.Join(points, " ")
		fmt.Fprintf(&strokes, "%sh0", outline) // With h0, a single point is drawn as a dot.
		fmt.Fprintf(&areas, "%sV%dH%.0fZ", outline, plotSize, a.x(segment[0].at))
	}
	return strokes.String(), areas.String()
}

func (a timeAxis) x(at time.Time) float64 {
	return plotSize * (1 - a.now.Sub(at).Seconds()/a.window.Seconds())
}
