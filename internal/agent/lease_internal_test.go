package agent

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/util/backoff"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

func TestLeaseRenewalReadsOnlyChangedObjects(t *testing.T) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	cached := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: "nodes", UID: "nodes", ResourceVersion: "5"}}
	reads := 0
	countReads := func(ctx context.Context, c client.WithWatch, key client.ObjectKey, o client.Object, _ ...client.GetOption) error {
		if key.Name == cached.Name {
			reads++
		}
		return c.Get(ctx, key, o)
	}
	api := fake.NewClientBuilder().WithScheme(scheme).WithObjects(cached).WithInterceptorFuncs(interceptor.Funcs{Get: countReads}).Build()
	l := &leaseRenewer{
		registrar: &Registrar{tenant: api, hub: api, namespace: "t"},
		session:   &Session{},
		log:       slog.New(slog.DiscardHandler),
		metrics:   syncer.NewMetrics("t"),
		newest:    func(context.Context) ([]client.Object, error) { return []client.Object{cached}, nil },
	}

	for range 3 {
		if err := errors.Join(l.renew(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	if reads != 1 {
		t.Errorf("read an unchanged object %d times, want once", reads)
	}

	cached.ResourceVersion = "6"
	if sessionErr, err := l.renew(t.Context()); !errors.Is(sessionErr, errHubRestored) {
		t.Errorf("got %v and %v after the hub lost a change, want errHubRestored", sessionErr, err)
	}
}

func TestLeaseReportsUnreachableAPIServer(t *testing.T) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	hub := fake.NewClientBuilder().WithScheme(scheme).Build()
	refuse := func(context.Context, client.WithWatch, client.ObjectKey, client.Object, ...client.GetOption) error {
		return errors.New("connection refused")
	}
	l := &leaseRenewer{
		registrar: &Registrar{tenant: interceptor.NewClient(hub, interceptor.Funcs{Get: refuse}), hub: hub, namespace: "t"},
		session:   &Session{},
		log:       slog.New(slog.DiscardHandler),
		metrics:   syncer.NewMetrics("t"),
		newest:    func(context.Context) ([]client.Object, error) { return nil, nil },
	}

	for renewal, want := range []string{"", "true"} {
		if err := errors.Join(l.renew(t.Context())); err != nil {
			t.Fatal(err)
		}
		lease, err := l.registrar.getLease(t.Context(), requestTimeout)
		if err != nil {
			t.Fatal(err)
		}
		if got := lease.Annotations[v1alpha1.AnnotationAPIServerUnreachable]; got != want {
			t.Errorf("renewal %d has the annotation %q, want %q", renewal, got, want)
		}
	}
}

func TestLeaseRenewalWaitsForSlowHub(t *testing.T) {
	const latency = 12 * time.Second
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	api := fake.NewClientBuilder().WithScheme(scheme).WithObjects(
		&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: metav1.NamespaceSystem, UID: "cluster"}},
		encodeTenant(t, &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "t"}}, "cluster"),
	).Build()
	abandoned := 0
	slowly := func(ctx context.Context, c client.WithWatch, key client.ObjectKey, o client.Object, _ ...client.GetOption) error {
		if !backoff.Sleep(ctx, latency) {
			abandoned++
			return ctx.Err()
		}
		return c.Get(ctx, key, o)
	}
	l := &leaseRenewer{
		registrar: &Registrar{
			tenant:     api,
			hub:        interceptor.NewClient(api, interceptor.Funcs{Get: slowly}),
			hubProber:  apiretry.NewProber(&rest.Config{}),
			namespace:  "t",
			tenantName: "t",
		},
		session: &Session{identity: identity{clusterUID: "cluster"}},
		log:     slog.New(slog.DiscardHandler),
		metrics: syncer.NewMetrics("t"),
		newest:  func(context.Context) ([]client.Object, error) { return nil, nil },
	}

	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := l.Start(ctx); err != nil {
			t.Fatal(err)
		}
	})
	if l.lastRenewal.IsZero() || abandoned > 0 {
		t.Errorf("got the renewal time %v after %d abandoned requests, want a renewal at the first attempt", l.lastRenewal, abandoned)
	}
}

func TestAgentOfDeadClusterLeavesLeaseToItsSuccessor(t *testing.T) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	for boundUID, want := range map[string]error{"dead": nil, "successor": errTenantRebound} {
		tenant := &v1alpha1.Tenant{Name: "t", Status: v1alpha1.TenantStatus{ClusterUID: boundUID}}
		hub := fake.NewClientBuilder().WithScheme(scheme).WithObjects(
			&corev1.Namespace{Name: metav1.NamespaceSystem, UID: "hub"},
			encodeTenant(t, tenant, "hub"),
		).Build()
		l := &leaseRenewer{
			registrar: &Registrar{tenant: fake.NewClientBuilder().WithScheme(scheme).Build(), hub: hub, namespace: "t", tenantName: "t"},
			session:   &Session{identity: identity{clusterUID: "dead", hubUID: "hub"}},
			log:       slog.New(slog.DiscardHandler),
		}

		if sessionErr, err := l.checkIdentity(t.Context()); err != nil || !errors.Is(sessionErr, want) {
			t.Errorf("bound to %s: got the errors %v and %v, want %v", boundUID, sessionErr, err, want)
		}
	}
}

// The hub answers a read before the watch delivers the deletion, so for a moment a deletion looks like a restore.
func TestDeletedObjectIsNotMistakenForRestore(t *testing.T) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	api := fake.NewClientBuilder().WithScheme(scheme).Build()
	cached := []client.Object{&v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: "web", UID: "web", ResourceVersion: "5"}}}

	for staysInCache, want := range map[time.Duration]error{time.Second: nil, time.Hour: errHubRestored} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			l := &leaseRenewer{registrar: &Registrar{hub: api}, newest: func(context.Context) ([]client.Object, error) {
				if time.Since(began) < staysInCache {
					return cached, nil
				}
				return nil, nil
			}}
			if sessionErr, err := l.checkObjectRollback(t.Context(), cached); err != nil || !errors.Is(sessionErr, want) {
				t.Errorf("with the object cached for %s: got %v and %v, want %v", staysInCache, sessionErr, err, want)
			}
		})
	}
}
