package v1beta1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// The maximum lengths of a LoadBalancer's spec.ports and spec.sourceRanges.
const (
	MaxPorts        = 1000
	MaxSourceRanges = 2000
)

// Role is the purpose of a LoadBalancer. Only a ControlPlane LoadBalancer provides the API server
// endpoint of a Cluster.
//
// +kubebuilder:validation:Enum=ControlPlane;Workload
type Role string

const (
	RoleControlPlane Role = "ControlPlane"
	RoleWorkload     Role = "Workload"
)

// Protocol is the transport protocol of a port.
//
// +kubebuilder:validation:Enum=TCP;UDP;SCTP
type Protocol string

const (
	ProtocolTCP  Protocol = "TCP"
	ProtocolUDP  Protocol = "UDP"
	ProtocolSCTP Protocol = "SCTP"
)

// Mode is the protocol level at which the data plane proxies a port.
//
// +kubebuilder:validation:Enum=TCP;UDP;HTTP;HTTPS;TLS
type Mode string

const (
	ModeTCP   Mode = "TCP"
	ModeUDP   Mode = "UDP"
	ModeHTTP  Mode = "HTTP"
	ModeHTTPS Mode = "HTTPS"
	ModeTLS   Mode = "TLS"
)

// Endpoint is a host and a port that clients use. Both are set, or neither is.
//
// +kubebuilder:validation:XValidation:rule="(has(self.host) && dyn(self.host) != null && self.host.size() > 0) == (has(self.port) && dyn(self.port) != null && self.port != 0)",message="host and port must be set together: set both or neither"
// +kubebuilder:validation:XValidation:rule="!has(self.host) || dyn(self.host) == null || self.host.size() == 0 || isIP(self.host) || !format.dns1123Subdomain().validate(self.host.lowerAscii()).hasValue()",message="host must be a DNS name, such as api.example.com, or an IP address",fieldPath=".host"
type Endpoint struct {
	// host is a DNS name or an IP address.
	// +optional
	// +nullable
	// +kubebuilder:validation:MaxLength=253
	Host string `json:"host,omitempty"`
	// port is the port of the endpoint. It must be set together with host.
	// +optional
	// +nullable
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=65535
	Port int32 `json:"port,omitempty"`
}

// ObjectReference refers to an object in the same namespace. Fairlead finds the API version through
// discovery.
type ObjectReference struct {
	// apiGroup is the API group of the referenced kind.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	APIGroup string `json:"apiGroup,omitempty"`
	// kind is the referenced kind.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	Kind string `json:"kind"`
	// name is the name of the referenced object.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
}

// KindReference names a kind without a version.
type KindReference struct {
	// apiGroup is the API group of the referenced kind.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	APIGroup string `json:"apiGroup,omitempty"`
	// kind is the referenced kind.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	Kind string `json:"kind"`
}

// Port is one port of a LoadBalancer.
//
// +kubebuilder:validation:XValidation:rule="!has(self.mode) || self.protocol == (self.mode == 'UDP' ? 'UDP' : 'TCP')",message="mode UDP requires protocol UDP, and all other modes require protocol TCP",fieldPath=".mode"
// +kubebuilder:validation:XValidation:rule="!has(self.tls) || (has(self.mode) && self.mode in ['HTTPS', 'TLS'])",message="tls requires mode HTTPS or TLS",fieldPath=".tls"
type Port struct {
	// name must be unique among the LoadBalancer's ports.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Name string `json:"name,omitempty"`
	// +kubebuilder:default=TCP
	Protocol Protocol `json:"protocol,omitempty"`
	// port is the port that clients connect to.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	Port int32 `json:"port"`
	// targetPort is the port on the targets. Defaults to port.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	TargetPort int32 `json:"targetPort,omitempty"`
	// mode is the protocol level at which the port is proxied. Defaults to TCP or UDP, matching
	// protocol.
	// +optional
	Mode Mode `json:"mode,omitempty"`
	// tls configures certificates for the HTTPS and TLS modes.
	// +optional
	TLS *PortTLS `json:"tls,omitempty"`
	// backends divides the port's connections among several sets of targets. It replaces
	// spec.selector and targetPort for this port.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	Backends []PortBackend `json:"backends,omitempty"`
}

