package node

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/nodetargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/test/framework/loopback"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// detectorFixture runs a kubeProxyDetector over two Node groups with fake probe results. Use it
// inside synctest.
type detectorFixture struct {
	*testing.T
	*kubeProxyDetector
	hub      client.WithWatch
	events   chan syncer.Event
	answer   func(address string) ProbeResult
	probes   atomic.Int64
	enqueued int
}

func newDetectorFixture(t *testing.T, state string) *detectorFixture {
	t.Helper()
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	a := &detectorFixture{T: t}
	var objects []client.Object
	for index := range 2 {
		g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: nodetargets.GroupName(index)}}
		for i := range 40 {
			name := fmt.Sprintf("n%d-%d", index, i)
			g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: name, UID: name, Addresses: []string{fmt.Sprintf("10.0.%d.%d", index, i)}})
			g.Status.Targets = append(g.Status.Targets, v1alpha1.TargetStatus{Name: name, State: state})
		}
		objects = append(objects, g)
	}
	a.hub = fake.NewClientBuilder().WithScheme(scheme).WithObjects(objects...).Build()
	env, events := newEnv(a.hub)
	a.events = events
	a.kubeProxyDetector = &kubeProxyDetector{
		Env:   env,
		nodes: &nodes{enqueue: func() { a.enqueued++ }},
		probe: func(ctx context.Context, address string) ProbeResult {
			a.probes.Add(1)
			if a.answer(address) == NoResponse {
				<-ctx.Done()
			}
			return a.answer(address)
		},
	}
	return a
}

// until reconciles until done returns true, the timeout passes, or no requeue is requested.
func (a *detectorFixture) until(most time.Duration, done func() bool) (took time.Duration) {
	a.Helper()
	began := time.Now()
	for !done() && time.Since(began) < most {
		res, err := a.Reconcile(a.Context(), reconcile.Request{})
		if err != nil {
			a.Fatal(err)
		}
		if res.RequeueAfter == 0 {
			break
		}
		time.Sleep(res.RequeueAfter) // fake clock
	}
	return time.Since(began)
}

// unready marks the target with the given address as not ready. An empty address matches all
// targets.
func (a *detectorFixture) unready(address string) {
	a.Helper()
	list := &v1alpha1.TargetGroupList{}
	if err := a.hub.List(a.Context(), list); err != nil {
		a.Fatal(err)
	}
	for i := range list.Items {
		g := &list.Items[i]
		for j := range g.Spec.Targets {
			if t := &g.Spec.Targets[j]; address == "" || t.Addresses[0] == address {
				t.Ready = new(bool)
			}
		}
		if err := a.hub.Update(a.Context(), g); err != nil {
			a.Fatal(err)
		}
	}
}

func all(answer ProbeResult) func(string) ProbeResult {
	return func(string) ProbeResult { return answer }
}

func TestHealthyNodesAreNotProbed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newDetectorFixture(t, "")
		a.answer = all(ConnectionRefused)
		if a.until(time.Hour, func() bool { return false }) > 0 || a.probes.Load() > 0 {
			t.Errorf("got %d probes, want 0", a.probes.Load())
		}
	})
}

func TestFallbackRequiresAllNodesToRefuse(t *testing.T) {
	but := func(one string, says, others ProbeResult) func(string) ProbeResult {
		return func(address string) ProbeResult {
			if address == one {
				return says
			}
			return others
		}
	}
	none := func(*detectorFixture) {}
	for name, c := range map[string]struct {
		answer func(string) ProbeResult
		given  func(*detectorFixture)
		mode   CheckMode
	}{
		"all refuse":                {all(ConnectionRefused), none, ByPort},
		"all time out":              {all(NoResponse), none, ByHealthz},
		"all unhealthy":             {all(Unhealthy), none, ByHealthz},
		"a ready Node times out":    {but("10.0.1.39", NoResponse, ConnectionRefused), none, ByHealthz},
		"a NotReady Node times out": {but("10.0.1.39", NoResponse, ConnectionRefused), func(a *detectorFixture) { a.unready("10.0.1.39") }, ByPort},
		"a missing Node times out":  {but("10.0.1.39", NoResponse, ConnectionRefused), func(a *detectorFixture) { a.nodes.retained = map[string]bool{"n1-39": true} }, ByPort},
		"none ready, one times out": {but("10.0.1.39", NoResponse, ConnectionRefused), func(a *detectorFixture) { a.unready("") }, ByHealthz},
		"none ready, all refuse":    {all(ConnectionRefused), func(a *detectorFixture) { a.unready("") }, ByPort},
		"one healthy":               {but("10.0.0.20", Healthy, ConnectionRefused), none, ByHealthz},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newDetectorFixture(t, "unhealthy")
				a.answer = c.answer
				c.given(a)
				took := a.until(10*time.Minute, func() bool { return a.nodes.checkMode(nil) != ByHealthz })
				if mode := a.nodes.checkMode(nil); mode != c.mode || len(a.events) != a.enqueued || (a.enqueued == 1) != (c.mode == ByPort) {
					t.Fatalf("got mode %s, %d enqueues, %d events", mode, a.enqueued, len(a.events))
				}
				if c.mode == ByPort && took < (SwitchThreshold-1)*ConfirmInterval {
					t.Errorf("switched too early, after %s", took)
				}
			})
		})
	}
}

func TestFallbackEndsWithHealthyMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newDetectorFixture(t, "unhealthy")
		a.answer = all(ConnectionRefused)
		a.until(time.Hour, func() bool { return a.enqueued > 0 })
		half := func(address string) ProbeResult {
			if address < "10.0.1" {
				return Healthy
			}
			return ConnectionRefused
		}
		for _, answer := range []func(string) ProbeResult{all(ConnectionRefused), all(NoResponse), all(Unhealthy), half} {
			a.answer = answer
			if a.until(10*time.Minute, func() bool { return a.enqueued > 1 }); a.enqueued > 1 {
				t.Fatal("switched back without a healthy majority")
			}
		}
		a.answer = func(address string) ProbeResult {
			if address == "10.0.1.3" { // a dead Node
				return NoResponse
			}
			return half(address)
		}
		if took := a.until(time.Hour, func() bool { return a.enqueued > 1 }); a.nodes.checkMode(nil) != ByHealthz || took < (SwitchThreshold-1)*ConfirmInterval {
			t.Fatalf("%s after %s", a.nodes.checkMode(nil), took)
		}
		reasons := []string{(<-a.events).Reason, (<-a.events).Reason}
		if !slices.Equal(reasons, []string{v1alpha1.ReasonTCPHealthCheckFallback, "AsExpected"}) {
			t.Errorf("unexpected event reasons %q", reasons)
		}
	})
}

// A kube-proxy that goes up and down every 15 seconds must not make the agent switch the Nodes'
// health check type.
func TestCheckModeDoesNotFlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newDetectorFixture(t, "unhealthy")
		began := time.Now()
		a.answer = func(string) ProbeResult {
			if int(time.Since(began)/(15*time.Second))%2 == 0 {
				return ConnectionRefused
			}
			return Healthy
		}
		if a.until(time.Hour, func() bool { return a.enqueued > 0 }); a.enqueued > 0 {
			t.Errorf("changed after %s", time.Since(began))
		}
	})
}

func TestHealthProbe(t *testing.T) {
	port := loopback.Port(nodetargets.DefaultHealthPort)
	ask := newHealthProbe(port)
	address := "127.97.31.1" // not used by other tests
	if a := ask(t.Context(), address); a != ConnectionRefused {
		t.Errorf("closed port: got %d, want ConnectionRefused", a)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if a := ask(ctx, address); a != NoResponse {
		t.Errorf("canceled context: got %d, want NoResponse", a)
	}
	for _, bad := range []string{"no such name.invalid", "256.1.1.1"} {
		if a := ask(t.Context(), bad); a != NoResponse {
			t.Errorf("%s: %d", bad, a)
		}
	}
	l, err := net.Listen("tcp", net.JoinHostPort(address, fmt.Sprint(port)))
	if err != nil {
		t.Fatal(err)
	}
	code := http.StatusOK
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != nodetargets.HealthPath {
			t.Errorf("unexpected request path %s", r.URL.Path)
		}
		w.Header().Set("Location", "http://127.97.31.2:1/")
		w.WriteHeader(code)
	})}
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(l) }()
	for next, want := range map[int]ProbeResult{http.StatusOK: Healthy, http.StatusFound: Healthy, http.StatusServiceUnavailable: Unhealthy, http.StatusNotFound: Unhealthy} {
		code = next
		if a := ask(t.Context(), address); a != want {
			t.Errorf("%d: %d", code, a)
		}
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	<-ended
	mute, err := net.Listen("tcp", net.JoinHostPort(address, fmt.Sprint(port)))
	if err != nil {
		t.Fatal(err)
	}
	if a := ask(t.Context(), address); a != NoResponse {
		t.Errorf("hanging server: got %d, want NoResponse", a)
	}
	if err := mute.Close(); err != nil {
		t.Error(err)
	}
}

func TestApplyRecordsRetainedTargets(t *testing.T) {
	env, _ := newEnv(interceptor.NewClient(newDetectorFixture(t, "").hub, interceptor.Funcs{
		Apply: func(context.Context, client.WithWatch, runtime.ApplyConfiguration, ...client.ApplyOption) error {
			return nil
		},
	}))
	n := &nodes{Env: env, writer: syncer.NewWriter(env)}
	list := &v1alpha1.TargetGroupList{Items: []v1alpha1.TargetGroup{{
		ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: nodetargets.GroupName(0)},
		Spec:       v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: "n1", UID: "u1", Addresses: []string{"10.0.0.1"}}}},
	}}}
	if _, err := n.apply(t.Context(), list); err != nil || !n.isRetained("u1") || n.isRetained("u2") {
		t.Errorf("got error %v, retained %t, %t; want nil, true, false", err, n.isRetained("u1"), n.isRetained("u2"))
	}
}
