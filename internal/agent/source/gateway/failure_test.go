package gateway_test

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/retention"
	"fairlead.dev/fairlead/test/golden"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

func TestFailedListChangesNothing(t *testing.T) {
	kinds := []client.ObjectList{
		&gwv1.GatewayClassList{}, &gwv1.GatewayList{}, &gwv1.HTTPRouteList{},
		&clusterv1.LoadBalancerList{}, &v1alpha1.RouteList{},
	}
	for _, kind := range kinds {
		t.Run(fmt.Sprintf("%T", kind), func(t *testing.T) {
			run(t, func(f *fixture) {
				s := newShop(f)
				s.stop()
				before := s.hub.writeCount() + s.tenant.writeCount()

				unreadable := faults{list: func(list client.ObjectList) error {
					if reflect.TypeOf(list) == reflect.TypeOf(kind) {
						return errUnreachable
					}
					return nil
				}}
				s.hub.setFaults(unreadable)
				s.tenant.setFaults(unreadable)
				s.start()
				if got := s.hub.writeCount() + s.tenant.writeCount() - before; got > 0 {
					s.Errorf("got %d writes, want none", got)
				}
			})
		})
	}
}

func TestObjectsOfIngressSourceAreNotDeleted(t *testing.T) {
	run(t, func(f *fixture) {
		foreign := metav1.ObjectMeta{
			Namespace:   golden.Tenant,
			Name:        "cart",
			Annotations: map[string]string{v1alpha1.AnnotationOrigin: "Ingress/shop/cart"},
		}
		objects := []client.Object{
			&clusterv1.LoadBalancer{ObjectMeta: foreign},
			&v1alpha1.Route{ObjectMeta: foreign},
			&v1alpha1.RouteCertificate{ObjectMeta: foreign},
			&v1alpha1.TargetGroup{ObjectMeta: foreign},
		}
		for _, o := range objects {
			f.must(f.hub.Create(f.Context(), o))
		}
		companion := &v1.Service{}
		f.create(companion, "web-ingress", `metadata: {labels: {`+v1alpha1.LabelCompanionOf+`: web},
  ownerReferences: [{apiVersion: networking.k8s.io/v1, kind: Ingress, name: web, uid: web}]}`)

		f.start()
		f.advance(retention.Duration + time.Hour)
		for _, o := range objects {
			f.must(f.hub.Get(f.Context(), client.ObjectKeyFromObject(o), o))
		}
		f.refresh(companion)
	})
}
