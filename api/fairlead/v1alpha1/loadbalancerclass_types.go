package v1alpha1

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// AnnounceMode selects how proxies attract the traffic for an address.
//
// +kubebuilder:validation:Enum=Layer2;BGP;None
type AnnounceMode string

const (
	// AnnounceLayer2 makes one proxy answer ARP and NDP requests for each address.
	AnnounceLayer2 AnnounceMode = "Layer2"
	// AnnounceBGP makes every proxy advertise each address to the routers of its ProxyPool.
	AnnounceBGP AnnounceMode = "BGP"
	// AnnounceNone leaves it to the administrator to route the addresses to the proxies.
	AnnounceNone AnnounceMode = "None"
)

// SourceIPMode selects the source address that targets see.
//
// +kubebuilder:validation:Enum=Direct;Preserve;Masquerade
type SourceIPMode string

const (
	// SourceIPDirect forwards every Service directly that can be, without probing the network first.
	SourceIPDirect SourceIPMode = "Direct"
	// SourceIPPreserve keeps the client's address. Targets must route replies through the proxy host.
	SourceIPPreserve SourceIPMode = "Preserve"
	// SourceIPMasquerade replaces the client's address with the proxy's.
	SourceIPMasquerade SourceIPMode = "Masquerade"
)

// ClassProxy implements LoadBalancers with Fairlead proxies.
type ClassProxy struct {
	// pool is the name of the proxy pool that serves this class. A Proxy joins a pool through its
	// spec.pool. This field is immutable, because an allocated address stays with its proxy pool.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="pool is immutable, because the other proxies would not serve the allocated addresses: create another LoadBalancerClass"
	Pool string `json:"pool"`
	// announce selects how clients find the proxies: through ARP and NDP (Layer2), through routes
	// that the proxies advertise (BGP), or through routes that you configure (None). The proxy hosts'
	// own addresses are never announced. Defaults to Layer2.
	// +optional
	Announce AnnounceMode `json:"announce,omitempty"`
	// assignAddresses makes a proxy add each load balancer IP address to its host's loopback
	// interface while it serves that address. By default, a proxy adds only the addresses that it
	// needs in order to announce them.
	// +optional
	AssignAddresses bool `json:"assignAddresses,omitempty"`
	// sourceIP selects whether targets see the client's address. By default, a Service with
	// externalTrafficPolicy Local is forwarded directly if a probe shows that the network allows it,
	// and other targets see the proxy's address. Direct forwards Services with either policy directly,
	// without a probe. Masquerade never does. With Preserve, targets see the client's address and must
	// route replies through the proxy host. Direct and Preserve need the nftables data plane.
	// +optional
	SourceIP SourceIPMode `json:"sourceIP,omitempty"`
	// targetRanges restricts the targets in namespaces that have no Tenant. If it is set, such a
	// namespace can use only the ranges of the entries that match it.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +listType=atomic
	TargetRanges []TargetRange `json:"targetRanges,omitempty"`
}

// TargetRange allows target addresses for namespaces that have no Tenant.
type TargetRange struct {
	// namespaces lists the namespaces that this entry matches. If it is empty, all match.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=63
	// +listType=set
	Namespaces []string `json:"namespaces,omitempty"`
	// cidrs lists the allowed ranges. Loopback, link-local and cloud metadata addresses need their
	// own entry.
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=49
	// +kubebuilder:validation:XValidation:rule="self.all(r, isCIDR(r))",message="cidrs must be CIDRs, such as 10.1.0.0/16"
	// +listType=atomic
	CIDRs []string `json:"cidrs"`
}

// ClassService implements each LoadBalancer with a Service in the hub.
type ClassService struct {
	// type is the type of the generated Services.
	// +kubebuilder:validation:Enum=LoadBalancer;ClusterIP
	Type string `json:"type"`
	// loadBalancerClass is the spec.loadBalancerClass of the generated Services.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	LoadBalancerClass string `json:"loadBalancerClass,omitempty"`
	// annotations are added to the generated Services.
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	Annotations map[string]string `json:"annotations,omitempty"`
	// labels are added to the generated Services.
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	Labels map[string]string `json:"labels,omitempty"`
}

// ClassHooksOnly is for load balancers that another controller manages. Fairlead only delays a
// Machine's deletion until that controller has drained the Machine.
type ClassHooksOnly struct {
	// infrastructureRef identifies the external load balancer. This field is immutable, because
	// target states reported for one load balancer are not valid for another.
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="infrastructureRef is immutable: create another LoadBalancerClass and recreate the LoadBalancers with it"
	InfrastructureRef clusterv1.ObjectReference `json:"infrastructureRef"`
}