// PortBackend receives a share of a port's connections.
type PortBackend struct {
	// selector selects TargetGroups in the same namespace by label. Without it, this share of the
	// connections is refused.
	// +optional
	// +kubebuilder:validation:MaxProperties=8
	Selector map[string]string `json:"selector,omitempty"`
	// port is the port on the targets. Defaults to the port that clients connect to.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	Port int32 `json:"port,omitempty"`
	// weight is the share, relative to the sum of all weights. It does not depend on the number of
	// targets.
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=1000000
	Weight int32 `json:"weight"`
	// priority enables failover. A backend with a priority gets connections only while it has a
	// healthy target and no backend with a lower number does. failOpen does not apply to it. Set it
	// on all backends of a port or on none.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=100
	Priority int32 `json:"priority,omitempty"`
}

// PortTLS configures TLS termination for a port.
type PortTLS struct {
	// certificateRefs lists Secrets of type kubernetes.io/tls in the LoadBalancer's namespace.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=16
	// +listType=map
	// +listMapKey=name
	CertificateRefs []SecretReference `json:"certificateRefs"`
}

// SecretReference refers to a Secret in the same namespace.
type SecretReference struct {
	// name is the name of the Secret.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
}

// HealthCheckType is the protocol used to probe a target.
//
// +kubebuilder:validation:Enum=TCP;HTTP;HTTPS;None
type HealthCheckType string

const (
	HealthCheckTCP   HealthCheckType = "TCP"
	HealthCheckHTTP  HealthCheckType = "HTTP"
	HealthCheckHTTPS HealthCheckType = "HTTPS"
	HealthCheckNone  HealthCheckType = "None"
)

// HealthCheck configures how targets are probed. Fairlead uses the first check that is set: the
// LoadBalancer's, the TargetGroup's or the class's. Checks are not merged.
//
// +kubebuilder:validation:XValidation:rule="!has(self.path) || self.type in ['HTTP', 'HTTPS']",message="path requires type HTTP or HTTPS",fieldPath=".path"
// +kubebuilder:validation:XValidation:rule="!has(self.additionalStatusCodes) || self.type in ['HTTP', 'HTTPS']",message="additionalStatusCodes requires type HTTP or HTTPS",fieldPath=".additionalStatusCodes"
type HealthCheck struct {
	Type HealthCheckType `json:"type"`
	// port is the port to probe. Defaults to the target port.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	Port int32 `json:"port,omitempty"`
	// path is the request path of HTTP and HTTPS checks. Defaults to "/".
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	// +kubebuilder:validation:Pattern=`^/[^\s]*$`
	Path string `json:"path,omitempty"`
	// interval is the time between probes. Defaults to 2s.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('100ms') && duration(self) <= duration('1h')",message="interval must be a duration between 100ms and 1h, such as 2s"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	Interval *metav1.Duration `json:"interval,omitempty"`
	// timeout is how long a probe waits for a response. Defaults to 1s.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('10ms') && duration(self) <= duration('1m')",message="timeout must be a duration between 10ms and 1m, such as 1s"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	Timeout *metav1.Duration `json:"timeout,omitempty"`
	// healthyThreshold is the number of consecutive successes after which an unhealthy target becomes
	// healthy. Defaults to 2.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=100
	HealthyThreshold int32 `json:"healthyThreshold,omitempty"`
	// unhealthyThreshold is the number of consecutive failures after which a healthy target becomes
	// unhealthy. Defaults to 2.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=100
	UnhealthyThreshold int32 `json:"unhealthyThreshold,omitempty"`
	// additionalStatusCodes lists HTTP status codes that count as success in addition to 200-399.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:Minimum=100
	// +kubebuilder:validation:items:Maximum=599
	// +listType=set
	AdditionalStatusCodes []int32 `json:"additionalStatusCodes,omitempty"`
}

// HookType is the Cluster API hook that blocks a Machine's deletion until it is removed from the
// load balancer.
//
// +kubebuilder:validation:Enum=PreDrain;PreTerminate;None
type HookType string

const (
	// HookPreDrain pauses a Machine's deletion before its Node is drained, and so before a control
	// plane Machine leaves etcd.
	HookPreDrain HookType = "PreDrain"
	// HookPreTerminate blocks deletion after the Node is drained and before its infrastructure is
	// deleted.
	HookPreTerminate HookType = "PreTerminate"
	// HookNone does not block deletion.
	HookNone HookType = "None"
)

// OnMaxWait is the action to take when a Machine's deletion has been blocked for maxWait.
//
// +kubebuilder:validation:Enum=Release;Block
type OnMaxWait string

