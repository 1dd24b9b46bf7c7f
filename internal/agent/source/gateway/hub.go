package gateway

import (
	"context"
	"errors"
	"reflect"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// These kinds in origin annotations keep the source's objects apart from those for Ingresses.
const (
	originSecret  = string(v1alpha1.OriginGatewaySecret)
	originService = string(v1alpha1.OriginGatewayService)
)

// hubState holds the source's objects in the hub by name. They must not be modified.
type hubState struct {
	loadBalancers map[string]*clusterv1.LoadBalancer
	routes        map[string]*v1alpha1.Route
	certificates  map[string]*v1alpha1.RouteCertificate
	groups        map[string]*v1alpha1.TargetGroup
}

// objectID identifies an object in the hub.
type objectID struct {
	kind reflect.Type
	name string
}

func idOf(o client.Object) objectID { return objectID{reflect.TypeOf(o), o.GetName()} }

func originAnnotations(kind string, o client.Object) map[string]string {
	return map[string]string{
		v1alpha1.AnnotationOrigin:    routing.OriginOf(kind, keyOf(o)),
		v1alpha1.AnnotationOriginUID: string(o.GetUID()),
	}
}

// owned reports whether the source created a hub object.
func owned(o client.Object) bool {
	switch string(v1alpha1.OriginOf(o).Kind) {
	case kindGateway, kindListenerSet, kindHTTP, kindGRPC, kindTLS, originSecret, originService:
		return true
	}
	return false
}

func readHub(ctx context.Context, from client.Reader, namespace string) (*hubState, error) {
	hub := &hubState{}
	return hub, errors.Join(
		listOwned(ctx, from, namespace, &clusterv1.LoadBalancerList{}, &hub.loadBalancers),
		listOwned(ctx, from, namespace, &v1alpha1.RouteList{}, &hub.routes),
		listOwned(ctx, from, namespace, &v1alpha1.RouteCertificateList{}, &hub.certificates),
		listOwned(ctx, from, namespace, &v1alpha1.TargetGroupList{}, &hub.groups),
	)
}

func listOwned[T syncer.Object](ctx context.Context, from client.Reader, namespace string, list client.ObjectList, into *map[string]T) error {
	all, err := syncer.List[T](ctx, from, list, client.InNamespace(namespace))
	*into = map[string]T{}
	for key, o := range all {
		if owned(o) {
			(*into)[key.Name] = o
		}
	}
	return err
}
