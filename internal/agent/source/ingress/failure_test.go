package ingress_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/agent/syncer/syncertest"
	"fairlead.dev/fairlead/internal/install/leftovers"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/test/golden"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const otherAddress = "198.51.100.1"

// showAddress writes the status of ing, as another controller does.
func (f *fixture) showAddress(ing *networkingv1.Ingress, ip string) {
	f.Helper()
	f.must(f.tenant.Get(f.Context(), client.ObjectKeyFromObject(ing), ing))
	ing.Status.LoadBalancer.Ingress = []networkingv1.IngressLoadBalancerIngress{{IP: ip}}
	f.must(f.tenant.Status().Update(f.Context(), ing))
}

func (f *fixture) cleanUp(tenant client.Client) error {
	return leftovers.RemoveFromIngresses(f.Context(), tenant, slog.New(slog.DiscardHandler))
}

func TestFailedReadChangesNothing(t *testing.T) {
	kinds := []any{
		&networkingv1.Ingress{}, &networkingv1.IngressList{}, &networkingv1.IngressClassList{},
		&v1.Service{}, &v1.Secret{},
		&v1alpha1.Route{}, &v1alpha1.RouteList{}, &v1alpha1.RouteCertificate{},
		&v1alpha1.TargetGroupList{}, &clusterv1.LoadBalancer{},
	}
	for _, kind := range kinds {
		t.Run(fmt.Sprintf("%T", kind), func(t *testing.T) {
			run(t, func(f *fixture) {
				ing := withTLS(newIngress("cart", "/"))
				f.create(newService("web", 80), f.newSecret(), ing)
				f.start()
				f.advance(time.Minute)
				before := f.hub.Writes() + f.tenant.Writes()

				f.failReads(kind)
				f.start()
				f.advance(time.Minute)
				if got := f.hub.Writes() + f.tenant.Writes() - before; got > 0 {
					f.Errorf("got %d writes, want none", got)
				}
				f.wantReasons(ing, clusterv1.ReasonProgrammed)
			})
		})
	}
}

func TestResyncFailsWhileItCannotListIngressClasses(t *testing.T) {
	run(t, func(f *fixture) {
		f.create(newIngress("cart", "/"))
		f.failReads(&networkingv1.IngressClassList{})

		if done, err := f.newSource().Resync(f.Context(), syncer.NewSnapshot(nil)); done || err == nil {
			f.Errorf("got done %t and error %v, want only an error", done, err)
		}
	})
}

func TestFinalizerStaysUntilCompanionIsReleased(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), ing)
		f.start()

		f.failReads(&v1.ServiceList{})
		f.remove(ing)
		wantCount[*networkingv1.Ingress](f, f.tenant, 1)

		f.failReads(nil)
		f.advance(time.Minute)
		wantCount[*networkingv1.Ingress](f, f.tenant, 0)
		wantCount[*v1.Service](f, f.tenant, 1)
	})
}

func TestReleaseKeepsFinalizerOfAnotherController(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		ing.Finalizers = []string{"example.com/other"}
		f.create(newService("web", 80), ing)
		f.start()

		f.remove(ing)
		if got := f.addresses(ing); len(got) > 0 || !slices.Equal(ing.Finalizers, []string{"example.com/other"}) {
			f.Errorf("got the addresses %v and the finalizers %v, want only the other finalizer", got, ing.Finalizers)
		}
	})
}

func TestIngressOfAnotherControllerIsNeverWritten(t *testing.T) {
	run(t, func(f *fixture) {
		class := newIngressClass()
		class.Name = "other"
		class.Spec.Controller = "example.com/other"
		ing := newIngress("cart", "/")
		ing.Spec.IngressClassName = ptr.To(class.Name)
		f.create(class, newService("web", 80), ing)
		f.showAddress(ing, otherAddress)
		before := f.hub.Writes() + f.tenant.Writes()

		f.start()
		f.advance(time.Minute)
		f.stop()
		f.must(f.cleanUp(f.tenant))
		if got := f.hub.Writes() + f.tenant.Writes() - before; got > 0 {
			f.Errorf("got %d writes, want none", got)
		}
	})
}

