package proxy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/layer4/builtin"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// decommission does the same as `fairlead proxy decommission`.
func (s *hostFixture) decommission(timeout time.Duration, change func(*DecommissionOptions)) error {
	o := DecommissionOptions{
		Name: "edge-1", StateDir: s.dir, Timeout: timeout, Hub: s.hub,
		NewDataplane: func(name string) (dataplane.Dataplane, error) {
			if name != builtin.Name {
				s.t.Errorf("got data plane %q, want builtin", name)
			}
			return builtin.New(builtin.Options{}), nil
		},
		NewBuilder: func(pool string, dp dataplane.Dataplane) Builder {
			return translate.New(translate.Options{ProxyPool: pool, Check: dp.Check})
		},
		Logger: slog.New(slog.NewTextHandler(testLogWriter{s.t}, nil)),
	}
	if change != nil {
		change(&o)
	}
	return Decommission(s.t.Context(), o)
}

func forced(o *DecommissionOptions) { o.Force = true }

func (s *hostFixture) phaseAndReason() (phase v1alpha1.ProxyPhase, reason string) {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	px := s.hub.proxies["edge-1"]
	if c := meta.FindStatusCondition(px.Status.Conditions, v1alpha1.ConditionReady); c != nil {
		reason = c.Reason
	}
	return px.Status.Phase, reason
}

func (s *hostFixture) expectPhase(phase v1alpha1.ProxyPhase, reason string) {
	s.t.Helper()
	if p, r := s.phaseAndReason(); p != phase || r != reason {
		s.t.Errorf("got phase %q, reason %s; want %q, %s", p, r, phase, reason)
	}
}

// openConnection opens a connection and waits until p relays it.
func (s *hostFixture) openConnection(p *process) net.Conn {
	s.t.Helper()
	s.waitFor("earlier connections are closed", func() bool { return !p.hasConnections() })
	c, err := net.Dial("tcp", s.tcp.String())
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { c.Close() })
	s.waitFor("the connection is relayed", p.hasConnections)
	return c
}

func (p *process) hasConnections() bool {
	open, err := p.o.Dataplane.(dataplane.ConnectionCounter).CountConnections()
	return err == nil && open > 0
}

func expectClosed(t *testing.T, c net.Conn) {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(10 * time.Second))
	if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %v, want a closed connection", err)
	}
}

func (s *hostFixture) expectNoCheckpoint() {
	s.t.Helper()
	if _, err := os.Stat(filepath.Join(s.dir, "edge-1.checkpoint")); !errors.Is(err, fs.ErrNotExist) {
		s.t.Errorf("checkpoint was not removed (%v)", err)
	}
}

// startServing starts a proxy and waits until it serves traffic and has reported its status.
func startServing(t *testing.T) (*hostFixture, *process) {
	s := newHostFixture(t)
	p := s.start(nil)
	s.waitFor("the first response", func() bool { return s.get() == nil })
	s.waitActive(p)
	return s, p
}

func TestDecommissionDrainsConnections(t *testing.T) {
	s, p := startServing(t)
	held := s.openConnection(p)
	left := make(chan error, 1)
	go func() { left <- s.decommission(time.Minute, nil) }()
	s.waitFor("new connections are refused", func() bool { return s.get() != nil })
	s.waitFor("the status shows Decommissioning", func() bool {
		phase, reason := s.phaseAndReason()
		return phase == v1alpha1.ProxyStarting && reason == report.ReasonDecommissioning
	})
	s.hub.mu.Lock()
	if applied := s.hub.proxies["edge-1"].Status.AppliedResourceVersions; len(applied) != 0 {
		t.Errorf("applied versions = %+v while decommissioning, want none", applied)
	}
	s.hub.mu.Unlock()
	s.expectNoCheckpoint()
	if !errors.Is(exitError(p), errRunning) {
		t.Error("proxy exited with an open connection")
	}
	if err := s.decommission(time.Minute, nil); !strings.Contains(errorText(err), "being decommissioned") {
		t.Errorf("second request: got %v, want a rejection", err)
	}
	held.Close()
	if err := <-left; err != nil {
		t.Fatal(err)
	}
	if err := <-p.ended; err != nil {
		t.Error(err)
	}
	s.expectPhase(v1alpha1.ProxyDecommissioned, report.ReasonDecommissioned)

	// A decommissioned proxy can be started again.
	again := s.start(nil)
	s.waitActive(again)
	if err := s.get(); err != nil {
		t.Error(err)
	}
}

func TestDecommissionClosesConnectionsAfterTimeout(t *testing.T) {
	s, p := startServing(t)
	held := s.openConnection(p)
	if err := s.decommission(100*time.Millisecond, nil); err != nil {
		t.Fatal(err)
	}
	expectClosed(t, held)
	s.expectPhase(v1alpha1.ProxyDecommissioned, report.ReasonDecommissioned)
}

