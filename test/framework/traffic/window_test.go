//go:build e2e

package traffic

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

// These tests send traffic in real time, so they need a machine that runs nothing else.

func threeBackends(t *testing.T) []*backend {
	return []*backend{
		newBackend(t, Identity{"red", "default", "web-1", "node-1"}),
		newBackend(t, Identity{"red", "default", "web-2", "node-2"}),
		newBackend(t, Identity{"red", "default", "web-3", "node-3"}),
	}
}

func measure(t *testing.T, s Service, event func()) Report {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	g := NewGenerator()
	defer g.Stop()
	g.Add(ctx, s)
	reports, err := g.Measure(ctx, func(context.Context) error { event(); return nil })
	if err != nil {
		t.Fatal(err)
	}
	if len(reports) != 1 {
		t.Fatalf("got %d reports, want 1", len(reports))
	}
	t.Log(reports[0].String())
	return reports[0]
}

// This negative control shows that the measurement detects a faulty load balancer.
func TestForwarderWithoutRetryAndChecksFails(t *testing.T) {
	t.Parallel()
	b := threeBackends(t)
	edge := forward(t, b...)
	r := measure(t, Service{Name: "web", Routes: []Route{{Name: "edge-1", Address: edge}}, Rate: 200, Held: 50}, b[1].close)
	problem := r.Check()
	if !strings.Contains(problem, "requests failed") {
		t.Fatalf("with one of three backends down: got %q, want failed requests", problem)
	}
	if len(r.Lost) != 0 {
		t.Errorf("lost %d connections after closing only the listener, want 0; first: %s", len(r.Lost), r.Lost[0])
	}
}

func TestWrongTenantFails(t *testing.T) {
	t.Parallel()
	b := append(threeBackends(t), newBackend(t, Identity{"blue", "default", "web-1", "node-1"}))
	allow := func(responder Identity, _ time.Time) string {
		if responder.Cluster != "red" {
			return "response from tenant " + responder.Cluster
		}
		return ""
	}
	edge := forward(t, b...)
	r := measure(t, Service{Name: "web", Routes: []Route{{Name: "edge-1", Address: edge}}, Rate: 200, Allow: allow}, func() {})
	if r.Failures[FailureWrongPod] == 0 || !strings.Contains(r.Check(), "tenant blue") {
		t.Errorf("got %q with failures %v, want a wrong Pod failure for tenant blue", r.Check(), r.Failures)
	}
}

func TestLostConnectionFails(t *testing.T) {
	t.Parallel()
	b := threeBackends(t)
	edge := forward(t, b...)
	// Close the connections on all backends, because any backend may have some.
	cut := 0
	r := measure(t, Service{Name: "web", Routes: []Route{{Name: "edge-1", Address: edge}}, Rate: 200, Held: 6}, func() { cut = b[0].closeHeld() + b[1].closeHeld() + b[2].closeHeld() })
	if cut != 6 || len(r.Lost) != cut || !strings.Contains(r.Check(), "6 of 6 long-lived connections were lost") {
		t.Errorf("got lost connections %q and result %q, want all 6 lost", r.Lost, r.Check())
	}
}

func TestHoldFailsWithoutBackends(t *testing.T) {
	t.Parallel()
	b := threeBackends(t)
	edge := forward(t, b...)
	for _, x := range b {
		x.close()
	}
	if _, err := Hold(t.Context(), Service{Name: "web", Routes: []Route{{Name: "edge-1", Address: edge}}, Held: 6}); err == nil {
		t.Error("Hold succeeded although all backends are down")
	}
}

func TestMeasureReturnsEventError(t *testing.T) {
	t.Parallel()
	edge := forward(t, threeBackends(t)...)
	g := NewGenerator()
	defer g.Stop()
	g.Add(t.Context(), Service{Name: "web", Routes: []Route{{Name: "edge-1", Address: edge}}, Rate: 50})
	want := errors.New("event failed")
	if _, err := g.Measure(t.Context(), func(context.Context) error { return want }); !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}