const (
	// OnMaxWaitRelease lets the Machine's deletion proceed even if proxies may still send it traffic.
	OnMaxWaitRelease OnMaxWait = "Release"
	// OnMaxWaitBlock keeps blocking the Machine's deletion until all proxies stop sending it traffic.
	OnMaxWaitBlock OnMaxWait = "Block"
)

// MachineHooks configures how a Machine's deletion waits for its removal from the load balancer.
type MachineHooks struct {
	// type is the Cluster API deletion hook to set on Machines. Defaults to PreDrain.
	// +optional
	Type HookType `json:"type,omitempty"`
	// maxWait is how long the hook blocks deletion before onMaxWait applies. Defaults to 10m.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('0s') && duration(self) <= duration('720h')",message="maxWait must be a duration between 0s and 720h, such as 10m"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	MaxWait *metav1.Duration `json:"maxWait,omitempty"`
	// onMaxWait selects whether the hook is removed (Release) or kept (Block) after maxWait. Defaults
	// to Release.
	// +optional
	OnMaxWait OnMaxWait `json:"onMaxWait,omitempty"`
}

// SessionAffinity selects whether a client's connections go to the same target.
//
// +kubebuilder:validation:Enum=None;ClientIP
type SessionAffinity string

const (
	SessionAffinityNone     SessionAffinity = "None"
	SessionAffinityClientIP SessionAffinity = "ClientIP"
)

// IPFamily is the IP version of an address.
//
// +kubebuilder:validation:Enum=IPv4;IPv6
type IPFamily string

const (
	IPv4 IPFamily = "IPv4"
	IPv6 IPFamily = "IPv6"
)

// IPFamilyPolicy selects single-stack or dual-stack addresses, as for a Service.
//
// +kubebuilder:validation:Enum=SingleStack;PreferDualStack;RequireDualStack
type IPFamilyPolicy string

const (
	SingleStack      IPFamilyPolicy = "SingleStack"
	PreferDualStack  IPFamilyPolicy = "PreferDualStack"
	RequireDualStack IPFamilyPolicy = "RequireDualStack"
)

// Forwarding selects how packets travel from a proxy to the targets.
//
// +kubebuilder:validation:Enum=NAT;ProbeDirect;Direct
type Forwarding string

const (
	// ForwardingNAT translates the destination to a target's address and port. Replies return
	// through the proxy.
	ForwardingNAT Forwarding = "NAT"
	// ForwardingProbeDirect forwards like ForwardingNAT, and makes the proxies report whether
	// ForwardingDirect would work.
	ForwardingProbeDirect Forwarding = "ProbeDirect"
	// ForwardingDirect passes packets to the targets with their addresses and ports unchanged. The
	// targets must accept the load balancer's address, and they answer clients directly.
	ForwardingDirect Forwarding = "Direct"
)

// TrafficDistribution is a preference among eligible targets.
//
// +kubebuilder:validation:Enum=PreferSameZone
type TrafficDistribution string

const (
	// PreferSameZone uses targets in the proxy's zone if any is available.
	PreferSameZone TrafficDistribution = "PreferSameZone"
)

