package stream

import (
	"context"
	"log/slog"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/telemetry"
	"k8s.io/client-go/rest"
)

type overloadedHub struct{ requests int }

func (h *overloadedHub) RoundTrip(r *http.Request) (*http.Response, error) {
	h.requests++
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestKeepOpenBacksOffFromOverloadedHub(t *testing.T) {
	hub := &overloadedHub{}
	cfg := &rest.Config{Host: "http://hub.example", QPS: -1}
	cfg.Wrap(func(http.RoundTripper) http.RoundTripper { return hub })
	client, err := NewClient(cfg, Manager)
	if err != nil {
		t.Fatal(err)
	}
	request := Request{Type: TypeCounters, Selector: telemetry.Selector{Tenant: "prod-eu"}}

	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 110*time.Second)
		defer cancel()
		KeepOpen(ctx, slog.New(slog.DiscardHandler), func(ctx context.Context) error { return client.Run(ctx, request, nil) })
	})

	if hub.requests < 2 || hub.requests > 3 {
		t.Errorf("got %d requests, want 2 or 3", hub.requests)
	}
}
