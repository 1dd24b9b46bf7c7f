package proxy

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/proxy/report"
)

type fakeRepairer struct{ failing atomic.Bool }

func (r *fakeRepairer) RepairError() error {
	if r.failing.Load() {
		return errors.New("operation not permitted")
	}
	return nil
}

func TestFailedRepairIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ports fakeRepairer
		w := newHTTPFixture(t)
		configure := w.configure
		w.configure = func(o *Options) {
			configure(o)
			o.Repairers = append(o.Repairers, &ports)
		}
		w.run()

		ports.failing.Store(true)
		advance(3 * time.Second)
		w.expectReadyReason(report.ReasonRepairFailed)

		ports.failing.Store(false)
		advance(3 * time.Second)
		w.expectReadyReason(report.ReasonServing)
	})
}
