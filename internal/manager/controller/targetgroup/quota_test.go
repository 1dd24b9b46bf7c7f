package targetgroup

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/util/workqueue"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// fixture runs a Reconciler on the TargetGroups of one Tenant.
type fixture struct {
	*testing.T
	client.Client
	*Reconciler
	queue workqueue.TypedRateLimitingInterface[reconcile.Request]
}

// immediateQueue is a work queue that ignores delays.
type immediateQueue struct {
	workqueue.TypedRateLimitingInterface[reconcile.Request]
}

func (q immediateQueue) AddAfter(key reconcile.Request, _ time.Duration) { q.Add(key) }

func newFixture(t *testing.T) *fixture {
	t.Helper()
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{clusterv1.AddToScheme, v1alpha1.AddToScheme} {
		if err := add(scheme); err != nil {
			t.Fatal(err)
		}
	}
	c := fake.NewClientBuilder().WithScheme(scheme).WithStatusSubresource(&v1alpha1.TargetGroup{}).
		WithIndex(&v1alpha1.Tenant{}, kube.TenantByNamespace, func(o client.Object) []string { return []string{o.GetName()} }).Build()
	b := &fixture{T: t, Client: c, queue: immediateQueue{workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[reconcile.Request]())}}
	b.Reconciler = &Reconciler{Client: c, Tracker: proxytracker.New(proxytracker.Options{Now: time.Now}), Versions: kube.NewVersions(), Queue: &kube.Queue{}, Now: time.Now}
	t.Cleanup(b.queue.ShutDown)
	if err := b.Queue.Start(t.Context(), b.queue); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *fixture) must(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// setQuota sets the Tenant's target quota and reconciles the named group.
func (b *fixture) setQuota(n int32, group string) {
	b.Helper()
	t := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "prod"}, Spec: v1alpha1.TenantSpec{TargetCIDRs: []string{"10.0.0.0/8"}}}
	err := b.Get(b.Context(), client.ObjectKeyFromObject(t), t)
	t.Spec.Quota = &v1alpha1.TenantQuota{Targets: ptr.To(n)}
	if client.IgnoreNotFound(err) == nil && err != nil {
		b.must(b.Create(b.Context(), t))
	} else {
		b.must(err)
		b.must(b.Update(b.Context(), t))
	}
	b.reconcileAll(group)
}

// setGroup creates or updates a TargetGroup, and then runs the reconciler. With no targets, it
// deletes the group instead.
func (b *fixture) setGroup(name string, targets ...string) {
	b.Helper()
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: name}}
	err := b.Get(b.Context(), client.ObjectKeyFromObject(g), g)
	g.Spec.Targets = nil
	for _, x := range targets {
		g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: x, UID: x, Addresses: []string{"10.0.0." + x[1:]}})
	}
	switch {
	case err != nil:
		b.must(client.IgnoreNotFound(err))
		b.must(b.Create(b.Context(), g))
	case len(targets) == 0:
		b.must(b.Delete(b.Context(), g))
	default:
		b.must(b.Update(b.Context(), g))
	}
	b.reconcileAll(name)
}

// reconcileAll enqueues a group and reconciles until the queue is empty.
func (b *fixture) reconcileAll(name string) {
	b.Helper()
	b.Queue.Add("prod", name)
	for n := 0; b.queue.Len() > 0; n++ {
		if n > 50 {
			b.Fatal("queue is not empty after 50 reconciles")
		}
		key, _ := b.queue.Get()
		_, err := b.Reconcile(b.Context(), key)
		b.queue.Done(key)
		b.must(err)
	}
}

// expectQuota checks which targets of a group are within the quota and which are reported as
// exceeding it.
func (b *fixture) expectQuota(name, within, out string) {
	b.Helper()
	g := &v1alpha1.TargetGroup{}
	b.must(b.Get(b.Context(), client.ObjectKey{Namespace: "prod", Name: name}, g))
	var got []string
	for _, x := range g.Status.WithinQuota {
		uid, _, _ := strings.Cut(x, "/")
		got = append(got, uid)
	}
	c := meta.FindStatusCondition(g.Status.Conditions, v1alpha1.ConditionAccepted)
	left := strings.Fields(out)
	ok := slices.Equal(got, strings.Fields(within)) && (c.Status == metav1.ConditionTrue) == (len(left) == 0)
	for _, x := range left {
		ok = ok && c.Reason == clusterv1.ReasonQuotaExceeded && strings.Contains(c.Message, `"`+x+`"`)
	}
	if !ok {
		b.Errorf("%s: got %q within quota and condition %+v, want %q within and %q over quota", name, got, c, within, out)
	}
}

func TestStatusReportsTargetsOverQuota(t *testing.T) {
	b := newFixture(t)
	b.setQuota(3, "none")
	b.setGroup("local", "n2", "n3")
	b.setGroup("nodes-0", "n2", "n3", "n4")
	b.expectQuota("local", "n2 n3", "")
	b.expectQuota("nodes-0", "n2 n3 n4", "")
	b.setGroup("nodes-0", "n1", "n2", "n3", "n4")
	b.expectQuota("nodes-0", "n2 n3 n4", "n1")
	b.setQuota(1, "nodes-0") // Lowering the quota does not evict targets.
	b.expectQuota("nodes-0", "n2 n3 n4", "n1")
	b.expectQuota("local", "n2 n3", "")
	b.setGroup("more", "n5")
	b.expectQuota("more", "", "n5")
	b.setQuota(4, "more") // The extra quota goes to the group whose name sorts first.
	b.expectQuota("nodes-0", "n2 n3 n4", "n1")
	b.expectQuota("more", "n5", "")
	b.setGroup("more")
	b.expectQuota("nodes-0", "n1 n2 n3 n4", "")
}

func TestStatusKeepsFirstSeenTimes(t *testing.T) {
	b := newFixture(t)
	b.setQuota(2, "none")
	b.Now = func() time.Time { return time.UnixMilli(1) }
	b.setGroup("nodes", "n1", "n2")
	b.Now = func() time.Time { return time.UnixMilli(2) }
	b.setGroup("nodes", "n2", "n3", "n4")
	g := &v1alpha1.TargetGroup{}
	b.must(b.Get(b.Context(), client.ObjectKey{Namespace: "prod", Name: "nodes"}, g))
	if want := map[string]int64{"10.0.0.2": 1, "10.0.0.3": 2}; g.Status.Tenant != "prod" || !maps.Equal(g.Status.FirstSeen, want) {
		t.Errorf("got %+v, want Tenant prod and firstSeen %v", g.Status, want)
	}
}
