package traffic

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// maxPause is the longest allowed gap between requests. A longer gap could hide an outage.
const maxPause = time.Second

// Report summarizes the traffic to one Service during a measurement window.
type Report struct {
	Service string
	// Start and Duration give the period that the report covers.
	Start    time.Time
	Duration time.Duration
	// Rate is the required number of requests per second. A lower rate could miss a short outage.
	Rate int
	// Sent counts all requests, and Failed counts those without a valid response.
	Sent, Failed int
	// Failures counts the failed requests by kind.
	Failures map[Failure]int
	// Pods counts valid responses by Pod name. Routes counts requests by route name.
	Pods   map[string]int
	Routes map[string]RouteCount
	// Seconds counts the requests started in each second of the window.
	Seconds []Second
	// LongestGap is the longest time without a valid response. LongestPause is the longest time in
	// which no request was started.
	LongestGap, LongestPause time.Duration
	// P50 and P99 are latency percentiles of the successful requests.
	P50, P99 time.Duration
	// Examples describes the first few failures.
	Examples []string
	// Held is the number of long-lived connections, and Lost describes those that failed.
	Held int
	Lost []string
}

// RouteCount counts the requests on one Route.
type RouteCount struct{ Sent, Failed int }

// Second counts the requests started in one second.
type Second struct{ Sent, Failed int }

// PerSecond returns the achieved request rate.
func (r *Report) PerSecond() float64 {
	if r.Duration <= 0 {
		return 0
	}
	return float64(r.Sent) / r.Duration.Seconds()
}

// CheckRate returns a message if too few requests were sent to detect a short outage, and ""
// otherwise.
func (r *Report) CheckRate() string {
	switch {
	case r.PerSecond() < float64(r.Rate):
		return fmt.Sprintf("%s: sent only %.0f requests per second, want %d: the machine is too busy for a reliable measurement", r.Service, r.PerSecond(), r.Rate)
	case r.LongestPause > maxPause:
		return fmt.Sprintf("%s: nothing was sent for %s: the machine is too busy for a reliable measurement", r.Service, r.LongestPause.Round(time.Millisecond))
	}
	return ""
}

// CheckFailures describes failed requests or lost connections, or returns "" if there were none. It
// does not check the request rate.
func (r *Report) CheckFailures() string {
	if r.Failed > 0 {
		return fmt.Sprintf("%s: %d of %d requests failed (%s); first: %s", r.Service, r.Failed, r.Sent, r.kinds(), strings.Join(r.Examples, "; "))
	}
	return r.CheckConnections()
}

// Check returns "" if nothing failed and enough requests were sent. Otherwise it describes the
// problem.
func (r *Report) Check() string { return cmp.Or(r.CheckFailures(), r.CheckRate()) }

// FailedOutside describes requests that failed outside the expected outage between from and to, or
// returns "" if there were none. It has a resolution of one second and ignores long-lived
// connections and the request rate.
func (r *Report) FailedOutside(from, to time.Time) string {
	for i, second := range r.Seconds {
		at := r.Start.Add(time.Duration(i) * time.Second)
		if second.Failed > 0 && (at.Add(time.Second).Before(from) || at.After(to)) {
			return fmt.Sprintf("%s: %d requests failed at %s, outside the expected outage from 0s to %s; first: %s", r.Service, second.Failed,
				at.Sub(from).Round(time.Millisecond), to.Sub(from).Round(time.Millisecond), strings.Join(r.Examples, "; "))
		}
	}
	return ""
}

// CheckOutage is like FailedOutside, but also checks the request rate and requires at least one
// failure, which shows that the outage really happened.
func (r *Report) CheckOutage(from, to time.Time) string {
	if problem := cmp.Or(r.FailedOutside(from, to), r.CheckRate()); problem != "" {
		return problem
	}
	if r.Failed == 0 {
		return fmt.Sprintf("%s: none of %d requests failed, but an outage was expected", r.Service, r.Sent)
	}
	return ""
}

