package proxy

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/report"
	"k8s.io/apimachinery/pkg/api/meta"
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

func TestFailedReplyRoutingIsReportedWhileProxyStaysReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var replies fakeRepairer
		w := newHTTPFixture(t)
		configure := w.configure
		w.configure = func(o *Options) {
			configure(o)
			o.ReplyRoutingError = replies.RepairError
		}
		w.run()

		for _, failing := range []bool{true, false} {
			replies.failing.Store(failing)
			advance(3 * time.Second)

			status := w.status()
			if !meta.IsStatusConditionTrue(status.Conditions, v1alpha1.ConditionReady) || status.Fitness != v1alpha1.ProxyFit {
				t.Fatalf("failing=%t: got status %+v, want a ready and fit proxy", failing, status)
			}
			message := meta.FindStatusCondition(status.Conditions, v1alpha1.ConditionReady).Message
			if strings.Contains(message, "operation not permitted") != failing {
				t.Errorf("failing=%t: got message %q", failing, message)
			}
		}
	})
}
