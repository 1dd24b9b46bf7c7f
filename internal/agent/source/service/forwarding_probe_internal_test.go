package service

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// timesOutUntil is an API server, or the setup of the probe Service, that recovers at a given time.
type timesOutUntil struct {
	client.Client
	end time.Time
}

func (o timesOutUntil) Ensure(context.Context) error {
	if time.Now().Before(o.end) {
		return context.DeadlineExceeded
	}
	return nil
}

func (o timesOutUntil) Get(ctx context.Context, _ client.ObjectKey, into client.Object, _ ...client.GetOption) error {
	if l, ok := into.(*clusterv1.LoadBalancer); ok {
		l.Status.Conditions = []metav1.Condition{failedVerdict()}
	}
	return o.Ensure(ctx)
}

func failedVerdict() metav1.Condition {
	return metav1.Condition{Type: clusterv1.ConditionDirectForwarding, Status: metav1.ConditionFalse, Message: "no answer"}
}

func TestOutagePostponesFallbackToNAT(t *testing.T) {
	for name, c := range map[string]struct {
		probeResult, hub, tenant, setup, want time.Duration
		restarted                             bool
	}{
		"no outage":        {probeResult: 10 * time.Second, want: 10 * time.Second},
		"late probeResult": {probeResult: 20 * time.Minute, want: 20 * time.Minute},
		"hub":              {hub: 10 * time.Minute, want: 10*time.Minute + probeRecoveryDelay},
		"tenant":           {tenant: time.Minute, want: time.Minute + probeRecoveryDelay},
		"setup":            {setup: 20 * time.Minute, want: 20*time.Minute + probeRecoveryDelay},
		"new leader":       {restarted: true, want: probeRecoveryDelay},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			r := &adapter{Env: &syncer.Env{
				HubLive:     timesOutUntil{end: start.Add(c.hub)},
				TenantLive:  timesOutUntil{end: start.Add(c.tenant)},
				DirectProbe: timesOutUntil{end: start.Add(c.setup)},
				Log:         slog.New(slog.DiscardHandler),
			}}
			in := forwardingInput{request: "current"}
			if c.restarted {
				in.recorded = forwarding{state: stateProbing, request: in.request}
			}

			key := syncer.Key{Namespace: "default", Name: "web"}
			var elapsed time.Duration
			for in.recorded.fallback == "" && elapsed < time.Hour {
				elapsed = time.Since(start)
				if elapsed >= c.probeResult {
					in.probeResult = failedVerdict()
				}
				in.recorded = r.superviseProbe(t.Context(), key, in, chooseForwarding(in))
				if got := r.probeSetupOutcome(key); (got != Outcome{}) != (elapsed < c.setup) {
					t.Fatalf("%s: unexpected outcome %+v after %s", name, got, elapsed)
				}
				time.Sleep(time.Second)
			}

			if elapsed != c.want {
				t.Errorf("%s: fell back after %s, want %s", name, elapsed, c.want)
			}
		})
	}
}
