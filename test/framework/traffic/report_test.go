package traffic

import (
	"strings"
	"testing"
	"time"
)

// records returns one successful request per interval from 0 to end, except at times for which skip
// returns true.
func records(end, interval time.Duration, skip func(time.Duration) bool) []record {
	rs := []record{}
	for at := time.Duration(0); at < end; at += interval {
		if !skip(at) {
			rs = append(rs, record{start: at, latency: time.Millisecond, text: -1})
		}
	}
	return rs
}

func reportFor(rs []record) Report {
	st := &stream{service: Service{Name: "web", Routes: []Route{{Name: "edge-1"}}, Rate: 200}, records: rs, identities: []Identity{{"red", "default", "web-1", "node-1"}}}
	return st.report(time.Now(), time.Second, 8*time.Second)
}

func TestReportCheck(t *testing.T) {
	t.Parallel()
	never := func(time.Duration) bool { return false }
	broken := records(9*time.Second, 4*time.Millisecond, never)
	broken[500].failure = FailureRefused
	open := records(9*time.Second, 4*time.Millisecond, never)
	open[500].latency = 0
	slow := records(9*time.Second, 10*time.Millisecond, never)
	slow[500].failure = FailureRefused
	for _, c := range []struct {
		name    string
		records []record
		want    string // expected substring, or "" for success
	}{
		{"no failures", records(9*time.Second, 4*time.Millisecond, never), ""},
		{"too slow", records(9*time.Second, 10*time.Millisecond, never), "only 100 requests per second"},
		{"nothing sent", nil, "only 0 requests per second"},
		{"generator stalled", records(9*time.Second, 4*time.Millisecond, func(at time.Duration) bool {
			return at > 4*time.Second && at < 5200*time.Millisecond
		}), "nothing was sent for 1.2"},
		{"nothing sent at the end", records(6900*time.Millisecond, 4*time.Millisecond, never), "nothing was sent for 1.1"},
		{"one failure", broken, "1 of 1750 requests failed (1 refused)"},
		{"unfinished request", open, "1 of 1750 requests failed (1 timeout)"},
		{"too slow, and one failure", slow, "1 of 700 requests failed (1 refused)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := reportFor(c.records)
			got := r.Check()
			if got == "" && c.want != "" || !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestReportCheckOutage(t *testing.T) {
	t.Parallel()
	never := func(time.Duration) bool { return false }
	// The checked time range begins at 1 s. Requests fail from 4 s to 6 s.
	broken := records(9*time.Second, 4*time.Millisecond, never)
	for i := range broken {
		if at := broken[i].start; at >= 4*time.Second && at < 6*time.Second {
			broken[i].failure = FailureRefused
		}
	}
	slow := records(9*time.Second, 10*time.Millisecond, never)
	slow[700].failure = FailureRefused
	for _, c := range []struct {
		name     string
		records  []record
		from, to time.Duration
		want     string // expected substring, or "" for success
	}{
		{"within", broken, 4 * time.Second, 6 * time.Second, ""},
		{"too early", broken, 5500 * time.Millisecond, 8 * time.Second, "250 requests failed at -1.5s"},
		{"too late", broken, 2 * time.Second, 4500 * time.Millisecond, "250 requests failed at 3s, outside the expected outage from 0s to 2.5s"},
		{"none", records(9*time.Second, 4*time.Millisecond, never), 4 * time.Second, 6 * time.Second, "an outage was expected"},
		{"too slow", records(9*time.Second, 10*time.Millisecond, never), 4 * time.Second, 6 * time.Second, "too busy"},
		{"too slow, and too late", slow, 2 * time.Second, 4500 * time.Millisecond, "1 requests failed at 5s"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := reportFor(c.records)
			got := r.CheckOutage(r.Start.Add(c.from-time.Second), r.Start.Add(c.to-time.Second))
			if got == "" && c.want != "" || got != "" && c.want == "" || !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestLongestGapSpansFailures(t *testing.T) {
	t.Parallel()
	rs := records(9*time.Second, 4*time.Millisecond, func(time.Duration) bool { return false })
	for i := range rs {
		if rs[i].start >= 3*time.Second && rs[i].start < 3500*time.Millisecond {
			rs[i].failure = FailureRefused
		}
	}
	r := reportFor(rs)
	if r.LongestGap < 500*time.Millisecond || r.LongestGap > 510*time.Millisecond {
		t.Errorf("longest gap %s, want half a second", r.LongestGap)
	}
	if r.Seconds[2].Failed != 125 || r.Seconds[1].Failed != 0 {
		t.Errorf("got counts %v, want no failures in second 1 and 125 in second 2", r.Seconds)
	}
}
