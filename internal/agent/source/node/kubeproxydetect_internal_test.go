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
	"fairlead.dev/fairlead/internal/agent/syncer"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// detectorFixture runs a kubeProxyDetector over two Node groups with fake probe results. Use it
// inside synctest.
type asked struct {
	*testing.T
	*checking
	hub    client.WithWatch
	events chan syncer.Event
	answer func(address string) Answer
	asked  atomic.Int64
	woken  int
}

func newAsked(t *testing.T, state string) *asked {
	t.Helper()
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	a := &asked{T: t}
	var objects []client.Object
	for index := range 2 {
		g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: GroupName(index)}}
		for i := range 40 {
			name := fmt.Sprintf("n%d-%d", index, i)
			g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: name, UID: name, Addresses: []string{fmt.Sprintf("10.0.%d.%d", index, i)}})
			g.Status.Targets = append(g.Status.Targets, v1alpha1.MemberStatus{Name: name, State: state})
		}
		objects = append(objects, g)
	}
	a.hub = fake.NewClientBuilder().WithScheme(scheme).WithObjects(objects...).Build()
	env, events := newEnv(a.hub)
	a.events = events
	a.checking = &checking{
		Env:   env,
		nodes: &nodes{wake: func() { a.woken++ }},
		ask: func(ctx context.Context, address string) Answer {
			a.asked.Add(1)
			if a.answer(address) == Silent {
				<-ctx.Done()
			}
			return a.answer(address)
		},
	}
	return a
}

// until reconciles until done returns true, the timeout passes, or no requeue is requested.
func (a *asked) until(most time.Duration, done func() bool) (took time.Duration) {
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
func (a *asked) unready(address string) {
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

func all(answer Answer) func(string) Answer {
	return func(string) Answer { return answer }
}

func TestNodesAreAskedWhereTheHubFindsAllUnwell(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAsked(t, "")
		a.answer = all(Refused)
		if a.until(time.Hour, func() bool { return false }) > 0 || a.asked.Load() > 0 {
			t.Errorf("got %d probes, want 0", a.asked.Load())
		}
	})
}

func TestChecksFollowWhatAllNodesSay(t *testing.T) {
	but := func(one string, says, others Answer) func(string) Answer {
		return func(address string) Answer {
			if address == one {
				return says
			}
			return others
		}
	}
	none := func(*asked) {}
	for name, c := range map[string]struct {
		answer func(string) Answer
		given  func(*asked)
		way    Way
	}{
		"all refuse":                {all(Refused), none, ByPort},
		"all time out":              {all(Silent), none, ByHealthz},
		"all unhealthy":             {all(Sick), none, ByHealthz},
		"a ready Node times out":    {but("10.0.1.39", Silent, Refused), none, ByHealthz},
		"a NotReady Node times out": {but("10.0.1.39", Silent, Refused), func(a *asked) { a.unready("10.0.1.39") }, ByPort},
		"a missing Node times out":  {but("10.0.1.39", Silent, Refused), func(a *asked) { a.nodes.kept = map[string]bool{"n1-39": true} }, ByPort},
		"none ready, one times out": {but("10.0.1.39", Silent, Refused), func(a *asked) { a.unready("") }, ByHealthz},
		"none ready, all refuse":    {all(Refused), func(a *asked) { a.unready("") }, ByPort},
		"one healthy":               {but("10.0.0.20", Well, Refused), none, ByHealthz},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newAsked(t, "unhealthy")
				a.answer = c.answer
				c.given(a)
				took := a.until(10*time.Minute, func() bool { return a.nodes.checkedBy(nil) != ByHealthz })
				if way := a.nodes.checkedBy(nil); way != c.way || len(a.events) != a.woken || (a.woken == 1) != (c.way == ByPort) {
					t.Fatalf("got mode %s, %d enqueues, %d events", way, a.woken, len(a.events))
				}
				if c.way == ByPort && took < (Rounds-1)*Pause {
					t.Errorf("switched too early, after %s", took)
				}
			})
		})
	}
}

