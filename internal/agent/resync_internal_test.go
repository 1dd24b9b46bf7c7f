package agent

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

// newFakeClients returns a tenant cluster with one Service and an empty hub. The hub fails the
// given number of writes, and reports success for the next write without storing it.
func newFakeClients(t *testing.T, fails int) (tenant, hub client.WithWatch) {
	t.Helper()
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{v1.AddToScheme, clusterv1.AddToScheme, v1alpha1.AddToScheme} {
		if err := add(scheme); err != nil {
			t.Fatal(err)
		}
	}
	s := &v1.Service{}
	s.Namespace, s.Name = key.Namespace, key.Name
	s.Spec = v1.ServiceSpec{Type: v1.ServiceTypeLoadBalancer, Ports: []v1.ServicePort{{Port: 80, NodePort: 31080}}}
	tenant = fake.NewClientBuilder().WithScheme(scheme).WithObjects(s).Build()
	noPods := func(client.Object) []string { return nil }
	hub = fake.NewClientBuilder().WithScheme(scheme).WithIndex(&v1alpha1.TargetGroup{}, podtargets.OwnerIndex, noPods).WithInterceptorFuncs(interceptor.Funcs{
		Apply: func(ctx context.Context, c client.WithWatch, o runtime.ApplyConfiguration, _ ...client.ApplyOption) error {
			fails--
			switch {
			case fails >= 0:
				return errors.New("unreachable")
			case fails == -1:
				return nil
			}
			b, err := json.Marshal(o)
			if err != nil {
				return err
			}
			kind := metav1.TypeMeta{}
			if err := json.Unmarshal(b, &kind); err != nil {
				return err
			}
			made := client.Object(&v1alpha1.TargetGroup{})
			if kind.Kind == "LoadBalancer" {
				made = &clusterv1.LoadBalancer{}
			}
			if err := json.Unmarshal(b, made); err != nil {
				return err
			}
			return c.Create(ctx, made)
		},
	}).Build()
	return tenant, hub
}

func newTestResyncer(t *testing.T, tenant, hub client.Client) *resyncer {
	t.Helper()
	env := newSyncerEnv(tenant, hub)
	sources, err := newSources(nil, Options{Filter: serviceclaim.Filter{Unclassed: true}}, env)
	if err != nil {
		t.Fatal(err)
	}
	return &resyncer{
		sources:   sources,
		registrar: &Registrar{tenant: tenant, hub: hub, namespace: "t", log: env.Log},
		session:   &Session{identity: identity{epoch: 2}}, onSynced: func() {}, log: env.Log,
	}
}

func newSyncerEnv(tenant, hub client.Client) *syncer.Env {
	return &syncer.Env{
		Tenant: tenant, TenantLive: tenant, Hub: hub, HubLive: hub, Namespace: "t", Defaults: &defaults{},
		HubAccess: syncer.NewHubAccess(hub),
		Emit:      func(syncer.Event) {}, Log: slog.New(slog.DiscardHandler), Metrics: syncer.NewMetrics("t"),
	}
}

func TestEpochRecordedAfterResync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tenant, hub := newFakeClients(t, 3)
		noted := 0
		e := newTestResyncer(t, tenant, hub)
		e.onSynced = func() {
			noted++
			for _, o := range []client.Object{
				&clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: hubname.For(key)}},
				&v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: v1alpha1.TargetsNodes + "-0"}},
			} {
				if err := hub.Get(t.Context(), client.ObjectKeyFromObject(o), o); err != nil {
					t.Errorf("epoch was recorded before the object existed: %v", err)
				}
			}
		}
		if err := e.Start(t.Context()); err != nil || noted != 1 || e.session.syncedEpoch.Load() != 2 {
			t.Errorf("got %d callbacks, epoch %d, error %v; want 1, 2, nil", noted, e.session.syncedEpoch.Load(), err)
		}
		if err := e.Start(t.Context()); err != nil || noted != 1 {
			t.Errorf("second Start was not a no-op: %v", err)
		}
	})
}

// Invalid and over-quota objects do not block a resync. Other errors are retried with backoff.
func TestResyncIgnoresPermanentErrors(t *testing.T) {
	some := schema.GroupResource{Resource: "some"}
	full := apierrors.NewForbidden(some, "x", errors.New("exceeded quota: fairlead, requested: count/some=1, used: count/some=12, limited: count/some=12"))
	for _, c := range []struct {
		name, kind string
		err        error
		noted      int64
	}{
		{"LoadBalancer quota exceeded", "LoadBalancer", full, 2},
		{"TargetGroup quota exceeded", "TargetGroup", full, 2},
		{"an invalid LoadBalancer", "LoadBalancer", apierrors.NewInvalid(schema.GroupKind{}, "x", nil), 2},
		{"quota status unknown", "LoadBalancer", apierrors.NewForbidden(some, "x", errors.New("status unknown for quota: fairlead")), 0},
		{"forbidden", "TargetGroup", apierrors.NewForbidden(some, "x", errors.New("no")), 0},
		{"hub unreachable", "LoadBalancer", errors.New("unreachable"), 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tenant, hub := newFakeClients(t, -1)
				tries := 0
				e := newTestResyncer(t, tenant, interceptor.NewClient(hub, interceptor.Funcs{
					Apply: func(ctx context.Context, to client.WithWatch, o runtime.ApplyConfiguration, _ ...client.ApplyOption) error {
						b, err := json.Marshal(o)
						if err != nil {
							return err
						}
						kind := metav1.TypeMeta{}
						if err := json.Unmarshal(b, &kind); err != nil || kind.Kind != c.kind {
							return errors.Join(err, to.Apply(ctx, o))
						}
						tries++
						return c.err
					},
				}))
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				if err := e.Start(ctx); err != nil || e.session.syncedEpoch.Load() != c.noted {
					t.Errorf("got synced epoch %d, error %v", e.session.syncedEpoch.Load(), err)
				}
				if tries < 1 || tries > 70 || c.noted == 0 && tries < 60 {
					t.Errorf("unexpected number of attempts in an hour: %d", tries)
				}
			})
		})
	}
}

func TestSessionValidate(t *testing.T) {
	b := &Session{identity: identity{clusterUID: "c", hubUID: "h", boundUID: "c", epoch: 2}}
	for _, c := range []struct {
		name string
		now  identity
		want error
	}{
		{"nothing", b.identity, nil},
		{"the Tenant's binding was lost", identity{clusterUID: "c", hubUID: "h", epoch: 2}, nil},
		{"hub UID unknown", identity{clusterUID: "c", boundUID: "c", epoch: 2}, nil},
		{"older epoch", identity{clusterUID: "c", hubUID: "h", boundUID: "c"}, nil},
		{"tenant cluster replaced", identity{clusterUID: "x", hubUID: "h", boundUID: "c", epoch: 2}, errClusterReplaced},
		{"Tenant rebound", identity{clusterUID: "c", hubUID: "h", boundUID: "x", epoch: 2}, errTenantRebound},
		{"hub replaced", identity{clusterUID: "c", hubUID: "x", boundUID: "c", epoch: 2}, errHubReplaced},
		{"a new epoch", identity{clusterUID: "c", hubUID: "h", boundUID: "c", epoch: 3}, errNewEpoch},
	} {
		if got := b.validate(c.now); !errors.Is(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
