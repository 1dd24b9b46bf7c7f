package traffic

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/stream"
)

type messages chan stream.Message

func (c messages) Send(_ context.Context, m stream.Message) error {
	c <- m
	return nil
}

// fakeDataplane has one series that never changes, and one that changes with every read.
type fakeDataplane struct {
	reads  uint64
	logged []lb.ObjectRef
}

func (d *fakeDataplane) ReadCounters(context.Context) ([]telemetry.Sample, error) {
	d.reads++
	return []telemetry.Sample{
		{Series: telemetry.Series{Part: "idle"}, Counters: telemetry.Counters{Connections: 1}},
		{Series: telemetry.Series{Part: "busy"}, Counters: telemetry.Counters{Connections: d.reads}},
	}, nil
}

func (d *fakeDataplane) SetLogged(routes []lb.ObjectRef, _ telemetry.LogSink) error {
	d.logged = routes
	return nil
}

func TestPollerReportsChangesOnDemandAndAtShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sent := make(messages)
		stopping := make(chan struct{})
		p := newPoller(stream.Layer4, &fakeDataplane{}, slog.Default())
		go p.run(t.Context(), sent, stopping)
		expect := func(elapsed time.Duration, samples int) {
			t.Helper()
			if got := (<-sent).Report; got.Elapsed != elapsed || len(got.Samples) != samples {
				t.Fatalf("got %d samples after %s, want %d after %s", len(got.Samples), got.Elapsed, samples, elapsed)
			}
			synctest.Wait()
		}

		expect(0, 2)
		for range stream.ResendInterval/idlePause - 1 {
			expect(idlePause, 1)
		}
		expect(idlePause, 2)
		p.setLive(true)
		expect(livePause, 1)
		close(stopping)
		expect(0, 1)
	})
}

func TestBusyRouteDropsOnlyItsOwnReadersLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy := lb.ObjectRef{Kind: lb.KindRoute, Namespace: "a", Name: "shop"}
		quiet := lb.ObjectRef{Kind: lb.KindRoute, Namespace: "b", Name: "shop"}
		dataplane := &fakeDataplane{}
		f := newLogForwarder(dataplane)
		f.subscribe(map[uint64]stream.LogSubscription{
			1: {Tenant: "a", Routes: []lb.ObjectRef{busy}},
			2: {Tenant: "a", Routes: []lb.ObjectRef{busy}, Filter: telemetry.LogFilter{Statuses: []string{"5xx"}}},
			3: {Tenant: "b", Routes: []lb.ObjectRef{quiet}},
		})
		for range 999 {
			f.Log(busy, telemetry.LogEntry{Status: 200, Path: "/?secret"})
		}
		f.Log(busy, telemetry.LogEntry{Status: 503, Path: "/"})
		f.Log(quiet, telemetry.LogEntry{Status: 200, Path: "/"})

		sent := make(messages)
		go f.run(t.Context(), sent)
		type counts struct{ entries, dropped int }
		want := map[uint64]counts{1: {entriesPerTenant / 2, 1000 - entriesPerTenant/2}, 2: {1, 0}, 3: {1, 0}}
		for range want {
			m := <-sent
			got := counts{len(m.Logs.Entries), m.Logs.Dropped}
			if got != want[m.Subscription] || m.Logs.Entries[0].Path != "/" {
				t.Errorf("subscription %d: got %+v, starting with %+v", m.Subscription, got, m.Logs.Entries[0])
			}
		}

		f.subscribe(nil)
		if len(dataplane.logged) > 0 {
			t.Errorf("%v is still logged without a reader", dataplane.logged)
		}
	})
}