// CheckConnections describes the lost long-lived connections, or returns "" if there were none.
func (r *Report) CheckConnections() string {
	if len(r.Lost) == 0 {
		return ""
	}
	return fmt.Sprintf("%s: %d of %d long-lived connections were lost; first: %s", r.Service, len(r.Lost), r.Held, r.Lost[0])
}

// String returns a one-line summary.
func (r *Report) String() string {
	s := fmt.Sprintf("%s: %d failed of %d at %.0f/s", r.Service, r.Failed, r.Sent, r.PerSecond())
	if r.Failed > 0 {
		s += " (" + r.kinds() + ")"
	}
	s += fmt.Sprintf(", p50 %s, p99 %s, longest gap %s", formatDuration(r.P50), formatDuration(r.P99), formatDuration(r.LongestGap))
	if r.Held > 0 {
		s += fmt.Sprintf(", %d of %d connections stayed open", r.Held-len(r.Lost), r.Held)
	}
	return s
}

func (r *Report) kinds() string {
	parts := []string{}
	for _, k := range slices.Sorted(maps.Keys(r.Failures)) {
		parts = append(parts, fmt.Sprintf("%d %s", r.Failures[k], k))
	}
	return strings.Join(parts, ", ")
}

func formatDuration(d time.Duration) string {
	if d < 10*time.Millisecond {
		return d.Round(100 * time.Microsecond).String()
	}
	return d.Round(time.Millisecond).String()
}

// report summarizes the requests started between from and to, which are offsets from start.
func (st *stream) report(start time.Time, from, to time.Duration) Report {
	st.mu.Lock()
	records := slices.Clone(st.records)
	names, texts := slices.Clone(st.identities), slices.Clone(st.errors)
	st.mu.Unlock()

	s := st.service
	r := Report{
		Service: s.Name, Start: start.Add(from), Duration: to - from, Rate: s.Rate,
		Failures: map[Failure]int{}, Pods: map[string]int{}, Routes: map[string]RouteCount{},
		Seconds: make([]Second, int((to-from+time.Second-1)/time.Second)),
	}
	took, good := []time.Duration{}, []time.Duration{from}
	lastStart := from
	// The records are sorted by start time.
	first, _ := slices.BinarySearchFunc(records, from, func(r record, t time.Duration) int { return cmp.Compare(r.start, t) })
	for _, rec := range records[first:] {
		if rec.start >= to {
			break
		}
		r.LongestPause = max(r.LongestPause, rec.start-lastStart)
		lastStart = rec.start
		failure, text := rec.failure, ""
		switch {
		case rec.latency == 0:
			failure, text = FailureTimeout, "request did not finish"
		case failure != "":
			if rec.text >= 0 {
				text = texts[rec.text]
			}
		case s.Allow != nil:
			if problem := s.Allow(names[rec.identity], start.Add(rec.start)); problem != "" {
				failure, text = FailureWrongPod, problem
			}
		}
		second, route := &r.Seconds[(rec.start-from)/time.Second], r.Routes[s.Routes[rec.route].Name]
		r.Sent++
		second.Sent++
		route.Sent++
		if failure != "" {
			r.Failed++
			second.Failed++
			route.Failed++
			r.Failures[failure]++
			if len(r.Examples) < 3 {
				r.Examples = append(r.Examples, fmt.Sprintf("after %s through %s: %s", (rec.start-from).Round(time.Millisecond), s.Routes[rec.route].Name, text))
			}
		} else {
			took = append(took, rec.latency)
			good = append(good, rec.start+rec.latency)
			r.Pods[names[rec.identity].Pod]++
		}
		r.Routes[s.Routes[rec.route].Name] = route
	}
	r.LongestPause = max(r.LongestPause, to-lastStart)
	slices.Sort(took)
	if n := len(took); n > 0 {
		r.P50, r.P99 = took[n/2], took[n*99/100]
	}
	slices.Sort(good)
	for i, at := range append(good, to)[1:] {
		r.LongestGap = max(r.LongestGap, at-good[i])
	}
	return r
}
