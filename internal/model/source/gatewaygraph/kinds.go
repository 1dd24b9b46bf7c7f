package gatewaygraph

import (
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const (
	KindGatewayClass   = "GatewayClass"
	KindReferenceGrant = "ReferenceGrant"
	KindGateway        = "Gateway"
	KindListenerSet    = "ListenerSet"
	KindHTTPRoute      = "HTTPRoute"
	KindGRPCRoute      = "GRPCRoute"
	KindTLSRoute       = "TLSRoute"
	KindTCPRoute       = "TCPRoute"
	KindUDPRoute       = "UDPRoute"
	KindTLSPolicy      = "BackendTLSPolicy"
	KindRoutePolicy    = "RoutePolicy"
	KindService        = "Service"
	KindSecret         = "Secret"
	KindConfigMap      = "ConfigMap"
	KindNamespace      = "Namespace"
)

// Kind describes a kind of gateway.networking.k8s.io/v1, or RoutePolicy.
type Kind struct {
	Name, Resource string
	Scope          meta.RESTScope
	Object         Object
	list           ObjectList
}

// GroupVersionKind returns the version of the kind that the source reads.
func (k Kind) GroupVersionKind() schema.GroupVersionKind {
	if k.Name == KindRoutePolicy {
		return policyv1.GroupVersion.WithKind(k.Name)
	}
	return schema.GroupVersionKind{Group: gwv1.GroupName, Version: gwv1.GroupVersion.Version, Kind: k.Name}
}

// NewList returns an empty list of the kind.
func (k Kind) NewList() ObjectList { return k.list.DeepCopyObject().(ObjectList) }

// Kinds returns the kinds that the source watches once their CRDs are installed. Gateway is the first.
func Kinds() []Kind {
	namespaced := meta.RESTScopeNamespace
	return []Kind{
		{KindGateway, "gateways", namespaced, &gwv1.Gateway{}, &gwv1.GatewayList{}},
		{KindGatewayClass, "gatewayclasses", meta.RESTScopeRoot, &gwv1.GatewayClass{}, &gwv1.GatewayClassList{}},
		{KindListenerSet, "listenersets", namespaced, &gwv1.ListenerSet{}, &gwv1.ListenerSetList{}},
		{KindReferenceGrant, "referencegrants", namespaced, &gwv1.ReferenceGrant{}, &gwv1.ReferenceGrantList{}},
		{KindTLSPolicy, "backendtlspolicies", namespaced, &gwv1.BackendTLSPolicy{}, &gwv1.BackendTLSPolicyList{}},
		{KindRoutePolicy, "routepolicies", namespaced, &policyv1.RoutePolicy{}, &policyv1.RoutePolicyList{}},
		{KindHTTPRoute, "httproutes", namespaced, &gwv1.HTTPRoute{}, &gwv1.HTTPRouteList{}},
		{KindGRPCRoute, "grpcroutes", namespaced, &gwv1.GRPCRoute{}, &gwv1.GRPCRouteList{}},
		{KindTLSRoute, "tlsroutes", namespaced, &gwv1.TLSRoute{}, &gwv1.TLSRouteList{}},
		{KindTCPRoute, "tcproutes", namespaced, &gwv1.TCPRoute{}, &gwv1.TCPRouteList{}},
		{KindUDPRoute, "udproutes", namespaced, &gwv1.UDPRoute{}, &gwv1.UDPRouteList{}},
	}
}

// RouteStatusOf returns a pointer to the status that all Gateway API route kinds share, through which callers
// read or change it. It panics if route is not a route.
func RouteStatusOf(route Object) *gwv1.RouteStatus {
	switch r := route.(type) {
	case *gwv1.HTTPRoute:
		return &r.Status.RouteStatus
	case *gwv1.GRPCRoute:
		return &r.Status.RouteStatus
	case *gwv1.TLSRoute:
		return &r.Status.RouteStatus
	case *gwv1.TCPRoute:
		return &r.Status.RouteStatus
	}
	return &route.(*gwv1.UDPRoute).Status.RouteStatus
}

// ObjectList is a list of any kind. It has the same methods as controller-runtime's client.ObjectList.
type ObjectList interface {
	metav1.ListInterface
	runtime.Object
}