func TestRouteOfAnotherOriginIsNeitherUsedNorDeleted(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		foreign := &v1alpha1.Route{ObjectMeta: metav1.ObjectMeta{
			Namespace:   golden.Tenant,
			Name:        hubname.IngressRoute(client.ObjectKeyFromObject(ing)),
			Annotations: map[string]string{v1alpha1.AnnotationOrigin: "HTTPRoute/bank/cart"},
		}}
		f.must(f.hub.Create(f.Context(), foreign))
		f.create(newService("web", 80), ing)
		f.setCondition(ing, metav1.ConditionTrue, clusterv1.ReasonProgrammed)
		foreign = f.route(ing)
		foreign.Status.Addresses = []string{otherAddress}
		f.must(f.hub.Update(f.Context(), foreign))

		f.start()
		if got := f.addresses(ing); len(got) > 0 {
			f.Errorf("got the addresses %v of the other Route", got)
		}

		f.edit(ing, func() { ing.Annotations[v1alpha1.AnnotationInternal] = "true" })
		f.remove(ing)
		f.advance(time.Minute)
		if got := f.route(ing); got.ResourceVersion != foreign.ResourceVersion {
			f.Errorf("the other Route was changed to %+v", got)
		}
	})
}

func TestLoadBalancerDoesNotRequestAddressOfPreviousController(t *testing.T) {
	run(t, func(f *fixture) {
		ing := newIngress("cart", "/")
		f.create(newService("web", 80), ing)
		f.showAddress(ing, otherAddress)
		f.start()

		wantCount[*clusterv1.LoadBalancer](f, f.hub, 1)
		if got := syncertest.All[*clusterv1.LoadBalancer](f.hub)[0].Spec.PublishedAddresses; len(got) > 0 {
			f.Errorf("the LoadBalancer requests %v, want no address", got)
		}
	})
}

// readOnlyStatus is a client that fails to patch the status of the Ingress "cart".
type readOnlyStatus struct{ client.Client }

func (c readOnlyStatus) Status() client.SubResourceWriter { return failingStatus{c.Client.Status()} }

type failingStatus struct{ client.SubResourceWriter }

var errStatusWrite = errors.New("the status write failed")

func (w failingStatus) Patch(ctx context.Context, obj client.Object, patch client.Patch, opts ...client.SubResourcePatchOption) error {
	if obj.GetName() == "cart" {
		return errStatusWrite
	}
	return w.SubResourceWriter.Patch(ctx, obj, patch, opts...)
}

func TestCleanupKeepsFinalizerOnlyWhereItFailsToClearAddress(t *testing.T) {
	run(t, func(f *fixture) {
		cart, blog := newIngress("cart", "/cart"), newIngress("blog", "/blog")
		f.create(newService("web", 80), cart, blog)
		f.start()
		f.stop()

		if err := f.cleanUp(readOnlyStatus{f.tenant}); !errors.Is(err, errStatusWrite) {
			f.Errorf("got the error %v, want %v", err, errStatusWrite)
		}
		if got := f.addresses(cart); len(got) == 0 || len(cart.Finalizers) == 0 {
			f.Errorf("cart has the addresses %v and the finalizers %v, want both", got, cart.Finalizers)
		}
		if got := f.addresses(blog); len(got) > 0 || len(blog.Finalizers) > 0 {
			f.Errorf("blog has the addresses %v and the finalizers %v, want none", got, blog.Finalizers)
		}
	})
}

func TestCleanupReportsFailedList(t *testing.T) {
	run(t, func(f *fixture) {
		for _, kind := range []any{&networkingv1.IngressList{}, &v1.ServiceList{}} {
			f.failReads(kind)
			err := f.cleanUp(flakyCache{Client: f.tenant, unreadable: &f.unreadable})
			if !apierrors.IsServiceUnavailable(err) {
				f.Errorf("got the error %v, want that of reading %T", err, kind)
			}
		}
	})
}
