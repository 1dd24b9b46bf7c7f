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

// asked is a checking over two groups of Nodes, in a bubble's time, whose Nodes answer as the test says.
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

// until reconciles as often as it asks for it, or for so long.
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
		time.Sleep(res.RequeueAfter) // of the bubble's clock
	}
	return time.Since(began)
}

// unready has the target of an address say that its Node isn't ready; of none: each.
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
			t.Errorf("%d were asked", a.asked.Load())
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
		"all refuse": {all(Refused), none, ByPort},
		"all are silent: the agent doesn't reach them": {all(Silent), none, ByHealthz},
		"all are sick":                                        {all(Sick), none, ByHealthz},
		"one that is ready is silent":                         {but("10.0.1.39", Silent, Refused), none, ByHealthz},
		"one that isn't ready is silent":                      {but("10.0.1.39", Silent, Refused), func(a *asked) { a.unready("10.0.1.39") }, ByPort},
		"one whose Node is missing is silent":                 {but("10.0.1.39", Silent, Refused), func(a *asked) { a.nodes.kept = map[string]bool{"n1-39": true} }, ByPort},
		"none is ready, and one is silent":                    {but("10.0.1.39", Silent, Refused), func(a *asked) { a.unready("") }, ByHealthz},
		"none is ready, as without a network, and all refuse": {all(Refused), func(a *asked) { a.unready("") }, ByPort},
		"one is well":                                         {but("10.0.0.20", Well, Refused), none, ByHealthz},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newAsked(t, "unhealthy")
				a.answer = c.answer
				c.given(a)
				took := a.until(10*time.Minute, func() bool { return a.nodes.checkedBy(nil) != ByHealthz })
				if way := a.nodes.checkedBy(nil); way != c.way || len(a.events) != a.woken || (a.woken == 1) != (c.way == ByPort) {
					t.Fatalf("%s, woken %d times, %d events", way, a.woken, len(a.events))
				}
				if c.way == ByPort && took < (Rounds-1)*Pause {
					t.Errorf("decided in %s", took)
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
				t.Fatal("it went back")
			}
		}
		a.answer = func(address string) Answer {
			if address == "10.0.1.3" { // that is dead by now
				return Silent
			}
			return half(address)
		}
		if took := a.until(time.Hour, func() bool { return a.woken > 1 }); a.nodes.checkedBy(nil) != ByHealthz || took < (Rounds-1)*Pause {
			t.Fatalf("%s after %s", a.nodes.checkedBy(nil), took)
		}
		reasons := []string{(<-a.events).Reason, (<-a.events).Reason}
		if !slices.Equal(reasons, []string{v1alpha1.ReasonCheckedByPort, "AsExpected"}) {
			t.Errorf("it told %q", reasons)
		}
	})
}

// A kube-proxy that comes and goes costs no more than a change each way in its rounds, and one that comes and goes faster none.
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

// What the network answers, on real sockets.
func TestAskHealth(t *testing.T) {
	ask := askHealth()
	address := "127.97.31.1" // nobody else's
	if a := ask(t.Context(), address); a != Refused {
		t.Errorf("where nobody listens: %d", a)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if a := ask(ctx, address); a != Silent {
		t.Errorf("without time: %d", a)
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
			t.Errorf("asked for %s", r.URL.Path)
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
		t.Errorf("of one that never answers: %d", a)
	}
	if err := mute.Close(); err != nil {
		t.Error(err)
	}
}

// A target that is held is known as such by the round that holds it.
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
		t.Errorf("%v, held: %t, %t", err, n.holds("u1"), n.holds("u2"))
	}
}
