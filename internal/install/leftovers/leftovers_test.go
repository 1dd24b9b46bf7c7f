package leftovers_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/install/leftovers"
	"fairlead.dev/fairlead/internal/kube/ingresspatch"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/client/interceptor"
)

var discard = slog.New(slog.DiscardHandler)

// newLoadBalancerService returns a Service with an address and the standard finalizer.
func newLoadBalancerService(name string, annotations map[string]string) *v1.Service {
	s := &v1.Service{Namespace: "shop", Name: name, Annotations: annotations}
	s.Finalizers = []string{serviceclaim.Finalizer}
	s.Spec.Type = v1.ServiceTypeLoadBalancer
	s.Status.LoadBalancer.Ingress = []v1.LoadBalancerIngress{{IP: "192.0.2.1"}}
	return s
}

func newServedService(name string) *v1.Service {
	return newLoadBalancerService(name, map[string]string{v1alpha1.AnnotationLoadBalancer: name})
}

func refresh(t *testing.T, c client.Client, object client.Object) {
	t.Helper()
	if err := c.Get(t.Context(), client.ObjectKeyFromObject(object), object); err != nil {
		t.Fatal(err)
	}
}

func TestRemoveFromServicesKeepsFieldsOfCloudController(t *testing.T) {
	served, cloud := newServedService("served"), newLoadBalancerService("cloud", nil)
	tenant := fake.NewClientBuilder().WithObjects(served, cloud).Build()

	cleaned, err := leftovers.RemoveFromServices(t.Context(), tenant, serviceclaim.Filter{Unclassed: true}, discard)
	if cleaned != 1 || err != nil {
		t.Fatalf("got %d cleaned Services and the error %v, want 1 and no error", cleaned, err)
	}

	refresh(t, tenant, served)
	if len(served.Finalizers) > 0 || len(served.Status.LoadBalancer.Ingress) > 0 {
		t.Errorf("the agent's Service still has the finalizers %v and the status %v", served.Finalizers, served.Status)
	}
	refresh(t, tenant, cloud)
	if len(cloud.Finalizers) != 1 || len(cloud.Status.LoadBalancer.Ingress) != 1 {
		t.Errorf("the cloud's Service has the finalizers %v and the status %v, want both kept", cloud.Finalizers, cloud.Status)
	}
}

func TestRemoveFromServicesContinuesAfterError(t *testing.T) {
	locked, other := newServedService("locked"), newServedService("other")
	rejectLocked := func(ctx context.Context, c client.WithWatch, o client.Object, p client.Patch, opts ...client.PatchOption) error {
		if o.GetName() == locked.Name {
			return errors.New("denied by a webhook")
		}
		return c.Patch(ctx, o, p, opts...)
	}
	tenant := fake.NewClientBuilder().
		WithObjects(locked, other).
		WithInterceptorFuncs(interceptor.Funcs{Patch: rejectLocked}).
		Build()

	cleaned, err := leftovers.RemoveFromServices(t.Context(), tenant, serviceclaim.Filter{}, discard)
	if cleaned != 1 || err == nil || !strings.Contains(err.Error(), "shop/locked") {
		t.Fatalf("got %d cleaned Services and the error %v, want 1 and an error that names shop/locked", cleaned, err)
	}
	refresh(t, tenant, other)
	if len(other.Finalizers) > 0 {
		t.Errorf("the second Service still has the finalizers %v", other.Finalizers)
	}
}

func TestRemoveFromIngressesKeepsWhatUsersCreated(t *testing.T) {
	const otherFinalizer = "example.com/other"
	ingress := &networkingv1.Ingress{Namespace: "shop", Name: "web"}
	ingress.Finalizers = []string{ingresspatch.Finalizer, otherFinalizer}

	labels := map[string]string{v1alpha1.LabelCompanionOf: "web"}
	companion := &v1.Service{Namespace: "shop", Name: "companion", Labels: labels}
	companion.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Service", Name: "web", UID: "1"}}
	copied := &v1.Service{Namespace: "shop", Name: "copied-by-user", Labels: labels}
	tenant := fake.NewClientBuilder().WithObjects(ingress, companion, copied).Build()

	if err := leftovers.RemoveFromIngresses(t.Context(), tenant, discard); err != nil {
		t.Fatal(err)
	}

	refresh(t, tenant, ingress)
	if want := []string{otherFinalizer}; !slices.Equal(ingress.Finalizers, want) {
		t.Errorf("got the finalizers %v, want %v", ingress.Finalizers, want)
	}
	if err := tenant.Get(t.Context(), client.ObjectKeyFromObject(companion), companion); !apierrors.IsNotFound(err) {
		t.Errorf("reading the companion Service: got the error %v, want NotFound", err)
	}
	refresh(t, tenant, copied)
}
