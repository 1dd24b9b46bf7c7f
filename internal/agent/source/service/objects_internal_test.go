package service

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/podtargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

var key = types.NamespacedName{Namespace: "default", Name: "web"}

func at(version string) *v1.Service {
	return &v1.Service{ObjectMeta: metav1.ObjectMeta{ResourceVersion: version}}
}

func newAdapter(t *testing.T) (*adapter, client.WithWatch) {
	t.Helper()
	scheme := runtime.NewScheme()
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	hub := fake.NewClientBuilder().WithScheme(scheme).Build()
	env := &syncer.Env{Hub: hub, Namespace: "t", Log: slog.New(slog.DiscardHandler), Metrics: syncer.NewMetrics("t")}
	return &adapter{Env: env, writer: syncer.NewWriter(env)}, hub
}

func (r *adapter) applyBackend(ctx context.Context, s *v1.Service, g *v1alpha1.TargetGroup) (changed bool, err error) {
	res, err := r.writer.Apply(ctx, r.backendGroup(s, nil, g, &Desired{}))
	return res.Changed, err
}

// Fairlead forwards this Service's traffic to a cloud load balancer. If the Service loses that load
// balancer's address during a long hub outage, the agent must remove the address from the
// TargetGroup when the hub is back.
func TestAddressRemovalSurvivesOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errUnreachable := errors.New("unreachable")
		var wrote []v1alpha1.TargetGroup
		b, hub := newAdapter(t)
		b.HubAccess = syncer.NewHubAccess(interceptor.NewClient(hub, interceptor.Funcs{
			Apply: func(_ context.Context, _ client.WithWatch, o runtime.ApplyConfiguration, _ ...client.ApplyOption) error {
				text, err := json.Marshal(o)
				if err != nil || errUnreachable != nil {
					return errors.Join(err, errUnreachable)
				}
				g := v1alpha1.TargetGroup{}
				wrote = append(wrote, g)
				return json.Unmarshal(text, &wrote[len(wrote)-1])
			},
		}))
		empties := func(key types.NamespacedName) (before, after *v1.Service) {
			before, after = at("1"), at("2")
			for _, s := range []*v1.Service{before, after} {
				s.Namespace, s.Name, s.UID = key.Namespace, key.Name, types.UID(key.Name)
			}
			before.Status.LoadBalancer.Ingress = []v1.LoadBalancerIngress{{IP: "10.9.0.1"}}
			b.trackAddressRemoval(before, after)
			return before, after
		}
		before, after := empties(key)
		has := &v1alpha1.TargetGroup{
			ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: hubname.For(key), Labels: BackendLabels(after), Annotations: map[string]string{
				v1alpha1.AnnotationOrigin: hubname.ServiceOrigin(key), v1alpha1.AnnotationOriginUID: string(after.UID)}},
			Spec: BackendSpec(BackendTargets(before, nil)),
		}
		if _, err := b.applyBackend(t.Context(), after, has); !errors.Is(err, errUnreachable) {
			t.Fatal(err)
		}
		time.Sleep(time.Hour) // fake clock
		empties(types.NamespacedName{Namespace: "default", Name: "another"})
		errUnreachable = nil
		if _, err := b.applyBackend(t.Context(), after, has); err != nil || len(wrote) != 1 || len(wrote[0].Spec.Targets) > 0 || wrote[0].Annotations[v1alpha1.AnnotationRetainUntil] != "" {
			t.Fatalf("%v, wrote %+v", err, wrote)
		}
		has.Spec = wrote[0].Spec
		if did, err := b.applyBackend(t.Context(), after, has); err != nil || did {
			t.Errorf("%v, wrote: %t", err, did)
		}
	})
}

