package agent_test

import (
	"context"
	"errors"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/install/leftovers"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Cleanup unblocks the deletion of Services after the agent has lost access to the hub.
func TestCleanupWithoutHub(t *testing.T) {
	w := newTestEnv(t)
	for _, name := range []string{"stays", "goes"} {
		w.create(name)
	}
	for _, name := range []string{"stays", "goes"} {
		w.waitForReason(name, clusterv1.ReasonProgrammed)
	}
	w.create("foreign", class("example.com/theirs"), func(s *v1.Service) { s.Finalizers = []string{serviceclaim.Finalizer} })
	w.must(w.hub.api.Delete(t.Context(), &rbacv1.RoleBinding{ObjectMeta: metav1.ObjectMeta{Namespace: w.hubNamespace, Name: v1alpha1.AgentServiceAccount}}))
	w.delete("goes")
	w.stop()
	if s, err := w.get(t.Context(), "goes"); err != nil || !serviceclaim.HasSharedFinalizer(s) {
		t.Fatalf("Service lost its finalizer before cleanup: %v", err)
	}
	left, err := leftovers.RemoveFromServices(t.Context(), w.tenant.api, w.filter, w.log)
	if err != nil || left != 2 {
		t.Errorf("cleaned %d Services (error %v), want 2", left, err)
	}
	w.eventually("the Service to be deleted", func(ctx context.Context) error {
		_, err := w.get(ctx, "goes")
		return absent(err)
	})
	s, err := w.get(t.Context(), "stays")
	w.must(err)
	if len(s.Finalizers) > 0 || len(s.Status.LoadBalancer.Ingress) > 0 || len(s.Status.Conditions) > 0 || serviceclaim.HasOwnerAnnotation(s) {
		t.Errorf("cleanup is incomplete: %+v, %+v", s.ObjectMeta, s.Status)
	}
	if s, err = w.get(t.Context(), "foreign"); errors.Join(err) != nil || !serviceclaim.HasSharedFinalizer(s) {
		t.Errorf("another controller's Service was touched: %v, %q", err, s.Finalizers)
	}
	w.patch("foreign", `{"metadata":{"finalizers":null}}`)
}

// Cleanup must not remove a finalizer or address that a cloud controller put on a Service.
func TestCleanupKeepsCloudFields(t *testing.T) {
	w := newCloudEnv(t)
	clouds := func(s *v1.Service) { s.Finalizers = []string{serviceclaim.Finalizer} }
	w.create("asks", fronted, clouds)
	w.create("quiet", clouds)
	for _, name := range []string{"asks", "quiet"} {
		w.setCloudIngress(name, `[{"ip":"10.9.0.1"}]`)
	}
	w.waitForAddressAnnotation("asks")
	w.create("goes", clouds)
	w.setCloudIngress("goes", `[{"ip":"10.9.0.2"}]`)
	w.delete("goes")
	w.stop()
	own := w.filter
	for _, want := range []int{1, 0} {
		if left, err := leftovers.RemoveFromServices(t.Context(), w.tenant.api, own, w.log); err != nil || left != want {
			t.Errorf("cleaned %d Services (error %v), want %d", left, err, want)
		}
		for _, name := range []string{"asks", "quiet", "goes"} {
			w.waitForCloudOnly(name)
		}
	}
	w.patch("goes", `{"metadata":{"finalizers":null}}`)
	if left, err := leftovers.RemoveFromServices(t.Context(), w.tenant.api, serviceclaim.Filter{ClassPrefix: own.ClassPrefix, Unclassed: true}, w.log); err != nil || left != 0 {
		t.Errorf("cleaned %d non-terminating Services (error %v), want 0", left, err)
	}
	for _, name := range []string{"asks", "quiet"} {
		w.waitForCloudOnly(name)
		w.patch(name, `{"metadata":{"finalizers":null}}`)
	}
}

func TestAdoptedAddressOutlivesAgent(t *testing.T) {
	for name, release := range map[string]func(*testEnv){
		"cleanup": func(w *testEnv) {
			_, err := leftovers.RemoveFromServices(w.Context(), w.tenant.api, w.filter, w.log)
			w.must(err)
		},
		"restart": func(w *testEnv) {
			w.filter.Unclassed = false
			w.start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTestEnv(t)
			w.stop()
			w.create("legacy")
			w.setCloudIngress("legacy", `[{"ip":"192.0.2.99"}]`)
			w.start()
			w.waitForReason("legacy", clusterv1.ReasonProgrammed)
			w.stop()

			release(w)

			s := w.waitForService("legacy", "is released", func(s *v1.Service) error {
				if len(s.Finalizers) > 0 || s.Annotations[v1alpha1.AnnotationAdoptedAddresses] != "" || serviceclaim.HasCondition(s) {
					return errors.New("it has the agent's fields")
				}
				return nil
			})
			shown := s.Status.LoadBalancer.Ingress
			if len(shown) != 1 || shown[0].IP != "192.0.2.99" || *shown[0].IPMode != v1.LoadBalancerIPModeVIP {
				t.Errorf("got status %+v, want the original address with ipMode VIP", shown)
			}
		})
	}
}