func TestDecommissionNeedsHubOrForce(t *testing.T) {
	s, p := startServing(t)
	held := s.openConnection(p)
	s.hub.disconnect()
	if err := s.decommission(time.Minute, nil); !strings.Contains(errorText(err), "--force") {
		t.Errorf("unreachable hub: got %v, want an error that suggests --force", err)
	}
	if err := s.get(); err != nil {
		t.Errorf("proxy stopped serving after a rejected request: %v", err)
	}
	s.waitFor("the connection is still open", p.hasConnections)

	if err := s.decommission(0, forced); err != nil {
		t.Errorf("forced: %v", err)
	}
	expectClosed(t, held)
	if err := <-p.ended; err != nil {
		t.Error(err)
	}
	s.hub.reconnect()
	if phase, _ := s.phaseAndReason(); phase != v1alpha1.ProxyServing {
		t.Errorf("phase = %q, want Serving because the hub was unreachable", phase)
	}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func TestDecommissionStoppedProxy(t *testing.T) {
	s, p := startServing(t)
	p.stop()
	if err := <-p.ended; err != nil {
		t.Fatal(err)
	}
	s.expectPhase(v1alpha1.ProxyServing, report.ReasonServing)
	s.hub.disconnect()
	if err := s.decommission(time.Second, nil); !strings.Contains(errorText(err), "--force") {
		t.Errorf("unreachable hub: got %v, want an error that suggests --force", err)
	}
	s.hub.reconnect()
	if err := s.decommission(time.Second, func(o *DecommissionOptions) { o.Dataplane = "nftables" }); !strings.Contains(errorText(err), "--dataplane") {
		t.Errorf("wrong data plane: got %v, want an error that mentions --dataplane", err)
	}
	s.hub.mu.Lock()
	s.hub.putReport(&v1alpha1.ProxyReport{ObjectMeta: metav1.ObjectMeta{Namespace: "red", Name: "edge-1"}, InstanceID: p.instanceID})
	s.hub.mu.Unlock()
	for range 2 { // Decommissioning is idempotent.
		if err := s.decommission(time.Second, nil); err != nil {
			t.Fatal(err)
		}
		s.expectPhase(v1alpha1.ProxyDecommissioned, report.ReasonDecommissioned)
		s.expectNoCheckpoint()
	}
	s.hub.mu.Lock()
	if n := len(s.hub.reports); n > 0 {
		t.Errorf("got %d ProxyReports, want 0", n)
	}
	s.hub.mu.Unlock()
	if err := s.decommission(time.Second, func(o *DecommissionOptions) { o.StateDir = t.TempDir() }); !strings.Contains(errorText(err), "--state-dir") {
		t.Errorf("wrong state directory: got %v, want an error that mentions --state-dir", err)
	}
}

func TestDecommissionFailsWhileLeaseIsRenewed(t *testing.T) {
	for name, renewed := range map[string]bool{"running": true, "stopped": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				hub := newFakeHub(&journal{})
				in := watch.NewInbox(func(watch.Resource, string) {})
				hub.self = watch.NewSelf(in)
				px := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: "edge-1", UID: "u"}, Status: v1alpha1.ProxyStatus{InstanceID: "b", Phase: v1alpha1.ProxyServing}}
				hub.put(px)
				l, err := hub.CreateLease(t.Context(), &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "edge-1"}})
				if err != nil {
					t.Fatal(err)
				}
				renew := func() {
					var err error
					if l, err = hub.UpdateLease(t.Context(), l); err != nil {
						t.Error(err)
					}
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				go func() {
					for renewed && ctx.Err() == nil {
						select {
						case <-ctx.Done():
						case <-time.After(report.RenewInterval):
							renew()
						}
					}
				}()
				dp := &fakeDataplane{t: t, changed: make(chan struct{}, 1), journal: &journal{}}
				err = Decommission(ctx, DecommissionOptions{
					Name: "edge-1", Timeout: time.Second, Hub: hub, Logger: slog.New(slog.DiscardHandler),
					Dataplane: "fake", NewDataplane: func(string) (dataplane.Dataplane, error) { return dp, nil },
				})
				left := hub.proxies["edge-1"].Status.Phase == v1alpha1.ProxyDecommissioned
				if renewed != (err != nil) || left == renewed || renewed && !strings.Contains(err.Error(), "still being renewed") {
					t.Errorf("unexpected result: decommissioned = %v, error = %v", left, err)
				}
				if renewed == dp.closed {
					t.Errorf("data plane closed = %v, want the opposite", dp.closed)
				}
			})
		})
	}
}

