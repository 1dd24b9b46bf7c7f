package epoch

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// fixture is a fake hub with one Tenant and one proxy that detected a hub restore.
type fixture struct {
	*testing.T
	*Reconciler
	hub client.Client
}

func newFixture(t *testing.T, tenant *v1alpha1.Tenant, more ...client.Object) *fixture {
	t.Helper()
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{v1alpha1.AddToScheme, coordinationv1.AddToScheme} {
		if err := add(scheme); err != nil {
			t.Fatal(err)
		}
	}
	tenant.Name = "t"
	hub := fake.NewClientBuilder().WithScheme(scheme).WithStatusSubresource(tenant).WithObjects(append(more, tenant)...).Build()
	log := slog.New(slog.DiscardHandler)
	proxies := proxytracker.New(proxytracker.Options{Logger: log, Now: time.Now})
	r := New(Options{Logger: log, Client: hub, Tracker: proxies, Now: time.Now})
	s := &fixture{t, r, hub}
	s.startProxy("p", 4)
	return s
}

// startProxy simulates a new proxy process that detects a hub restore. epoch is the number of
// earlier restores that the proxy reports.
func (s *fixture) startProxy(name string, epoch int64) {
	s.Tracker.SetProxy(&v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.ProxySpec{Pool: "edge"}, Status: v1alpha1.ProxyStatus{
		InstanceID: time.Now().String(), Phase: v1alpha1.ProxyServing, Epoch: epoch,
		Conditions: []metav1.Condition{{Type: v1alpha1.ConditionHubChanged, Status: metav1.ConditionTrue, Reason: v1alpha1.ReasonHubRestored}},
	}})
}

func (s *fixture) renewProxyLease(name string) {
	lease := func(at time.Time) *coordinationv1.Lease {
		return &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: coordinationv1.LeaseSpec{RenewTime: &metav1.MicroTime{Time: at}}}
	}
	s.Tracker.AddInitialLease(lease(time.Now()))
	s.Tracker.SetLease(lease(time.Now().Add(time.Second)))
}

func (s *fixture) reconcileOnce() *v1alpha1.Tenant {
	s.Helper()
	t := &v1alpha1.Tenant{}
	key := client.ObjectKey{Name: "t"}
	if _, err := s.Reconcile(s.Context(), reconcile.Request{NamespacedName: key}); err != nil {
		s.Fatal(err)
	}
	if err := s.hub.Get(s.Context(), key, t); err != nil {
		s.Fatal(err)
	}
	return t
}

func (s *fixture) expectEpochs(t *v1alpha1.Tenant, hub, agent int64, left time.Duration) {
	s.Helper()
	until := ""
	if left != 0 {
		until = deadlineIn(left)
	}
	if state := t.Annotations[v1alpha1.AnnotationRetainUntil]; t.Status.HubEpoch != hub || t.Status.AgentEpoch != agent || state != until {
		s.Fatalf("got hubEpoch %d, agentEpoch %d, deadline %q; want %d, %d, %q", t.Status.HubEpoch, t.Status.AgentEpoch, state, hub, agent, until)
	}
}

func deadlineIn(left time.Duration) string { return time.Now().Add(left).UTC().Format(time.RFC3339) }

// After a hub restore, each agent has a deadline to resync its objects. If the backup contains such
// a deadline from an earlier restore, the manager must set a new one.
func TestRestoreResetsDeadline(t *testing.T) {
	for name, left := range map[string]time.Duration{"expired": -100 * time.Hour, "about to expire": time.Minute, "no deadline": 0, "just set": ResyncTimeout} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tenant := &v1alpha1.Tenant{Status: v1alpha1.TenantStatus{HubEpoch: 4, AgentEpoch: 3}}
				if left != 0 {
					tenant.Annotations = map[string]string{v1alpha1.AnnotationRetainUntil: deadlineIn(left)}
				}
				s := newFixture(t, tenant)
				s.expectEpochs(s.reconcileOnce(), 5, 3, ResyncTimeout)
				// The resync deadline does not move unless the hub is restored again.
				time.Sleep(ResyncTimeout - time.Second)
				s.expectEpochs(s.reconcileOnce(), 5, 3, time.Second)
				time.Sleep(time.Second)
				if state := s.reconcileOnce(); state.Status.AgentEpoch != 5 {
					t.Errorf("agentEpoch did not advance after the deadline: %+v", state)
				}
				s.expectEpochs(s.reconcileOnce(), 5, 5, 0)
			})
		})
	}
}

// After a hub restore, each agent has a deadline to resync its objects. A running agent that misses
// it gets exactly one extension, even if the manager restarts. An agent that does not report its
// progress gets no extension.
func TestLiveAgentEventuallyTimesOut(t *testing.T) {
	for name, c := range map[string]struct {
		epoch string
		want  time.Duration
	}{"with an epoch": {"4", 2 * ResyncTimeout}, "without an epoch": {"", ResyncTimeout}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: v1alpha1.AgentLease, Annotations: map[string]string{v1alpha1.AnnotationEpoch: c.epoch}}}
				s := newFixture(t, &v1alpha1.Tenant{Status: v1alpha1.TenantStatus{HubEpoch: 4, AgentEpoch: 4}}, lease)
				for began := time.Now(); ; time.Sleep(time.Minute) {
					lease.Spec.RenewTime = &metav1.MicroTime{Time: time.Now()}
					if err := s.hub.Update(t.Context(), lease); err != nil {
						t.Fatal(err)
					}
					waited := time.Since(began)
					if waited > 0 && waited%(5*time.Hour) == 0 {
						s.Reconciler = New(s.Options) // Simulate a manager restart.
					}
					state := s.reconcileOnce()
					if over := state.Status.AgentEpoch == 5; over && waited < c.want || !over && waited > c.want+10*time.Minute {
						t.Fatalf("after %s: %+v %v", waited, state.Status, state.Annotations)
					} else if over {
						break
					}
				}
				if state := s.reconcileOnce(); len(state.Annotations) > 0 {
					t.Errorf("got annotations %v, want none", state.Annotations)
				}
			})
		})
	}
}

func TestUnusedProxyPoolCannotRaiseEpoch(t *testing.T) {
	class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "c"}, Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "core"}}}
	s := newFixture(t, &v1alpha1.Tenant{}, class)
	s.expectEpochs(s.reconcileOnce(), 0, 0, 0)
}
