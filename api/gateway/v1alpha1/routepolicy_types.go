package v1alpha1

import (
	fairleadv1 "fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// RoutePolicy adds access restrictions, limits, affinity and balancing to the HTTP requests of Gateways, HTTPRoutes
// and GRPCRoutes. Create it in the tenant cluster, in the namespace of its targets.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:resource:path=routepolicies,categories=gateway-api
// +kubebuilder:metadata:labels="gateway.networking.k8s.io/policy=Inherited"
// +kubebuilder:metadata:annotations="helm.sh/resource-policy=keep"
// +kubebuilder:printcolumn:name="Accepted",type=string,JSONPath=`.status.ancestors[0].conditions[?(@.type=="Accepted")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.ancestors[0].conditions[?(@.type=="Accepted")].reason`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type RoutePolicy struct {
	metav1.TypeMeta `json:",inline"`
	// +optional
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// spec holds the targets and their settings.
	Spec RoutePolicySpec `json:"spec"`
	// status says where the policy applies.
	// +optional
	// +kubebuilder:default={observedGeneration:-1}
	Status PolicyStatus `json:"status,omitzero"`
}

// RoutePolicyList is a list of RoutePolicies.
//
// +kubebuilder:object:root=true
type RoutePolicyList struct {
	metav1.TypeMeta `json:",inline"`
	// +optional
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []RoutePolicy `json:"items"`
}

// RoutePolicySpec holds the targets of a policy and their settings. A request must pass the source ranges
// and body limits of all its policies, and the authentication of its listener or Gateway. Each other setting
// comes from the most specific policy that has it.
//
// +kubebuilder:validation:XValidation:rule="!has(self.noAuthRoutes) || self.targetRefs.all(t, t.kind == 'Gateway')",message="noAuthRoutes needs targets of the kind Gateway"
// +kubebuilder:validation:XValidation:rule="!has(self.affinity) || !has(self.balancing)",message="affinity chooses the Pod itself, so it excludes balancing"
type RoutePolicySpec struct {
	// targetRefs lists the targets. If several policies have the same target, only the oldest applies to it.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	TargetRefs []TargetReference `json:"targetRefs"`
	// allowedSourceRanges lists the CIDRs of the allowed clients. Others get status 403.
	// +optional
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=49
	// +listType=atomic
	AllowedSourceRanges []string `json:"allowedSourceRanges,omitempty"`
	// deniedSourceRanges lists the CIDRs of clients that get status 403, even if they are allowed.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=49
	// +listType=atomic
	DeniedSourceRanges []string `json:"deniedSourceRanges,omitempty"`
	// basicAuth requires a user name and password. Other requests get status 401.
	// +optional
	BasicAuth *BasicAuth `json:"basicAuth,omitempty"`
	// externalAuth asks a server whether to allow each request. Requests are denied while it is missing or
	// unreachable.
	// +optional
	ExternalAuth *Authenticator `json:"externalAuth,omitempty"`
	// noAuthRoutes lists the routes of a Gateway to which this policy's basicAuth and externalAuth do not
	// apply, such as that of a login page. Only these routes can replace them with their own.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +listType=atomic
	NoAuthRoutes []RouteReference `json:"noAuthRoutes,omitempty"`
	// clientLimits limits each client address, for each route and on each proxy. Requests over a limit get
	// status 503.
	// +optional
	ClientLimits *fairleadv1.ClientLimits `json:"clientLimits,omitempty"`
	// maxBodyBytes rejects larger request bodies with status 413.
	// +optional
	// +kubebuilder:validation:Minimum=1
	MaxBodyBytes int64 `json:"maxBodyBytes,omitempty"`
	// affinity sends related requests to the same Pod. It needs a rule with one backend and Pod targets.
	// +optional
	Affinity *HashAffinity `json:"affinity,omitempty"`
	// balancing says how requests are divided among the Pods of each backend. It needs Pod targets, and has no
	// effect on a rule with affinity.
	// +optional
	Balancing *fairleadv1.Balancing `json:"balancing,omitempty"`
	// compression compresses text responses for the clients that accept it.
	// +optional
	Compression *fairleadv1.Compression `json:"compression,omitempty"`
}

// TargetReference identifies an object in the namespace of the policy, or a part of it.
type TargetReference struct {
	// group is the API group of the target.
	// +kubebuilder:validation:Enum="gateway.networking.k8s.io"
	Group string `json:"group"`
	// kind is the kind of the target.
	// +kubebuilder:validation:Enum=Gateway;HTTPRoute;GRPCRoute
	Kind string `json:"kind"`
	// name is the name of the target.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
	// sectionName is the name of a Gateway's listener or a route's rule. By default, all are targets.
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	SectionName string `json:"sectionName,omitempty"`
}

// BasicAuth holds the settings of basic authentication (RFC 7617).
type BasicAuth struct {
	// secretName names a Secret in the namespace of the policy. Its key "auth" holds the output of htpasswd.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	SecretName string `json:"secretName"`
	// realm is shown by browsers when they ask for the password.
	// +optional
	// +kubebuilder:validation:MaxLength=256
	Realm string `json:"realm,omitempty"`
}

