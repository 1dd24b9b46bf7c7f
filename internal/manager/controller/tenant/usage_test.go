package tenant

import (
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/watchhealth"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/model/ipam"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

func systemNamespace() *corev1.Namespace {
	return &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: metav1.NamespaceSystem, UID: "hub"}}
}

// If a Tenant's resource usage changes constantly, the manager writes it to the Tenant's status
// about every 15 seconds, and always writes the final value.
func TestUsageWritesAreRateLimited(t *testing.T) {
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{clientgoscheme.AddToScheme, clusterv1.AddToScheme, v1alpha1.AddToScheme} {
		if err := add(scheme); err != nil {
			t.Fatal(err)
		}
	}
	writes, now := 0, time.Unix(1000, 0)
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "web", UID: "uid"}}
	c := fake.NewClientBuilder().WithScheme(scheme).WithObjects(tenant, systemNamespace()).WithStatusSubresource(&v1alpha1.Tenant{}).
		WithIndex(&clusterv1.LoadBalancer{}, retainedByNamespace, namespaceIfRetained).
		WithInterceptorFuncs(interceptor.Funcs{SubResourcePatch: func(ctx context.Context, c client.Client, sub string, o client.Object, p client.Patch, opts ...client.SubResourcePatchOption) error {
			writes++
			return c.SubResource(sub).Patch(ctx, o, p, opts...)
		}}).Build()
	alloc := allocator.New(allocator.Options{Logger: slog.New(slog.DiscardHandler), Client: c, Reader: c, Enqueue: func(ipam.Ref) {}, UsageChanged: func(_, _ []string) {}})
	r := New(Options{Logger: slog.New(slog.DiscardHandler), Client: c, Reader: c, Allocator: alloc, Services: func(string) int { return 0 }, Now: func() time.Time { return now }})
	reconciled := func() time.Duration {
		t.Helper()
		result, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: types.NamespacedName{Name: "web"}})
		if err != nil {
			t.Fatal(err)
		}
		return result.RequeueAfter
	}
	a := netip.MustParseAddr("10.0.0.1")
	requeueAfter := reconciled()
	writes = 0
	const seconds = 118
	for range seconds {
		a = a.Next()
		alloc.Observe(&v1alpha1.Address{
			ObjectMeta: metav1.ObjectMeta{Name: ipam.AddressName(a), UID: types.UID(a.String()), ResourceVersion: "1"},
			Spec: v1alpha1.AddressSpec{Address: a.String(), Pool: "public", Phase: v1alpha1.AddressAllocated,
				Holders: []v1alpha1.Holder{{Namespace: "web", Name: "lb-" + a.String(), Ports: []string{"TCP/80"}}}},
		})
		for range 5 { // Status writes trigger additional reconciles.
			now = now.Add(200 * time.Millisecond)
			requeueAfter = reconciled()
		}
	}
	if writes > 12 {
		t.Errorf("got %d writes in %d s, want at most 12", writes, seconds)
	}
	if requeueAfter <= 0 || requeueAfter > maxUsageInterval {
		t.Fatalf("got RequeueAfter %s, want a requeue within maxUsageInterval", requeueAfter)
	}
	now = now.Add(requeueAfter)
	reconciled()
	got := &v1alpha1.Tenant{}
	if err := c.Get(t.Context(), types.NamespacedName{Name: "web"}, got); err != nil {
		t.Fatal(err)
	}
	if u := got.Status.Usage; u == nil || u.Addresses != seconds {
		t.Errorf("usage is %+v, want %d addresses", u, seconds)
	}
}

