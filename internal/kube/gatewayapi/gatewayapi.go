// Package gatewayapi hides the differences between the supported releases of Gateway API. Its clients
// present every kind as version v1, and mark an object that does not fit its Go type, so that it affects no
// other and loses no field silently. An Installation says what a cluster's CRDs allow.
//
// Start at WithConversion and Inspect.
package gatewayapi

import (
	"reflect"

	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const (
	// These are the supported releases. The Go types are those of the newest.
	oldestRelease, newestRelease = "1.2", "1.7"
	// currentVersion is the API version of the Go types.
	currentVersion    = "v1"
	currentAPIVersion = gwv1.GroupName + "/" + currentVersion

	kindGateway   = "Gateway"
	kindTLSPolicy = "BackendTLSPolicy"
)

type kind struct {
	name, resource string
	goType         reflect.Type
	// core is true for the kinds whose CRDs determine the release. Others may be left from an earlier one.
	core bool
	// older holds the API versions that also fit the Go type, in order of preference.
	older []string
}

func (k kind) crdName() string { return k.resource + "." + gwv1.GroupName }

// kinds lists the Gateway API kinds that Fairlead reads, with the older API versions that it accepts for each.
func kinds() []kind {
	return []kind{
		{name: kindGateway, resource: "gateways", goType: reflect.TypeFor[gwv1.Gateway](), core: true},
		{name: "GatewayClass", resource: "gatewayclasses", goType: reflect.TypeFor[gwv1.GatewayClass](), core: true},
		{name: "HTTPRoute", resource: "httproutes", goType: reflect.TypeFor[gwv1.HTTPRoute](), core: true},
		{name: "ListenerSet", resource: "listenersets", goType: reflect.TypeFor[gwv1.ListenerSet]()},
		{name: "ReferenceGrant", resource: "referencegrants", goType: reflect.TypeFor[gwv1.ReferenceGrant](), older: []string{"v1beta1"}},
		{name: kindTLSPolicy, resource: "backendtlspolicies", goType: reflect.TypeFor[gwv1.BackendTLSPolicy](), older: []string{"v1alpha3"}},
		{name: "GRPCRoute", resource: "grpcroutes", goType: reflect.TypeFor[gwv1.GRPCRoute](), older: []string{"v1alpha2"}},
		// Every TLSRoute is valid in v1alpha2, which has fewer rules than v1alpha3.
		{name: "TLSRoute", resource: "tlsroutes", goType: reflect.TypeFor[gwv1.TLSRoute](), older: []string{"v1alpha2", "v1alpha3"}},
		{name: "TCPRoute", resource: "tcproutes", goType: reflect.TypeFor[gwv1.TCPRoute](), older: []string{"v1alpha2"}},
		{name: "UDPRoute", resource: "udproutes", goType: reflect.TypeFor[gwv1.UDPRoute](), older: []string{"v1alpha2"}},
	}
}