// LoadBalancerSpec defines the ports, targets and implementation of a LoadBalancer.
//
// +kubebuilder:validation:XValidation:rule="!(has(self.className) && self.className.size() > 0 && has(self.infrastructureRef))",message="className and infrastructureRef are mutually exclusive"
// +kubebuilder:validation:XValidation:rule="!has(oldSelf.className) || oldSelf.className.size() == 0 || (has(self.className) && self.className == oldSelf.className) || (!has(oldSelf.targetKind) && has(oldSelf.selector) && dyn(oldSelf.selector) != null && has(oldSelf.selector.matchLabels) && ('fairlead.dev/targets' in oldSelf.selector.matchLabels || 'fairlead.dev/pods' in oldSelf.selector.matchLabels))",message="className is immutable once set: delete the LoadBalancer and create it with the other class"
type LoadBalancerSpec struct {
	// role is the purpose of the LoadBalancer. Defaults to ControlPlane if a Cluster refers to it as
	// its control plane load balancer, and to Workload otherwise.
	// +optional
	Role Role `json:"role,omitempty"`
	// clusterName is the Cluster API Cluster that the LoadBalancer belongs to. Defaults to the
	// selector's cluster.x-k8s.io/cluster-name label.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self.matches('^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$')",message="clusterName must be the name of a Cluster in the same namespace"
	ClusterName string `json:"clusterName,omitempty"`
	// className is the name of a LoadBalancerClass. If it is unset, the manager fills in the default
	// class. It is immutable once set, unless the LoadBalancer selects the targets of a tenant's Service.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	ClassName string `json:"className,omitempty"`
	// infrastructureRef refers to the provider object that implements this LoadBalancer. It is
	// mutually exclusive with className.
	// +optional
	InfrastructureRef *ObjectReference `json:"infrastructureRef,omitempty"`
	// endpoint is the host and port that clients use to reach a control plane.
	// +optional
	// +nullable
	Endpoint *Endpoint `json:"endpoint,omitempty"`
	// alternateEndpoints lists additional endpoints of the load balancer. A DNSZone can publish their
	// names.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	AlternateEndpoints []Endpoint `json:"alternateEndpoints,omitempty"`
	// waitForDNS delays setting the Cluster's control plane endpoint until the DNSResolvable condition
	// is true, so that the first Machine can resolve the endpoint's host.
	// +optional
	WaitForDNS bool `json:"waitForDNS,omitempty"`
	// targetKind is the kind that selector matches: TargetGroup, Machine or Node (of this cluster).
	// Defaults to Machine if there is a clusterName, and to TargetGroup otherwise.
	// +optional
	TargetKind *KindReference `json:"targetKind,omitempty"`
	// selector selects targets by label. An empty selector is treated as unset.
	// +optional
	// +nullable
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
	// ports lists the ports to serve. For the ControlPlane role, it defaults to one TCP port that
	// forwards endpoint.port (or 6443) to 6443.
	// +optional
	// +kubebuilder:validation:MaxItems=1000
	// +listType=map
	// +listMapKey=port
	// +listMapKey=protocol
	Ports []Port `json:"ports,omitempty"`
	// healthCheck configures how targets are probed. Defaults to the TargetGroup's check, then the
	// class's. Without either, a load balancer with the role ControlPlane probes /readyz on the API
	// server's port, if its targets are Machines or that port is 6443. Other TCP targets are probed
	// with a TCP connection, and UDP and SCTP ports not at all.
	// +optional
	HealthCheck *HealthCheck `json:"healthCheck,omitempty"`
	// failOpen sends traffic to all targets when all of them are unhealthy. Defaults to true.
	// +optional
	FailOpen *bool `json:"failOpen,omitempty"`
	// +optional
	MachineHooks *MachineHooks `json:"machineHooks,omitempty"`
	// addressTypes lists the Machine or Node address types to use, in order of preference.
	// +optional
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=63
	// +listType=atomic
	AddressTypes []string `json:"addressTypes,omitempty"`
	// addresses requests specific IP addresses. Unless an agent created the LoadBalancer, the manager
	// fills in the addresses that it allocated.
	// +optional
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=45
	// +kubebuilder:validation:XValidation:rule="self.all(a, isIP(a))",message="addresses must be IP addresses, such as 192.0.2.7"
	// +listType=atomic
	Addresses []string `json:"addresses,omitempty"`
	// publishedAddresses lists the IP addresses that the Service showed before it had this
	// LoadBalancer. They are allocated if they are available, even if the pool is not requestable.
	// +optional
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=45
	// +listType=atomic
	PublishedAddresses []string `json:"publishedAddresses,omitempty"`
	// excludedAddresses lists IP addresses that must not be allocated. The agent sets it while other
	// Services wait for their published addresses.
	// +optional
	// +kubebuilder:validation:MaxItems=4096
	// +kubebuilder:validation:items:MaxLength=45
	// +listType=atomic
	ExcludedAddresses []string `json:"excludedAddresses,omitempty"`
	// sharingKey gives a new LoadBalancer the address of another with the same key, if their ports differ.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	SharingKey string `json:"sharingKey,omitempty"`
	// sharingNamespaces lists the other namespaces of the tenant cluster whose Services can share the
	// address. "*" allows all.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=63
	// +listType=atomic
	SharingNamespaces []string `json:"sharingNamespaces,omitempty"`
	// addressPools lists the AddressPools to allocate from. Defaults to the class's pools.
	// +optional
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=atomic
	AddressPools []string `json:"addressPools,omitempty"`
	// ipFamilyPolicy selects single-stack or dual-stack addresses. Defaults to SingleStack.
	// +optional
	IPFamilyPolicy IPFamilyPolicy `json:"ipFamilyPolicy,omitempty"`
	// ipFamilies lists the IP families to allocate addresses for, as for a Service.
	// +optional
	// +kubebuilder:validation:MaxItems=2
	// +kubebuilder:validation:XValidation:rule="self.size() < 2 || self[0] != self[1]",message="ipFamilies must not contain duplicates"
	// +listType=atomic
	IPFamilies []IPFamily `json:"ipFamilies,omitempty"`
	// sourceRanges restricts clients to these CIDRs. If it is empty, all clients are allowed.
	// +optional
	// +kubebuilder:validation:MaxItems=2000
	// +kubebuilder:validation:items:MaxLength=49
	// +kubebuilder:validation:XValidation:rule="self.all(r, isCIDR(r))",message="sourceRanges must be CIDRs, such as 192.0.2.0/24"
	// +listType=atomic
	SourceRanges []string `json:"sourceRanges,omitempty"`
	// sessionAffinity set to ClientIP sends a client's connections to the same target. Defaults to
	// None.
	// +optional
	SessionAffinity SessionAffinity `json:"sessionAffinity,omitempty"`
	// sessionAffinityTimeout is how long ClientIP affinity lasts. Defaults to 3h.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('1s') && duration(self) <= duration('24h')",message="sessionAffinityTimeout must be a duration between 1s and 24h, such as 3h"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	SessionAffinityTimeout *metav1.Duration `json:"sessionAffinityTimeout,omitempty"`
	// trafficDistribution set to PreferSameZone prefers targets in the proxy's zone. By default,
	// zones are ignored.
	// +optional
	TrafficDistribution TrafficDistribution `json:"trafficDistribution,omitempty"`
	// forwarding set to Direct passes packets to the targets unchanged, so that they see the client's
	// address and answer it directly. The targets must be on a subnet of the proxies and accept the
	// load balancer's address. ProbeDirect tests that, and forwards like NAT. Defaults to NAT.
	// +optional
	Forwarding Forwarding `json:"forwarding,omitempty"`
	// proxyProtocol is the version of the PROXY protocol header to send to the targets of TCP ports.
	// By default, none is sent.
	// +optional
	// +kubebuilder:validation:Enum="";V1;V2
	ProxyProtocol string `json:"proxyProtocol,omitempty"`
	// proxyProtocolPorts limits proxyProtocol to the TCP ports with these numbers. Defaults to all.
	// +optional
	// +kubebuilder:validation:MaxItems=1000
	// +kubebuilder:validation:items:Minimum=1
	// +kubebuilder:validation:items:Maximum=65535
	// +listType=atomic
	ProxyProtocolPorts []int32 `json:"proxyProtocolPorts,omitempty"`
	// drainTimeout is how long connections to a removed target stay open. 0s means no limit. Defaults
	// to the class's drainTimeout.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('0s') && duration(self) <= duration('720h')",message="drainTimeout must be a duration between 0s and 720h, such as 5m"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	DrainTimeout *metav1.Duration `json:"drainTimeout,omitempty"`
	// idleTimeout is how long a connection without traffic stays open. The default, 0s, means no
	// limit, except that UDP flows then expire after 2m.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('0s') && duration(self) <= duration('720h')",message="idleTimeout must be a duration between 0s and 720h, such as 1h"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	IdleTimeout *metav1.Duration `json:"idleTimeout,omitempty"`
}

