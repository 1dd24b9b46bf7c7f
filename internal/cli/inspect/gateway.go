package inspect

import (
	"context"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// Kinds of Gateway API that can be explained.
const (
	KindGateway     = "Gateway"
	KindListenerSet = "ListenerSet"
	KindHTTPRoute   = "HTTPRoute"
	KindGRPCRoute   = "GRPCRoute"
	KindTLSRoute    = "TLSRoute"
	KindTCPRoute    = "TCPRoute"
	KindUDPRoute    = "UDPRoute"
)

// GatewayRoute holds the fields that all route kinds of Gateway API have.
type GatewayRoute struct {
	metav1.ObjectMeta `json:"metadata"`

	Spec   gwv1.CommonRouteSpec `json:"spec"`
	Status gwv1.RouteStatus     `json:"status"`
}

// ReadGateway adds a Gateway and the RoutePolicies of its namespace to o. A missing Gateway is not an error.
func (t *Tenant) ReadGateway(ctx context.Context, key types.NamespacedName, o *Objects) (err error) {
	o.Gateways, err = readGatewayAPI[gwv1.Gateway](ctx, t, KindGateway, key)
	if len(o.Gateways) == 0 {
		return err
	}
	return t.readRoutePolicies(ctx, sets.New(key.Namespace), o)
}

// ReadListenerSet adds a ListenerSet, and what ReadGateway reads for its Gateway, to o. A missing
// object is not an error.
func (t *Tenant) ReadListenerSet(ctx context.Context, key types.NamespacedName, o *Objects) (err error) {
	o.ListenerSets, err = readGatewayAPI[gwv1.ListenerSet](ctx, t, KindListenerSet, key)
	if len(o.ListenerSets) == 0 {
		return err
	}
	err = t.ReadGateway(ctx, GatewayOf(o.ListenerSets[0]), o)
	if apierrors.IsForbidden(err) {
		return nil // The Gateway can be in another team's namespace.
	}
	return err
}

// GatewayOf returns the key of the Gateway to which a ListenerSet refers.
func GatewayOf(set *gwv1.ListenerSet) types.NamespacedName {
	parent := set.Spec.ParentRef
	key := types.NamespacedName{Namespace: set.Namespace, Name: string(parent.Name)}
	if parent.Namespace != nil {
		key.Namespace = string(*parent.Namespace)
	}
	return key
}

// ReadGatewayRoute adds a route and the RoutePolicies that may concern it to o.
// A missing route is not an error.
func (t *Tenant) ReadGatewayRoute(ctx context.Context, kind string, key types.NamespacedName, o *Objects) (err error) {
	o.GatewayRoutes, err = readGatewayAPI[GatewayRoute](ctx, t, kind, key)
	if len(o.GatewayRoutes) == 0 {
		return err
	}

	namespaces := sets.New(key.Namespace)
	for _, ref := range o.GatewayRoutes[0].Spec.ParentRefs {
		namespaces.Insert(ParentNamespace(o.GatewayRoutes[0], ref))
	}
	return t.readRoutePolicies(ctx, namespaces, o)
}

// readGatewayAPI returns a list with the object, or an empty list if it does not exist. The client's
// scheme does not need the kind.
func readGatewayAPI[T any](ctx context.Context, t *Tenant, kind string, key types.NamespacedName) ([]*T, error) {
	raw := &unstructured.Unstructured{}
	raw.SetAPIVersion(gwv1.GroupName + "/v1")
	raw.SetKind(kind)
	found, err := t.Read(ctx, key, raw, kind+" "+key.String())
	if err != nil {
		return nil, err
	}
	if !found {
		return []*T{}, nil
	}

	object := new(T)
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(raw.Object, object); err != nil {
		return nil, fmt.Errorf("decoding %s %s: %w", kind, key, err)
	}
	return []*T{object}, nil
}
