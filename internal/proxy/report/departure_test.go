package report_test

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// recoveringHub rejects status updates with err until a given time.
type recoveringHub struct {
	watch.Hub
	err            error
	until          time.Time
	decommissioned bool
}

func (*recoveringHub) UID(context.Context) (string, error) { return "hub", nil }

func (*recoveringHub) GetProxy(context.Context, string) (*v1alpha1.Proxy, error) {
	return &v1alpha1.Proxy{}, nil
}

func (*recoveringHub) ListReports(context.Context, string) ([]v1alpha1.ProxyReport, error) {
	return nil, nil
}

func (h *recoveringHub) UpdateProxyStatus(_ context.Context, p *v1alpha1.Proxy) (*v1alpha1.Proxy, error) {
	if time.Now().Before(h.until) {
		return nil, h.err
	}
	h.decommissioned = p.Status.Phase == v1alpha1.ProxyDecommissioned
	return p, nil
}

func TestForcedDepartureRetriesFinalStatus(t *testing.T) {
	for name, c := range map[string]struct {
		err    error
		outage time.Duration
		want   bool
	}{
		"timeout":       {context.DeadlineExceeded, time.Minute, true},
		"server error":  {apierrors.NewServiceUnavailable("outage"), time.Minute, true},
		"long outage":   {context.DeadlineExceeded, time.Hour, false},
		"revoked token": {apierrors.NewUnauthorized("revoked"), time.Second, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			hub := &recoveringHub{err: c.err, until: time.Now().Add(c.outage)}
			departure := report.Departure{Hub: hub, RetryUntil: time.Now().Add(2 * time.Minute), Logger: slog.New(slog.DiscardHandler)}

			if err := departure.Publish(t.Context(), true); err != nil || hub.decommissioned != c.want {
				t.Errorf("%s: got decommissioned %t and error %v, want %t", name, hub.decommissioned, err, c.want)
			}
		})
	}
}