// A tenant can write anything into its agent's Lease annotations. The manager must validate them,
// because it copies them into the Tenant's status and into a command that it suggests to
// administrators.
func TestLeaseAnnotationsAreValidated(t *testing.T) {
	const good = "11111111-2222-3333-4444-555555555555"
	long := strings.Repeat("x", 65)
	for name, c := range map[string]struct {
		bound, uid, version, refused string
		want, agent, reason          string
	}{
		"first contact":                     {uid: good, version: "v1.2.3-0.20260102030405-abcdefabcdef+dirty", want: good, agent: "v1.2.3-0.20260102030405-abcdefabcdef+dirty", reason: v1alpha1.ReasonAgentConnected},
		"a UID that is too long":            {uid: long, version: "v1", reason: v1alpha1.ReasonWaitingForAgent},
		"a UID that is a command":           {uid: "$(reboot)", reason: v1alpha1.ReasonWaitingForAgent},
		"a version that is too long":        {uid: good, version: long, want: good, reason: v1alpha1.ReasonAgentConnected},
		"a version with control characters": {uid: good, version: "v1\x1b[2J", want: good, reason: v1alpha1.ReasonAgentConnected},
		"a rejected UID that is a command":  {bound: good, uid: good, refused: "x;reboot", want: good, reason: v1alpha1.ReasonAgentConnected},
		"another's":                         {bound: good, uid: good, refused: "uid-2", want: good, reason: v1alpha1.ReasonClusterUIDMismatch},
		"bound to an invalid UID":           {bound: long, uid: good, reason: v1alpha1.ReasonClusterUIDMismatch},
	} {
		tn := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "web"}}
		if c.bound != "" {
			tn.Annotations = map[string]string{v1alpha1.AnnotationClusterUID: c.bound}
		}
		lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{v1alpha1.AnnotationClusterUID: c.uid, v1alpha1.AnnotationVersion: c.version}}}
		s := buildStatus(statusInputs{tenant: tn, owned: true, lease: lease, rejectedCluster: c.refused})
		cond := meta.FindStatusCondition(s.Conditions, v1alpha1.ConditionAgentConnected)
		if s.ClusterUID != c.want || s.AgentVersion != c.agent || cond.Reason != c.reason || strings.ContainsAny(cond.Message, "$\x1b") || strings.Contains(cond.Message, ";reboot") || strings.Contains(cond.Message, long) {
			t.Errorf("%s: %q, %q, %+v", name, s.ClusterUID, s.AgentVersion, cond)
		}
	}
}

func TestFailingWatchesDegradeTenant(t *testing.T) {
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "web"}}
	degradedWith := func(kinds string) *metav1.Condition {
		lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Annotations: map[string]string{watchhealth.Annotation: kinds}}}
		tenant.Status = buildStatus(statusInputs{tenant: tenant, owned: true, lease: lease})
		return meta.FindStatusCondition(tenant.Status.Conditions, clusterv1.ConditionDegraded)
	}

	got := degradedWith("HTTPRoute,$(reboot),Service")
	if got == nil || got.Reason != watchhealth.ReasonWatchFailing || !strings.Contains(got.Message, ": HTTPRoute, Service.") {
		t.Fatalf("got %+v, want a condition that names only the two kinds", got)
	}
	if got := degradedWith(""); got.Status != metav1.ConditionFalse {
		t.Errorf("got %+v after the recovery, want a false condition", got)
	}
}

func TestExpiredLeaseStaysExpiredAfterRestart(t *testing.T) {
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "web", UID: "uid"}}
	tenant.Status.Conditions = []metav1.Condition{{Type: v1alpha1.ConditionAgentConnected, Reason: v1alpha1.ReasonAgentLeaseExpired}}
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: tenant.NamespaceName(), Name: v1alpha1.AgentLease}}
	api := fake.NewClientBuilder().WithObjects(lease).Build()
	r := &Reconciler{Options: Options{Client: api, Now: time.Now}, agents: map[string]heartbeats{}}

	isExpired := func() bool {
		var inputs statusInputs
		if _, err := r.observeAgent(t.Context(), tenant, &inputs); err != nil {
			t.Fatal(err)
		}
		return inputs.leaseExpired
	}
	if !isExpired() {
		t.Error("a new manager takes the agent for connected")
	}

	lease.Spec.RenewTime = new(metav1.NowMicro())
	if err := api.Update(t.Context(), lease); err != nil {
		t.Fatal(err)
	}
	if isExpired() {
		t.Error("the Lease is still expired after its renewal")
	}
}