func TestChecksGoBackWhereMostNodesAreWell(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAsked(t, "unhealthy")
		a.answer = all(Refused)
		a.until(time.Hour, func() bool { return a.woken > 0 })
		half := func(address string) Answer {
			if address < "10.0.1" {
				return Well
			}
			return Refused
		}
		for _, answer := range []func(string) Answer{all(Refused), all(Silent), all(Sick), half} {
			a.answer = answer
			if a.until(10*time.Minute, func() bool { return a.woken > 1 }); a.woken > 1 {
				t.Fatal("switched back without a healthy majority")
			}
		}
		a.answer = func(address string) Answer {
			if address == "10.0.1.3" { // a dead Node
				return Silent
			}
			return half(address)
		}
		if took := a.until(time.Hour, func() bool { return a.woken > 1 }); a.nodes.checkedBy(nil) != ByHealthz || took < (Rounds-1)*Pause {
			t.Fatalf("%s after %s", a.nodes.checkedBy(nil), took)
		}
		reasons := []string{(<-a.events).Reason, (<-a.events).Reason}
		if !slices.Equal(reasons, []string{v1alpha1.ReasonTCPHealthCheckFallback, "AsExpected"}) {
			t.Errorf("unexpected event reasons %q", reasons)
		}
	})
}

// A kube-proxy that flaps faster than the confirmation rounds does not change the mode.
func TestChecksDontFlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAsked(t, "unhealthy")
		began := time.Now()
		a.answer = func(string) Answer {
			if int(time.Since(began)/(15*time.Second))%2 == 0 {
				return Refused
			}
			return Well
		}
		if a.until(time.Hour, func() bool { return a.woken > 0 }); a.woken > 0 {
			t.Errorf("changed after %s", time.Since(began))
		}
	})
}

func TestAskHealth(t *testing.T) {
	ask := askHealth()
	address := "127.97.31.1" // not used by other tests
	if a := ask(t.Context(), address); a != Refused {
		t.Errorf("closed port: got %d, want ConnectionRefused", a)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if a := ask(ctx, address); a != Silent {
		t.Errorf("canceled context: got %d, want NoResponse", a)
	}
	for _, bad := range []string{"no such name.invalid", "256.1.1.1"} {
		if a := ask(t.Context(), bad); a != Silent {
			t.Errorf("%s: %d", bad, a)
		}
	}
	l, err := net.Listen("tcp", net.JoinHostPort(address, fmt.Sprint(HealthPort)))
	if err != nil {
		t.Fatal(err)
	}
	code := http.StatusOK
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != HealthPath {
			t.Errorf("unexpected request path %s", r.URL.Path)
		}
		w.Header().Set("Location", "http://127.97.31.2:1/")
		w.WriteHeader(code)
	})}
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(l) }()
	for next, want := range map[int]Answer{http.StatusOK: Well, http.StatusFound: Well, http.StatusServiceUnavailable: Sick, http.StatusNotFound: Sick} {
		code = next
		if a := ask(t.Context(), address); a != want {
			t.Errorf("%d: %d", code, a)
		}
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
	<-ended
	mute, err := net.Listen("tcp", net.JoinHostPort(address, fmt.Sprint(HealthPort)))
	if err != nil {
		t.Fatal(err)
	}
	if a := ask(t.Context(), address); a != Silent {
		t.Errorf("hanging server: got %d, want NoResponse", a)
	}
	if err := mute.Close(); err != nil {
		t.Error(err)
	}
}

func TestARoundKnowsWhatIsHeld(t *testing.T) {
	env, _ := newEnv(interceptor.NewClient(newAsked(t, "").hub, interceptor.Funcs{
		Apply: func(context.Context, client.WithWatch, runtime.ApplyConfiguration, ...client.ApplyOption) error {
			return nil
		},
	}))
	n := &nodes{Env: env, writer: syncer.NewWriter(env)}
	list := &v1alpha1.TargetGroupList{Items: []v1alpha1.TargetGroup{{
		ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: GroupName(0)},
		Spec:       v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: "n1", UID: "u1", Addresses: []string{"10.0.0.1"}}}},
	}}}
	if _, err := n.apply(t.Context(), list); err != nil || !n.holds("u1") || n.holds("u2") {
		t.Errorf("got error %v, retained %t, %t; want nil, true, false", err, n.holds("u1"), n.holds("u2"))
	}
}