// A drain timeout of 0 means unlimited, so decommissioning must shorten it like any long timeout.
func TestCapDrainTimeouts(t *testing.T) {
	p := &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{"red": {Pools: map[lb.PoolID]*lb.Pool{}}}}
	for i, drain := range []time.Duration{0, time.Second, time.Hour} {
		id := lb.PoolID(fmt.Sprint(i))
		p.Tenants["red"].Pools[id] = &lb.Pool{ID: id, DrainTimeout: drain}
	}
	for timeout, want := range map[time.Duration][]time.Duration{
		time.Minute: {time.Minute, time.Second, time.Minute},
		0:           {minDrainTimeout, minDrainTimeout, minDrainTimeout},
	} {
		got := capDrainTimeouts(p, timeout)
		for i, w := range want {
			if d := got.Tenants["red"].Pools[lb.PoolID(fmt.Sprint(i))].DrainTimeout; d != w {
				t.Errorf("limit %v, pool %d: drain timeout = %v, want %v", timeout, i, d, w)
			}
		}
	}
	if p.Tenants["red"].Pools["0"].DrainTimeout != 0 {
		t.Error("the input Config was modified")
	}
}

func TestDepartureRejectsDifferentHub(t *testing.T) {
	hub := newFakeHub(&journal{})
	hub.self = watch.NewSelf(watch.NewInbox(func(watch.Resource, string) {}))
	w := report.Departure{Hub: hub, Name: "edge-1", HubUID: hub.uid, Logger: slog.New(slog.DiscardHandler)}
	if err := w.TryPublish(t.Context()); err != nil {
		t.Errorf("TryPublish without a Proxy: %v", err)
	}
	hub.noCRDs = true
	if err := w.TryPublish(t.Context()); err == nil {
		t.Error("TryPublish succeeded without the Proxy CRD")
	}
	hub.noCRDs, hub.uid = false, "another"
	if err := w.TryPublish(t.Context()); err == nil {
		t.Error("TryPublish succeeded on a different hub")
	}
}

func TestDecommissionRejectsDifferentHub(t *testing.T) {
	for name, c := range map[string]struct {
		change, back func(h *fakeHub)
		says         string
	}{
		"missing CRDs":  {func(h *fakeHub) { h.noCRDs = true }, func(h *fakeHub) { h.noCRDs = false }, "could not find the requested resource"},
		"different hub": {func(h *fakeHub) { h.uid = "another" }, func(h *fakeHub) { h.uid = "hub-uid" }, "different hub"},
	} {
		for _, running := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, runs %v", name, running), func(t *testing.T) {
				s, p := startServing(t)
				change := func(f func(h *fakeHub)) {
					s.hub.mu.Lock()
					defer s.hub.mu.Unlock()
					f(s.hub)
				}
				if !running {
					p.stop()
					if err := <-p.ended; err != nil {
						t.Fatal(err)
					}
				}
				change(c.change)
				if err := s.decommission(time.Second, nil); !strings.Contains(errorText(err), c.says) || !strings.Contains(err.Error(), "--force") {
					t.Errorf("unexpected result from Decommission: %v", err)
				}
				if _, err := os.Stat(filepath.Join(s.dir, "edge-1.checkpoint")); err != nil {
					t.Error(err)
				}
				if running {
					if err := s.get(); err != nil {
						t.Errorf("proxy stopped serving after a rejected request: %v", err)
					}
				}
				change(c.back)
				s.expectPhase(v1alpha1.ProxyServing, report.ReasonServing)
				if err := s.decommission(time.Second, nil); err != nil {
					t.Fatal(err)
				}
				s.expectPhase(v1alpha1.ProxyDecommissioned, report.ReasonDecommissioned)
			})
		}
	}
}

// After the hub is replaced, the proxy registers with the new hub and is decommissioned there.
func TestDecommissionAfterHubReplacement(t *testing.T) {
	s, p := startServing(t)
	s.hub.replace("another")
	for r := range watch.NumResources + 1 {
		p.inbox.Lost(r)
	}
	s.waitFrozen(p)
	p.stop()
	if err := <-p.ended; err != nil {
		t.Fatal(err)
	}
	if err := s.decommission(time.Second, nil); err != nil {
		t.Fatal(err)
	}
	s.expectPhase(v1alpha1.ProxyDecommissioned, report.ReasonDecommissioned)
	s.expectNoCheckpoint()
}

func TestDecommissionNeedsDrainBehindExternalLoadBalancer(t *testing.T) {
	s, p := startServing(t)
	s.hub.mu.Lock()
	used := s.hub.proxies["edge-1"].DeepCopy()
	metav1.SetMetaDataAnnotation(&used.ObjectMeta, v1alpha1.AnnotationExternalTraffic, string(v1alpha1.ExternalReceiving))
	s.hub.put(used)
	s.hub.mu.Unlock()
	s.waitFor("the proxy sees the annotation", func() bool {
		self, _ := p.self.Latest()
		return self != nil && self.ExternalTraffic() == v1alpha1.ExternalReceiving
	})

	if err := s.decommission(0, nil); !strings.Contains(errorText(err), "drain proxy edge-1") {
		t.Fatalf("got %v, want an error that suggests a drain", err)
	}
	if err := s.decommission(0, forced); err != nil {
		t.Errorf("forced: %v", err)
	}
}
