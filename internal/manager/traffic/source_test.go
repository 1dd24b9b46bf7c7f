package traffic

import (
	"math"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/stream"
)

var web = lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: "prod", Name: "web"}

func connections(ref lb.ObjectRef, part string, n uint64) telemetry.Sample {
	return telemetry.Sample{Series: telemetry.Series{Object: ref, Part: part}, Counters: telemetry.Counters{Connections: n}}
}

func TestSourceCountsIncreasesOnce(t *testing.T) {
	s := newSource()
	now := time.Now()
	for _, step := range []struct {
		what    string
		samples []telemetry.Sample
		want    uint64
	}{
		{"traffic before the manager started", []telemetry.Sample{connections(web, "80", 1e6)}, 0},
		{"an increase", []telemetry.Sample{connections(web, "80", 1e6+5)}, 5},
		{"a new port", []telemetry.Sample{connections(web, "443", 7)}, 7},
		{"no change", nil, 0},
		{"a repeated value", []telemetry.Sample{connections(web, "80", 1e6+5)}, 0},
		{"one restarted counter", []telemetry.Sample{connections(web, "80", 1e6+5), connections(web, "443", 2)}, 2},
	} {
		now = now.Add(time.Second)
		got := s.apply(&stream.Report{Elapsed: time.Second, Next: time.Second, Samples: step.samples}, now)
		if got[web].Connections != step.want {
			t.Errorf("%s: got %d connections, want %d", step.what, got[web].Connections, step.want)
		}
	}

	s.apply(&stream.Report{}, now.Add(retention+time.Second))
	s.prune()
	if s.serves("prod") {
		t.Error("series that are no longer reported were kept")
	}
}

func TestReturningProxyCausesNoSpikeAndLosesNothing(t *testing.T) {
	const rate, gapStart, gapEnd, end = 1000, 10, 70, 400
	s := newSource()
	start := time.Now()
	var counted uint64
	for second := range end + 1 {
		now := start.Add(time.Duration(second) * time.Second)
		if second == gapEnd-1 && (!s.missing(now) || s.rates("prod", now)[web].Connections > 0) {
			t.Error("a missing proxy still has a rate")
		}
		if second > gapStart && second < gapEnd {
			continue
		}

		report := &stream.Report{Next: time.Second, Samples: []telemetry.Sample{connections(web, "", uint64(second*rate))}}
		if second != gapEnd {
			report.Elapsed = time.Second
		}
		increase := s.apply(report, now)[web].Connections
		counted += increase
		shown := telemetry.RatesOf(s.rates("prod", now)[web], ratePeriod).ConnectionsPerSecond
		if increase > 1.26*rate || (second > 0 && math.Round(shown) != rate) {
			t.Fatalf("second %d: the counter grew by %d, and the rate is %f", second, increase, shown)
		}
	}
	if counted != end*rate {
		t.Errorf("counted %d connections, want %d", counted, end*rate)
	}
}
