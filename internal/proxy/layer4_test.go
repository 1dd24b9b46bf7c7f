package proxy

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"github.com/prometheus/client_golang/prometheus"
)

func TestLayer4UpdaterShortensBackoffForChangedConfig(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dp := &fakeDataplane{t: t, journal: &journal{}, failing: 1}
		u := newLayer4Updater(Options{
			Dataplane: dp,
			Logger:    slog.New(slog.DiscardHandler),
			Metrics:   NewMetrics(prometheus.NewRegistry()),
			env:       Environment{Jitter: func(d time.Duration, _, _ float64) time.Duration { return d }},
		})
		broken, repaired := &lb.Config{}, &lb.Config{}

		for range 3 {
			_, err := u.install(t.Context(), u.plan(broken, nil, nil))
			if err == nil {
				t.Fatal("the data plane did not fail")
			}
			u.retryFailed(broken, err)
		}

		time.Sleep(minApplyBackoff)
		if u.mayApply(broken) {
			t.Error("the failed Config may be applied during its backoff")
		}
		if !u.mayApply(repaired) {
			t.Error("a changed Config must wait for the whole backoff")
		}

		dp.fail(0)
		plan := u.plan(repaired, nil, nil)
		rejected, err := u.install(t.Context(), plan)
		if err != nil {
			t.Fatal(err)
		}
		u.retryRejected(nil, rejected)
		u.commit(plan)
		if u.needsApply(repaired) {
			t.Error("the applied Config needs another update")
		}
	})
}
