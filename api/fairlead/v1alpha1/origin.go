package v1alpha1

import (
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// OriginKind is the kind of the object that a hub object was created for.
type OriginKind string

// Kinds of the objects in a tenant cluster that request a LoadBalancer or a Route.
const (
	OriginService     OriginKind = "Service"
	OriginIngress     OriginKind = "Ingress"
	OriginGateway     OriginKind = "Gateway"
	OriginListenerSet OriginKind = "ListenerSet"
	OriginHTTPRoute   OriginKind = "HTTPRoute"
	OriginGRPCRoute   OriginKind = "GRPCRoute"
	OriginTLSRoute    OriginKind = "TLSRoute"
)

// Other kinds of origins.
const (
	// OriginIngresses marks the LoadBalancer that all Ingresses of a class share. The origin has no
	// namespace, and its name is the class, followed by /INGRESSCLASS unless that is fairlead.
	OriginIngresses OriginKind = "Ingresses"
	// OriginSecret marks the copy of a Secret that Ingresses use.
	OriginSecret OriginKind = "Secret"
	// OriginGatewaySecret marks the copy of a Secret that Gateways use.
	OriginGatewaySecret OriginKind = "GatewaySecret"
	// OriginGatewayService marks the TargetGroups of a Service that is a backend of Gateway API routes.
	OriginGatewayService OriginKind = "GatewayService"
	// OriginLoadBalancer marks the copies of a management cluster's LoadBalancer and its TargetGroups.
	OriginLoadBalancer OriginKind = "LoadBalancer"
	// OriginCluster marks the Tenant of a Cluster API Cluster that joined automatically.
	OriginCluster OriginKind = "Cluster"
)

// RequestsLoadBalancing reports whether objects of kind k are those with which a tenant's users
// request a LoadBalancer or a Route, and which they delete to give it up.
func (k OriginKind) RequestsLoadBalancing() bool {
	switch k {
	case OriginService, OriginIngress, OriginGateway, OriginListenerSet, OriginHTTPRoute, OriginGRPCRoute, OriginTLSRoute:
		return true
	}
	return false
}

// HidesHub reports whether the status of a hub object with an origin of kind k is shown to a
// tenant's user, who cannot see hub objects. Its messages must not refer to them.
func (k OriginKind) HidesHub() bool {
	return k.RequestsLoadBalancing() || k == OriginIngresses
}

// Origin identifies the object that a hub object was created for. AnnotationOrigin stores it as
// KIND/NAMESPACE/NAME, or as Ingresses/CLASS. The zero value means that there is no origin.
//
// +kubebuilder:object:generate=false
type Origin struct {
	Kind      OriginKind
	Namespace string
	Name      string
}

// NewOrigin returns the Origin for the object with the given kind and key.
func NewOrigin(kind OriginKind, key types.NamespacedName) Origin {
	return Origin{Kind: kind, Namespace: key.Namespace, Name: key.Name}
}

// OriginOf returns the origin of a hub object. It returns the zero Origin if AnnotationOrigin is
// missing or malformed. Tenants write the annotation, so it proves nothing about other tenants.
func OriginOf(object metav1.Object) Origin {
	value := object.GetAnnotations()[AnnotationOrigin]
	// Origins appear in messages, and no name has spaces or control characters.
	isUnprintable := func(r rune) bool { return r <= ' ' || r > '~' }
	kind, rest, found := strings.Cut(value, "/")
	if !found || kind == "" || strings.ContainsFunc(value, isUnprintable) {
		return Origin{}
	}
	if OriginKind(kind) == OriginIngresses {
		return Origin{Kind: OriginIngresses, Name: rest}
	}

	namespace, name, _ := strings.Cut(rest, "/")
	if namespace == "" || name == "" || strings.Contains(name, "/") {
		return Origin{}
	}
	return Origin{Kind: OriginKind(kind), Namespace: namespace, Name: name}
}

// Key returns the namespace and name of the object.
func (o Origin) Key() types.NamespacedName {
	return types.NamespacedName{Namespace: o.Namespace, Name: o.Name}
}

// String returns the value of AnnotationOrigin, or "" for the zero Origin.
func (o Origin) String() string {
	switch o.Kind {
	case "":
		return ""
	case OriginIngresses:
		return string(o.Kind) + "/" + o.Name
	}
	return string(o.Kind) + "/" + o.Namespace + "/" + o.Name
}