// AddressType distinguishes IP addresses from hostnames.
//
// +kubebuilder:validation:Enum=IP;Hostname
type AddressType string

const (
	AddressTypeIP       AddressType = "IP"
	AddressTypeHostname AddressType = "Hostname"
)

// LoadBalancerAddress is an address at which a LoadBalancer is served.
type LoadBalancerAddress struct {
	Type AddressType `json:"type"`
	// value is the IP address or hostname.
	// +kubebuilder:validation:MaxLength=253
	Value string `json:"value"`
	// +optional
	Family IPFamily `json:"family,omitempty"`
	// pool is the AddressPool that the address was allocated from.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Pool string `json:"pool,omitempty"`
}

// PortStatus is the observed state of a port.
type PortStatus struct {
	// port is the port number from spec.ports.
	Port     int32    `json:"port"`
	Protocol Protocol `json:"protocol"`
	// error is the CamelCase reason why the port is not served. It is empty if the port is served or
	// pending.
	// +optional
	// +kubebuilder:validation:MaxLength=316
	Error string `json:"error,omitempty"`
	// message describes the error and how to fix it.
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	Message string `json:"message,omitempty"`
}

// TargetStatus is the state of one target, or names one selected TargetGroup.
type TargetStatus struct {
	// name is the name of the Machine, Node or TargetGroup.
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
	// address is the address of the target.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Address string `json:"address,omitempty"`
	// state is the lifecycle state of the target.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	State string `json:"state,omitempty"`
	// reason is a CamelCase reason for the state.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Reason string `json:"reason,omitempty"`
	// message gives details in human-readable form.
	// +optional
	// +kubebuilder:validation:MaxLength=1024
	Message string `json:"message,omitempty"`
	// since is when the target entered its current state.
	// +optional
	Since *metav1.Time `json:"since,omitempty"`
}

