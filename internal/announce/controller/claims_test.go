package controller

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

type fakeDisputes struct {
	disputed bool
	answers  int
}

func (d *fakeDisputes) Disputed() bool { return d.disputed }
func (d *fakeDisputes) HubAnswered()   { d.answers++ }

func TestClaimCheckerRefutesClaimsOnlyWithTheHubsAnswer(t *testing.T) {
	inService := func(context.Context) (*v1alpha1.Proxy, error) { return &v1alpha1.Proxy{}, nil }
	fenced := func(context.Context) (*v1alpha1.Proxy, error) {
		return &v1alpha1.Proxy{Spec: v1alpha1.ProxySpec{Fenced: &v1alpha1.Fence{}}}, nil
	}
	failing := func(context.Context) (*v1alpha1.Proxy, error) { return nil, errors.New("not found") }
	slow := func(ctx context.Context) (*v1alpha1.Proxy, error) {
		time.Sleep(4500 * time.Millisecond)
		return &v1alpha1.Proxy{}, ctx.Err()
	}
	silent := func(ctx context.Context) (*v1alpha1.Proxy, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}

	for name, c := range map[string]struct {
		disputed, followsHub bool
		hub                  func(context.Context) (*v1alpha1.Proxy, error)
		// These are counts over five seconds.
		wantRequests, wantAnswers int
	}{
		"no claim":                  {followsHub: true, hub: inService},
		"serving a checkpoint":      {disputed: true, hub: inService},
		"the hub refutes the claim": {disputed: true, followsHub: true, hub: inService, wantRequests: 5, wantAnswers: 5},
		"the hub has a fence":       {disputed: true, followsHub: true, hub: fenced, wantRequests: 5},
		"the hub returns an error":  {disputed: true, followsHub: true, hub: failing, wantRequests: 5},
		"the hub is silent":         {disputed: true, followsHub: true, hub: silent, wantRequests: 1},
		"the hub is slow":           {disputed: true, followsHub: true, hub: slow, wantRequests: 1, wantAnswers: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				coordinator := &fakeDisputes{disputed: c.disputed}
				requests := 0
				checker := &claimChecker{
					name:        "edge-1",
					coordinator: coordinator,
					getProxy: func(ctx context.Context, _ string) (*v1alpha1.Proxy, error) {
						requests++
						return c.hub(ctx)
					},
					followsHub: func() bool { return c.followsHub },
					logger:     slog.New(slog.DiscardHandler),
				}

				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second+disputePollInterval/2)
				defer cancel()
				checker.run(ctx)

				if requests != c.wantRequests || coordinator.answers != c.wantAnswers {
					t.Errorf("got %d requests and %d answers, want %d and %d", requests, coordinator.answers, c.wantRequests, c.wantAnswers)
				}
			})
		})
	}
}
