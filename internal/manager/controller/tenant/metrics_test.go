package tenant

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/model/ipam"
	"github.com/prometheus/client_golang/prometheus"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// The agent heartbeat metric uses the manager's clock, not the agent's. It resets when a Tenant is
// recreated with the same name.
func TestAgentHeartbeatMetric(t *testing.T) {
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{clientgoscheme.AddToScheme, clusterv1.AddToScheme, v1alpha1.AddToScheme} {
		if err := add(scheme); err != nil {
			t.Fatal(err)
		}
	}
	now := time.Unix(1000, 0)
	web := func(uid types.UID) *v1alpha1.Tenant {
		return &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "web", UID: uid}}
	}
	lease := func(second int64) *coordinationv1.Lease {
		at := metav1.NewMicroTime(time.Unix(second, 0))
		return &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: "web", Name: v1alpha1.AgentLease}, Spec: coordinationv1.LeaseSpec{RenewTime: &at}}
	}
	c := fake.NewClientBuilder().WithScheme(scheme).WithObjects(systemNamespace()).WithStatusSubresource(&v1alpha1.Tenant{}).
		WithIndex(&clusterv1.LoadBalancer{}, retainedByNamespace, namespaceIfRetained).Build()
	alloc := allocator.New(allocator.Options{Logger: slog.New(slog.DiscardHandler), Client: c, Reader: c, Enqueue: func(ipam.Ref) {}, UsageChanged: func(_, _ []string) {}})
	r := New(Options{Logger: slog.New(slog.DiscardHandler), Client: c, Reader: c, Allocator: alloc, Services: func(string) int { return 0 }, Now: func() time.Time { return now }})
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(NewCollector(r))
	gather := func() (timestamp float64, series int) {
		t.Helper()
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			for _, m := range f.Metric {
				if m.Label[0].GetValue() != "web" {
					t.Errorf("got labels %v, want tenant web", m.Label)
				}
				timestamp, series = m.Gauge.GetValue(), series+1
			}
		}
		return timestamp, series
	}
	do := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	renew := func() error {
		l, next := lease(0), lease(6)
		if err := c.Get(t.Context(), client.ObjectKeyFromObject(l), l); err != nil {
			return err
		}
		l.Spec = next.Spec
		return c.Update(t.Context(), l)
	}
	remove := func() error {
		current := web("")
		if err := c.Get(t.Context(), client.ObjectKeyFromObject(current), current); err != nil {
			return err
		}
		current.Finalizers = nil // Force the deletion.
		if err := c.Update(t.Context(), current); err != nil {
			return err
		}
		return c.Delete(t.Context(), current)
	}
	for _, step := range []struct {
		what   string
		change func() error
		heard  float64
		series int
	}{
		{"no agent", func() error { return c.Create(t.Context(), web("one")) }, 0, 0},
		{"agent connects", func() error { return c.Create(t.Context(), lease(5)) }, 1010, 1}, // The agent's clock is far behind.
		{"no renewal", func() error { return nil }, 1010, 1},
		{"Lease renewed", func() error { return renew() }, 1030, 1},
		{"Tenant recreated", func() error {
			if err := remove(); err != nil {
				return err
			}
			return c.Create(t.Context(), web("two"))
		}, 1040, 1},
		{"Tenant deleted", remove, 0, 0},
	} {
		do(step.change())
		_, err := r.Reconcile(t.Context(), reconcile.Request{NamespacedName: types.NamespacedName{Name: "web"}})
		do(err)
		if timestamp, series := gather(); timestamp != step.heard || series != step.series {
			t.Errorf("%s: got %v in %d series, want %v in %d", step.what, timestamp, series, step.heard, step.series)
		}
		now = now.Add(10 * time.Second)
	}
}

func TestAgentInfoMetricHasOnlyWellFormedVersions(t *testing.T) {
	for reported, want := range map[string]string{"v0.1.0": "v0.1.0", "v1\x1b[2J": "", strings.Repeat("1", 64): ""} {
		lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: "web", Name: v1alpha1.AgentLease}}
		lease.Annotations = map[string]string{v1alpha1.AnnotationVersion: reported}
		c := fake.NewClientBuilder().WithObjects(lease).Build()
		r := New(Options{Client: c, Reader: c, Now: time.Now})
		web := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "web"}}
		if _, err := r.observeAgent(t.Context(), web, &statusInputs{}); err != nil {
			t.Fatal(err)
		}

		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(NewCollector(r))
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, family := range families {
			if family.GetName() == "fairlead_tenant_agent_info" {
				got = family.Metric[0].Label[1].GetValue()
			}
		}
		if got != want {
			t.Errorf("the agent reports %q: got version %q, want %q", reported, got, want)
		}
	}
}