// ClassDefaults holds default values for fields that a LoadBalancer omits. The defaults apply
// without being written to the LoadBalancer's spec.
type ClassDefaults struct {
	// drainTimeout is how long connections to a removed target stay open. Defaults to 5m, or to 70s for
	// a control plane that proxies serve.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('0s') && duration(self) <= duration('720h')",message="drainTimeout must be a duration between 0s and 720h, such as 5m"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	DrainTimeout *metav1.Duration `json:"drainTimeout,omitempty"`
	// +optional
	HealthCheck *clusterv1.HealthCheck `json:"healthCheck,omitempty"`
}

// LoadBalancerClassSpec selects an implementation. Exactly one of proxy, service, contour,
// infrastructureTemplate and hooksOnly must be set.
//
// +kubebuilder:validation:XValidation:rule="[has(self.proxy), has(self.service), has(self.contour), has(self.infrastructureTemplate), has(self.hooksOnly)].filter(x, x).size() == 1",message="set exactly one of proxy, service, contour, infrastructureTemplate and hooksOnly"
// +kubebuilder:validation:XValidation:rule="!has(oldSelf.hooksOnly) || has(self.hooksOnly)",message="hooksOnly cannot be removed: create another LoadBalancerClass and recreate the LoadBalancers with it"
type LoadBalancerClassSpec struct {
	// +optional
	Proxy *ClassProxy `json:"proxy,omitempty"`
	// +optional
	Service *ClassService `json:"service,omitempty"`
	// +optional
	Contour *ClassContour `json:"contour,omitempty"`
	// infrastructureTemplate implements each LoadBalancer with a provider object created from this
	// template in the fairlead-system namespace.
	// +optional
	InfrastructureTemplate *clusterv1.ObjectReference `json:"infrastructureTemplate,omitempty"`
	// +optional
	HooksOnly *ClassHooksOnly `json:"hooksOnly,omitempty"`
	// addressPools lists the AddressPools to allocate from, in order of preference. With
	// infrastructureTemplate it is optional, and the provider must support allocated addresses.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=atomic
	AddressPools []string `json:"addressPools,omitempty"`
	// +optional
	Ingress *ClassIngress `json:"ingress,omitempty"`
	// +optional
	Defaults *ClassDefaults `json:"defaults,omitempty"`
}

// MaxClassAddressRanges is the maximum length of a class's status.addressRanges.
const MaxClassAddressRanges = 256

// LoadBalancerClassStatus reports whether the class is usable.
type LoadBalancerClassStatus struct {
	// observedGeneration is the metadata.generation that the status describes, or -1 for a new object.
	// +optional
	// +kubebuilder:validation:Minimum=-1
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// addressRanges contains every address of the class's proxy pool that the class can allocate, or that
	// is allocated. Proxies of other pools refuse these ranges as targets. It is empty unless all of those
	// addresses come from fixed ranges, and the other proxies then watch the pool's Addresses instead.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +kubebuilder:validation:items:MaxLength=100
	// +listType=atomic
	AddressRanges []string `json:"addressRanges,omitempty"`
	// inUse is true while LoadBalancers or Routes have the class. The hub then refuses to delete it.
	// +optional
	InUse bool `json:"inUse,omitempty"`
	// tunnel is set while a Tenant with a tunnel can use the class.
	// +optional
	Tunnel *ClassTunnel `json:"tunnel,omitempty"`
	// conditions describe the current state of the object.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// LoadBalancerClass defines a load balancer implementation and its defaults.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:storageversion
// +kubebuilder:resource:path=loadbalancerclasses,scope=Cluster,shortName=lbc,categories=fairlead
// +kubebuilder:printcolumn:name="Proxies",type=string,JSONPath=`.spec.proxy.pool`
// +kubebuilder:printcolumn:name="Pools",type=string,JSONPath=`.spec.addressPools`
// +kubebuilder:printcolumn:name="Accepted",type=string,JSONPath=`.status.conditions[?(@.type=="Accepted")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Accepted")].reason`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type LoadBalancerClass struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +required
	Spec LoadBalancerClassSpec `json:"spec"`
	// +optional
	// +kubebuilder:default={observedGeneration:-1}
	Status LoadBalancerClassStatus `json:"status,omitempty"`
}

// LoadBalancerClassList is a list of LoadBalancerClasses.
//
// +kubebuilder:object:root=true
type LoadBalancerClassList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []LoadBalancerClass `json:"items"`
}
