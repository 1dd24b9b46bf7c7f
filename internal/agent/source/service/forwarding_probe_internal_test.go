package service

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/agent/syncer"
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

func (o timesOutUntil) Get(ctx context.Context, _ client.ObjectKey, _ client.Object, _ ...client.GetOption) error {
	return o.Ensure(ctx)
}

func TestOutagePostponesFallbackToNAT(t *testing.T) {
	for name, c := range map[string]struct {
		hub, tenant, setup, want time.Duration
		restarted                bool
	}{
		"no outage":    {want: probeTimeout},
		"hub":          {hub: 10 * time.Minute, want: 10*time.Minute + probeRecoveryDelay},
		"tenant":       {tenant: time.Minute, want: time.Minute + probeRecoveryDelay},
		"slow setup":   {setup: time.Second, want: probeTimeout + probeRecoveryDelay},
		"broken setup": {setup: time.Hour, want: probeSetupTimeout},
		"new leader":   {restarted: true, want: probeTimeout + probeRecoveryDelay},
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

			for in.recorded.fallback == "" && in.probedFor < time.Hour {
				in.probedFor = time.Since(start)
				in.recorded = r.superviseProbe(t.Context(), syncer.Key{Namespace: "default", Name: "web"}, in, chooseForwarding(in))
				time.Sleep(time.Second)
			}

			if in.probedFor != c.want {
				t.Errorf("%s: fell back after %s, want %s", name, in.probedFor, c.want)
			}
		})
	}
}