// When a Service loses its cloud load balancer's address, the agent must remove the address from
// the TargetGroup, even if the cached TargetGroup does not contain the address yet.
func TestAddressRemovalSurvivesStaleCache(t *testing.T) {
	b, hub := newAdapter(t)
	var wrote []v1alpha1.TargetGroup
	b.HubAccess = syncer.NewHubAccess(interceptor.NewClient(hub, interceptor.Funcs{
		Apply: func(_ context.Context, _ client.WithWatch, o runtime.ApplyConfiguration, _ ...client.ApplyOption) error {
			text, err := json.Marshal(o)
			if err != nil {
				return err
			}
			g := v1alpha1.TargetGroup{}
			err = json.Unmarshal(text, &g)
			wrote = append(wrote, g)
			return err
		},
	}))
	bare, full := serviceWithAddress("2", ""), serviceWithAddress("1", "10.9.0.1")
	has := &v1alpha1.TargetGroup{
		ObjectMeta: metav1.ObjectMeta{Namespace: "t", Name: hubname.For(key), Labels: BackendLabels(bare), Annotations: map[string]string{
			v1alpha1.AnnotationOrigin: hubname.ServiceOrigin(key), v1alpha1.AnnotationOriginUID: string(bare.UID)}},
		Spec: BackendSpec(nil),
	}
	b.trackAddressRemoval(full, bare)
	if did, err := b.applyBackend(t.Context(), bare, has); err != nil || did {
		t.Fatalf("%v, wrote: %t", err, did)
	}
	// Simulate a stale cache, in which the TargetGroup still has the address.
	has.Spec = BackendSpec(BackendTargets(full, nil))
	if did, err := b.applyBackend(t.Context(), bare, has); err != nil || !did || len(wrote[0].Spec.Targets) > 0 {
		t.Errorf("%v, wrote %+v", err, wrote)
	}
}

func TestAddressRemovalIsCleared(t *testing.T) {
	another := serviceWithAddress("3", "")
	another.UID = "another"
	r := &adapter{}
	noted := func() bool { _, ok := r.addressRemoved.Load(key); return ok }
	for name, then := range map[string]func(){
		"the address is back": func() { r.trackAddressRemoval(serviceWithAddress("2", ""), serviceWithAddress("3", "10.9.0.1")) },
		"Service recreated":   func() { r.trackAddressRemoval(serviceWithAddress("2", ""), another) },
		"Service deleted": func() {
			r.Observe(syncer.WatchEvent[*v1.Service]{Object: serviceWithAddress("2", ""), Type: syncer.Deleted})
		},
		"Service missing": func() {
			r.Observe(syncer.WatchEvent[*v1.Service]{Object: serviceWithAddress("2", ""), Type: syncer.Missing})
		},
	} {
		r.trackAddressRemoval(serviceWithAddress("1", "10.9.0.1"), serviceWithAddress("2", ""))
		if !noted() {
			t.Fatal("address removal was not recorded")
		}
		if then(); noted() {
			t.Errorf("%s: address removal is still recorded", name)
		}
	}
}

func serviceWithAddress(version, address string) *v1.Service {
	s := at(version)
	s.Namespace, s.Name, s.UID = key.Namespace, key.Name, "u"
	if address != "" {
		s.Status.LoadBalancer.Ingress = []v1.LoadBalancerIngress{{IP: address}}
	}
	return s
}

// A Service that returns to Pod targets must not switch to the groups that the agent has just deleted,
// although the cache still shows them as accepted.
func TestPodGroupsWaitUntilCacheShowsDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, hub := newAdapter(t)
		r.HubAccess = syncer.NewHubAccess(hub)
		pods := []v1alpha1.Target{{Name: "web", UID: "web", Addresses: []string{"10.244.0.1"}}}
		cached := syncer.TargetGroup("web-pods-0", nil, nil, v1alpha1.TargetGroupSpec{Targets: pods})
		wait := func() time.Duration {
			set := syncer.TargetSet{Origin: hubname.ServiceOrigin(key), Name: "web-pods", Targets: pods}
			_, wait, _ := podtargets.Groups(t.Context(), r.Env, r.writer, set, map[int]*v1alpha1.TargetGroup{0: cached})
			return wait
		}
		if got := wait(); got != 0 {
			t.Errorf("before the deletion: got a wait of %v, want none", got)
		}

		if _, err := r.writer.Apply(t.Context(), syncer.Objects{Origins: []string{""}, Obsolete: []client.Object{cached}}); err != nil {
			t.Fatal(err)
		}
		if wait() == 0 {
			t.Error("the deleted TargetGroup is used")
		}

		time.Sleep(syncer.CacheTimeout)
		if got := wait(); got != 0 {
			t.Errorf("for a TargetGroup that a restore has brought back: got a wait of %v, want none", got)
		}
	})
}
