package machine

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/proxystate"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

type leaseReader struct {
	client.Reader
	lease *coordinationv1.Lease
	err   error
}

func (r *leaseReader) Get(_ context.Context, _ client.ObjectKey, o client.Object, _ ...client.GetOption) error {
	if r.err != nil {
		return r.err
	}
	r.lease.DeepCopyInto(o.(*coordinationv1.Lease))
	return nil
}

// The agent considers a manager active as long as the manager renews its Lease, even if their
// clocks differ.
func TestManagerDetectorFollowsLease(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	held := func(by string, at time.Time) *leaseReader {
		renewed := metav1.NewMicroTime(at)
		return &leaseReader{lease: &coordinationv1.Lease{Spec: coordinationv1.LeaseSpec{HolderIdentity: &by, RenewTime: &renewed}}}
	}
	none := &leaseReader{err: apierrors.NewNotFound(coordinationv1.Resource("leases"), v1alpha1.ManagerLease)}
	hidden := &leaseReader{err: apierrors.NewForbidden(coordinationv1.Resource("leases"), v1alpha1.ManagerLease, nil)}
	unreachable := &leaseReader{err: errors.New("unreachable")}
	early := now.Add(-time.Hour)
	type step struct {
		after   time.Duration
		is      *leaseReader
		still   bool
		changed bool
	}
	for name, steps := range map[string][]step{
		"none":                      {{0, none, false, true}, {managerPollInterval, none, false, false}},
		"Lease deleted":             {{0, held("m", now), true, true}, {managerPollInterval, held("m", now.Add(time.Second)), true, false}, {managerPollInterval, none, false, true}},
		"Lease released":            {{0, held("m", now), true, true}, {managerPollInterval, held("", now), false, true}},
		"Lease expires":             {{0, held("m", now), true, true}, {proxystate.LeaseTimeout - 1, held("m", now), true, false}, {1, held("m", now), false, true}},
		"Lease already expired":     {{0, held("m", early), false, true}, {managerPollInterval, held("m", early), false, false}},
		"manager's clock is behind": {{0, held("m", early), false, true}, {managerPollInterval, held("m", early.Add(time.Second)), true, true}},
		"manager's clock is ahead":  {{0, held("m", now.Add(time.Hour)), true, true}, {proxystate.LeaseTimeout, held("m", now.Add(time.Hour)), false, true}},
		"later read fails":          {{0, held("m", now), true, true}, {2 * proxystate.LeaseTimeout, unreachable, true, false}, {1, none, false, true}},
		"first read fails":          {{0, unreachable, true, false}, {1, unreachable, true, false}, {1, none, false, true}},
		"read forbidden":            {{0, hidden, false, true}, {1, hidden, false, false}},
		"leader changes":            {{0, held("m", now), true, true}, {1, held("n", now.Add(time.Second)), true, true}},
	} {
		at := now
		b := newManagerDetector(nil, slog.New(slog.DiscardHandler))
		b.now = func() time.Time { return at }
		for i, s := range steps {
			at, b.tenant = at.Add(s.after), s.is
			changed := b.poll(t.Context())
			if reason, _ := b.pauseReason(); (reason != "") != s.still || changed != s.changed {
				t.Errorf("%s, step %d: %q, changed %v", name, i, reason, changed)
			}
		}
	}
}

// While a Fairlead manager runs in the management cluster, the agent must not sync LoadBalancers to
// the hub. It only reports that syncing is paused.
func TestActiveManagerPausesMirroring(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := clusterv1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "clusters", Name: "api", Generation: 3}, Spec: clusterv1.LoadBalancerSpec{ClusterName: "prod"}}
	here := fake.NewClientBuilder().WithScheme(scheme).WithStatusSubresource(l).WithObjects(l).Build()
	b := newManagerDetector(nil, slog.New(slog.DiscardHandler))
	r := &adapter{Env: &syncer.Env{Tenant: here, Log: b.log, Metrics: syncer.NewMetrics("mgmt")}, managers: b} // any hub access panics on the nil client
	is := &clusterv1.LoadBalancer{}
	look := func() *metav1.Condition {
		t.Helper()
		again, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: types.NamespacedName{Namespace: "clusters", Name: "api"}})
		if err != nil || again.RequeueAfter <= 0 || again.RequeueAfter > managerPollInterval {
			t.Fatalf("%+v, %v", again, err)
		}
		if err := here.Get(t.Context(), client.ObjectKeyFromObject(l), is); err != nil {
			t.Fatal(err)
		}
		return meta.FindStatusCondition(is.Status.Conditions, clusterv1.ConditionMirrored)
	}
	if c := look(); c != nil || len(is.Finalizers) > 0 {
		t.Errorf("got condition %+v before the first poll, want none", c)
	}
	b.polled, b.leader = true, "m"
	c := look()
	if c == nil || c.Status != metav1.ConditionFalse || c.Reason != clusterv1.ReasonReconciliationPaused || c.ObservedGeneration != 3 || len(is.Finalizers) > 0 {
		t.Errorf("got condition %+v, want ReconciliationPaused", c)
	}
	version := is.ResourceVersion
	if look(); is.ResourceVersion != version {
		t.Error("unchanged status was written again")
	}
}
