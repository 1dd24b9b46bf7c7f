package traffic

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"fairlead.dev/fairlead/internal/util/backoff"
)

// fakeSource ends each log stream with the next of its errors.
type fakeSource struct {
	snapshot telemetry.Snapshot
	batch    telemetry.LogBatch
	errors   []error
}

func (s *fakeSource) Rates(ctx context.Context, _ telemetry.Selector, _ int, receive func(telemetry.Snapshot)) error {
	for ctx.Err() == nil {
		receive(s.snapshot)
	}
	return ctx.Err()
}

func (s *fakeSource) Logs(ctx context.Context, _ telemetry.Selector, _ telemetry.LogFilter, receive func(telemetry.LogBatch)) error {
	receive(s.batch)
	backoff.Sleep(ctx, time.Minute)
	err := s.errors[0]
	s.errors = s.errors[1:]
	return err
}

func expectText(t *testing.T, got *strings.Builder, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(got.String(), want) {
			t.Errorf("got %q, want it to contain %q", got, want)
		}
	}
}

func TestTopPrintsOneTableWithEscapedNames(t *testing.T) {
	source := &fakeSource{snapshot: telemetry.Snapshot{
		Objects: []telemetry.ObjectRates{{
			Object: telemetry.Object{Tenant: "prod", Kind: "Service", Namespace: "shop", Name: "\x1b[2J"},
			Rates:  telemetry.Rates{ConnectionsPerSecond: 1500, ErrorsPerSecond: 30, SentBytesPerSecond: 2e6},
		}},
		MissingProxies: []string{"edge-2"},
	}}
	var out strings.Builder
	if err := (Top{ShowTenants: true, Out: &out}).Run(t.Context(), source); err != nil {
		t.Fatal(err)
	}
	expectText(t, &out, `
TENANT  NAMESPACE  NAME             RATE    ERRORS  P50  P99  RECEIVED  SENT
prod    shop       service/\x1b[2J  1.5k/s  2%      -    -    0B/s      2MB/s
`, "missing: edge-2")
}

func TestLogsReconnectUntilRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		entry := telemetry.LogEntry{Client: "192.0.2.7", Method: "GET", Host: "shop", Path: "/\x1b", Status: 503, Reason: "no healthy backend"}
		source := &fakeSource{
			batch:  telemetry.LogBatch{Entries: []telemetry.LogEntry{entry}},
			errors: []error{errors.New("the agent restarted"), stream.Refuse("permission denied")},
		}
		var out, notices strings.Builder
		if err := (Logs{Out: &out, ErrOut: &notices}).Run(t.Context(), source); !stream.IsRefused(err) {
			t.Errorf("got %v, want the refusal", err)
		}
		expectText(t, &out, "192.0.2.7 GET shop/%1B 503 0ms 0B (no healthy backend)\n")
		expectText(t, &notices, "reconnecting: the agent restarted", "reconnected")
	})
}

func TestSlowReaderIsToldOfDroppedLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := &fakeSource{
			batch:  telemetry.LogBatch{Entries: make([]telemetry.LogEntry, logBufferEntries+3), Dropped: 4},
			errors: []error{context.Canceled},
		}
		var out, notices strings.Builder
		if err := (Logs{Duration: time.Second, Out: &out, ErrOut: &notices}).Run(t.Context(), source); err != nil {
			t.Fatal(err)
		}
		expectText(t, &notices, "dropped 7 lines")
	})
}

func TestParseObjectAcceptsKubectlSpellings(t *testing.T) {
	for _, args := range []string{"ingress/shop", "ing shop", "Ingress/shop", "ingresses.networking.k8s.io/shop"} {
		if kind, name, err := ParseObject(strings.Fields(args)); err != nil || kind.Name != "Ingress" || name != "shop" {
			t.Errorf("%s: got %s, %s and %v", args, kind.Name, name, err)
		}
	}
	for _, arg := range []string{"shop", "/shop", "pod/shop"} {
		if _, _, err := ParseObject([]string{arg}); err == nil {
			t.Errorf("%s is accepted", arg)
		}
	}
}