// LoadBalancerStatus is the observed state of a LoadBalancer.
type LoadBalancerStatus struct {
	// observedGeneration is the metadata.generation that the status describes, or -1 for a new object.
	// +optional
	// +kubebuilder:validation:Minimum=-1
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// addresses lists the addresses at which the LoadBalancer is served.
	// +optional
	// +kubebuilder:validation:MaxItems=8
	// +listType=atomic
	Addresses []LoadBalancerAddress `json:"addresses,omitempty"`
	// announcedBy names the proxy that answers ARP or NDP requests for each address, separated by
	// commas. It follows a failover with a delay.
	// +optional
	// +kubebuilder:validation:MaxLength=512
	AnnouncedBy string `json:"announcedBy,omitempty"`
	// ports reports the state of each port.
	// +optional
	// +kubebuilder:validation:MaxItems=1000
	// +listType=map
	// +listMapKey=port
	// +listMapKey=protocol
	Ports []PortStatus `json:"ports,omitempty"`
	// targetKind is the kind and group of the targets, such as Machine.cluster.x-k8s.io.
	// +optional
	// +kubebuilder:validation:MaxLength=317
	TargetKind string `json:"targetKind,omitempty"`
	// targetSelector is the effective label selector in string form.
	// +optional
	// +kubebuilder:validation:MaxLength=4096
	TargetSelector string `json:"targetSelector,omitempty"`
	// targets lists the selected Machines or Nodes with their states, or the names of the selected
	// TargetGroups.
	// +optional
	// +kubebuilder:validation:MaxItems=1000
	// +listType=atomic
	Targets []TargetStatus `json:"targets,omitempty"`
	// activeTargets lists the names of the active Machine or Node targets.
	// +optional
	// +kubebuilder:validation:MaxItems=1000
	// +kubebuilder:validation:items:MaxLength=253
	// +listType=atomic
	ActiveTargets []string `json:"activeTargets,omitempty"`
	// targetSummary is the number of active and total targets, such as 2/3, if the LoadBalancer
	// selects Machines or Nodes itself. Otherwise it is Nodes, Pods, TargetGroups, Routes or None,
	// and each TargetGroup has its own numbers.
	// +optional
	// +kubebuilder:validation:MaxLength=32
	TargetSummary string `json:"targetSummary,omitempty"`
	// conditions describe the current state of the object.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// LoadBalancer forwards traffic on a set of ports to the selected targets.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:storageversion
// +kubebuilder:resource:path=loadbalancers,shortName=lb,categories=fairlead;cluster-api
// +kubebuilder:metadata:labels="clusterctl.cluster.x-k8s.io="
// +kubebuilder:metadata:labels="clusterctl.cluster.x-k8s.io/move="
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Address",type=string,JSONPath=`.status.addresses[*].value`
// +kubebuilder:printcolumn:name="Class",type=string,JSONPath=`.spec.className`
// +kubebuilder:printcolumn:name="Targets",type=string,JSONPath=`.status.targetSummary`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`
// +kubebuilder:printcolumn:name="Announced-By",type=string,JSONPath=`.status.announcedBy`,priority=1
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:validation:XValidation:rule="self.metadata.name.size() <= 63",message="metadata.name must be at most 63 characters because it is used as a label value"
type LoadBalancer struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +required
	Spec LoadBalancerSpec `json:"spec"`
	// +optional
	// +kubebuilder:default={observedGeneration:-1}
	Status LoadBalancerStatus `json:"status,omitempty"`
}

// LoadBalancerList is a list of LoadBalancers.
//
// +kubebuilder:object:root=true
type LoadBalancerList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []LoadBalancer `json:"items"`
}
