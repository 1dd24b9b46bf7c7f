package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/tenantcopy"
	coordinationv1 "k8s.io/api/coordination/v1"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

func encodeTenant(t *testing.T, tenant *v1alpha1.Tenant, hubUID string) *v1.ConfigMap {
	t.Helper()
	published, err := tenantcopy.Encode(tenant, hubUID)
	if err != nil {
		t.Fatal(err)
	}
	return published
}

// newFlakyRegistrar returns a Registrar whose Tenant is already bound to this cluster. Each hub
// read increments *requested, and fails unless answers returns true.
func newFlakyRegistrar(t *testing.T, answers func(client.Object) bool, requested *int) *Registrar {
	t.Helper()
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{v1.AddToScheme, v1alpha1.AddToScheme, coordinationv1.AddToScheme} {
		if err := add(scheme); err != nil {
			t.Fatal(err)
		}
	}
	system := func(uid types.UID) *v1.Namespace {
		return &v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: metav1.NamespaceSystem, UID: uid}}
	}
	bound := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "shop"}, Status: v1alpha1.TenantStatus{ClusterUID: "ours", HubEpoch: 3}}
	published := encodeTenant(t, bound, "hub")
	hub := fake.NewClientBuilder().WithScheme(scheme).WithObjects(system("hub"), published).WithInterceptorFuncs(interceptor.Funcs{
		Get: func(ctx context.Context, c client.WithWatch, key client.ObjectKey, o client.Object, opts ...client.GetOption) error {
			*requested++
			if !answers(o) {
				return apierrors.NewServiceUnavailable("injected failure")
			}
			return c.Get(ctx, key, o, opts...)
		},
	}).Build()
	return &Registrar{
		tenant: fake.NewClientBuilder().WithScheme(scheme).WithObjects(system("ours")).Build(), hub: hub,
		namespace: "shop", tenantName: "shop", log: slog.New(slog.DiscardHandler),
	}
}

// Registration stays fast with a flaky hub because only the failed requests are retried.
func TestRegisterToleratesFlakyHub(t *testing.T) {
	for seed := range uint64(50) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rng, requested := rand.New(rand.NewPCG(seed, 1)), 0
				c := newFlakyRegistrar(t, func(client.Object) bool { return rng.IntN(3) == 0 }, &requested)
				began := time.Now()
				b, err := c.Register(t.Context())
				if err != nil || b.clusterUID != "ours" || b.hubUID != "hub" || b.epoch != 3 || c.WaitReason() != "" {
					t.Fatalf("%+v, %v", b, err)
				}
				if took := time.Since(began); took > 15*time.Second {
					t.Errorf("registration took %s and %d requests, want at most 15s", took, requested)
				}
			})
		})
	}
}

func TestCopyFromAnotherHubIsNotTrusted(t *testing.T) {
	c := newFlakyRegistrar(t, func(client.Object) bool { return true }, new(int))
	session, err := c.Register(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	system := &v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: metav1.NamespaceSystem, UID: "new hub"}}
	if err := errors.Join(c.hub.Delete(t.Context(), system), c.hub.Create(t.Context(), system)); err != nil {
		t.Fatal(err)
	}

	now, err := c.resumeLookup(t.Context(), &identityLookup{}, requestTimeout)
	if err != nil || now.boundUID != "" || now.epoch != 0 {
		t.Errorf("got %+v and %v, want an unbound Tenant without an epoch", now, err)
	}
	if err := session.validate(now); !errors.Is(err, errHubReplaced) {
		t.Errorf("got %v, want errHubReplaced", err)
	}
}

func TestRegisterBacksOff(t *testing.T) {
	for name, answers := range map[string]func(client.Object) bool{
		"all reads fail": func(client.Object) bool { return false },
		"reading the hub UID fails": func(o client.Object) bool {
			_, current := o.(*v1.ConfigMap)
			return current
		},
		"reading the Lease fails": func(o client.Object) bool {
			_, current := o.(*coordinationv1.Lease)
			return !current
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				requested := 0
				c := newFlakyRegistrar(t, answers, &requested)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if b, err := c.Register(ctx); err == nil {
					t.Fatalf("%+v", b)
				}
				if requested < 10 || requested > 80 {
					t.Errorf("got %d requests in a minute, want 10 to 80", requested)
				}
			})
		})
	}
}
