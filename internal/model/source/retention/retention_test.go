package retention

import (
	"testing"
	"time"
)

func TestRetentionStartsNowUnlessRecorded(t *testing.T) {
	noon := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	tomorrow := noon.Add(24 * time.Hour)

	for name, c := range map[string]struct {
		annotation string
		now        time.Time
		want       Period
	}{
		"unset":           {"", noon, Period{Until: tomorrow}},
		"invalid":         {"soon", noon, Period{Until: tomorrow}},
		"between seconds": {"", noon.Add(time.Millisecond), Period{Until: tomorrow}},
		"running":         {"2026-01-01T12:00:00Z", noon.Add(-time.Second), Period{Until: noon, Recorded: true}},
		"at the deadline": {"2026-01-01T12:00:00Z", noon, Period{Until: noon, Recorded: true, Expired: true}},
	} {
		got := Evaluate(c.annotation, c.now)
		if !got.Until.Equal(c.want.Until) || got.Recorded != c.want.Recorded || got.Expired != c.want.Expired {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