// RouteReference identifies a route in any namespace.
type RouteReference struct {
	// kind is the kind of the route.
	// +kubebuilder:validation:Enum=HTTPRoute;GRPCRoute
	Kind string `json:"kind"`
	// namespace is the namespace of the route.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	Namespace string `json:"namespace"`
	// name is the name of the route.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
}

// Authenticator has the fields of Gateway API's experimental filter ExternalAuth.
//
// +kubebuilder:validation:XValidation:rule="!has(self.http) || self.protocol == 'HTTP'",message="http needs the protocol HTTP"
// +kubebuilder:validation:XValidation:rule="!has(self.grpc) || self.protocol == 'GRPC'",message="grpc needs the protocol GRPC"
type Authenticator struct {
	// protocol is HTTP, or GRPC for Envoy's service envoy.service.auth.v3.Authorization. With HTTP, status
	// 200 allows the request, and the client gets any other response.
	// +kubebuilder:validation:Enum=HTTP;GRPC
	Protocol string `json:"protocol"`
	// backendRef identifies the authenticator's Service.
	BackendRef AuthenticatorReference `json:"backendRef"`
	// http holds the settings for the protocol HTTP.
	// +optional
	HTTP *HTTPAuthenticator `json:"http,omitempty"`
	// grpc holds the settings for the protocol GRPC.
	// +optional
	GRPC *GRPCAuthenticator `json:"grpc,omitempty"`
	// forwardBody sends the request's body to the authenticator.
	// +optional
	ForwardBody *ForwardBody `json:"forwardBody,omitempty"`
}

// AuthenticatorReference identifies a port of a Service.
type AuthenticatorReference struct {
	// name is the name of the Service.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
	// namespace defaults to that of the policy. Another one needs a ReferenceGrant for RoutePolicies.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Namespace string `json:"namespace,omitempty"`
	// port is the number of the Service's port.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	Port int32 `json:"port"`
}

// HTTPAuthenticator describes the exchange with an HTTP authenticator.
type HTTPAuthenticator struct {
	// path is put before the path of the client's request.
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	Path string `json:"path,omitempty"`
	// allowedHeaders lists the client's headers that the authenticator gets besides Host and Authorization.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=256
	// +listType=atomic
	AllowedHeaders []string `json:"allowedHeaders,omitempty"`
	// allowedResponseHeaders lists the authenticator's headers that the backend gets. The client's own values
	// are removed. An empty list copies all headers, and lets a client supply those that the authenticator omits.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=256
	// +listType=atomic
	AllowedResponseHeaders []string `json:"allowedResponseHeaders,omitempty"`
}

// GRPCAuthenticator describes the calls of a gRPC authenticator.
type GRPCAuthenticator struct {
	// allowedHeaders lists the client's headers that the authenticator gets. By default, it gets all.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=256
	// +listType=atomic
	AllowedHeaders []string `json:"allowedHeaders,omitempty"`
}

// ForwardBody limits the request body that an authenticator gets.
type ForwardBody struct {
	// maxSize is in bytes. Requests with a larger body get status 413.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	MaxSize int32 `json:"maxSize"`
}

// HashAffinity chooses a Pod by consistent hashing.
type HashAffinity struct {
	// hashKey is text with variables, such as ${client}, ${path}, ${header.NAME}, ${cookie.NAME} and
	// ${param.NAME}. Requests with the same value reach the same Pod.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=1024
	HashKey string `json:"hashKey"`
}

// PolicyStatus extends Gateway API's type of the same name with the fields that GitOps tools read.
type PolicyStatus struct {
	// observedGeneration is the metadata.generation that the status describes, or -1 for a new object.
	// +optional
	// +kubebuilder:validation:Minimum=-1
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// ancestors has an entry for each Gateway that serves a target, and for each target without a Gateway.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	Ancestors []PolicyAncestorStatus `json:"ancestors,omitempty"`
	// conditions holds the condition Reconciling while an ancestor does not accept the policy.
	// +optional
	// +kubebuilder:validation:MaxItems=8
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// PolicyAncestorStatus is the status of a policy for one ancestor.
type PolicyAncestorStatus struct {
	// ancestorRef identifies the Gateway or target.
	AncestorRef AncestorReference `json:"ancestorRef"`
	// controllerName is fairlead.dev/gateway.
	// +kubebuilder:validation:MaxLength=253
	ControllerName string `json:"controllerName"`
	// conditions holds the condition Accepted.
	// +kubebuilder:validation:MaxItems=8
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions"`
}

// AncestorReference identifies an object of Gateway API.
type AncestorReference struct {
	// group is the API group of the object.
	// +kubebuilder:validation:MaxLength=253
	Group string `json:"group"`
	// kind is the kind of the object.
	// +kubebuilder:validation:MaxLength=63
	Kind string `json:"kind"`
	// namespace is the namespace of the object.
	// +kubebuilder:validation:MaxLength=63
	Namespace string `json:"namespace"`
	// name is the name of the object.
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
}
