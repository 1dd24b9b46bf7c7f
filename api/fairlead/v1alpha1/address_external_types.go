package v1alpha1

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
)

// LabelExternalLoadBalancer marks the Services and EndpointSlices that the manager creates for an
// AddressPool with spec.externalLoadBalancer. Fairlead never serves such a Service itself.
const LabelExternalLoadBalancer = "fairlead.dev/external-load-balancer"

// MaxExternalPorts is the maximum length of an Address's spec.external.ports.
const MaxExternalPorts = 1000

// NATMapping describes the one-to-one NAT of a router or a cloud. Both sides have the same size and IP
// family, and their addresses correspond in order.
type NATMapping struct {
	// private is an IP address, a CIDR or a range such as 10.0.0.10-10.0.0.20.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=91
	Private string `json:"private"`
	// public is the IP address, CIDR or range to which clients connect.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=91
	Public string `json:"public"`
}

// ClientAddressMode says whether packets from an external load balancer have the client's source address.
//
// +kubebuilder:validation:Enum=Preserved;Hidden
type ClientAddressMode string

const (
	// ClientAddressPreserved means that the source address is the client's.
	ClientAddressPreserved ClientAddressMode = "Preserved"
	// ClientAddressHidden means that the source address is that of the load balancer or of a Node.
	ClientAddressHidden ClientAddressMode = "Hidden"
)

// ExternalLoadBalancer puts each address of a pool behind a Service of type LoadBalancer in the hub. The
// hub's own implementation, such as a cloud's or MetalLB, then provides the address that clients use.
// The pool's ranges are used only inside the proxy hosts, and their size limits the number of Services.
type ExternalLoadBalancer struct {
	// loadBalancerClass is the spec.loadBalancerClass of new Services.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	LoadBalancerClass string `json:"loadBalancerClass,omitempty"`
	// annotations are added to the Services.
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	Annotations map[string]string `json:"annotations,omitempty"`
	// labels are added to the Services.
	// +optional
	// +kubebuilder:validation:MaxProperties=64
	Labels map[string]string `json:"labels,omitempty"`
	// clientAddress says whether the load balancer preserves the clients' source addresses. Fairlead cannot
	// detect that, so an empty value has the effect of Hidden.
	// Where the address is hidden and proxyProtocol does not apply, a restriction by address refuses all clients.
	// +optional
	ClientAddress ClientAddressMode `json:"clientAddress,omitempty"`
	// +optional
	ProxyProtocol *ExternalProxyProtocol `json:"proxyProtocol,omitempty"`
	// mixedProtocols allows several protocols on a load balancer that tenants share. Some clouds recreate
	// a load balancer that gets a second protocol. If false, a pool with granularity Port offers only TCP.
	// +optional
	MixedProtocols bool `json:"mixedProtocols,omitempty"`
	// deregistrationSeconds is how long the load balancer needs to stop sending new connections to a Node
	// whose health check fails. A draining proxy accepts connections for this long. Defaults to 30.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=120
	DeregistrationSeconds *int32 `json:"deregistrationSeconds,omitempty"`
}

// ExternalProxyProtocol reads the client's address from a PROXY protocol header. It applies to the
// external load balancers that are created for Ingresses, or for Gateways without TCP and UDP listeners.
type ExternalProxyProtocol struct {
	// annotations make the load balancer send the header. They are added to those Services only.
	// +kubebuilder:validation:MinProperties=1
	// +kubebuilder:validation:MaxProperties=16
	Annotations map[string]string `json:"annotations"`
	// trustedProxies lists the CIDRs from which the load balancers connect. Every host in them can claim
	// any client address, so they must contain no Node or Pod.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=128
	// +kubebuilder:validation:items:MaxLength=49
	// +kubebuilder:validation:XValidation:rule="self.all(r, isCIDR(r) && !r.endsWith('/0'))",message="trustedProxies must be CIDRs, such as 192.0.2.0/24, and cannot cover all addresses"
	// +listType=atomic
	TrustedProxies []string `json:"trustedProxies"`
}

// PublicAddress is an address to which clients connect. It has an IP address, a hostname or both.
type PublicAddress struct {
	// ip is the IP address.
	// +optional
	// +kubebuilder:validation:MaxLength=45
	IP string `json:"ip,omitempty"`
	// hostname is the DNS name.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	Hostname string `json:"hostname,omitempty"`
	// routed is true if packets reach the proxies with ip as their destination.
	// +optional
	Routed bool `json:"routed,omitempty"`
}

// ExternalPort is a port of an external load balancer.
type ExternalPort struct {
	// protocol is the port's protocol.
	Protocol clusterv1.Protocol `json:"protocol"`
	// port is the port to which clients connect.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	Port int32 `json:"port"`
	// nodePort is the port of the proxy hosts that receives the traffic. It is unset until the load
	// balancer has accepted the port.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	NodePort int32 `json:"nodePort,omitempty"`
	// reason says why the load balancer does not forward the port. It is empty if the port works.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Reason string `json:"reason,omitempty"`
	// message explains the reason.
	// +optional
	// +kubebuilder:validation:MaxLength=300
	Message string `json:"message,omitempty"`
}

// AddressExternal describes the external load balancer in front of an address.
type AddressExternal struct {
	// serviceName names the Service in the fairlead-system namespace.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	ServiceName string `json:"serviceName,omitempty"`
	// ports has the state of the holders' ports. A port that is not listed is pending.
	// +optional
	// +kubebuilder:validation:MaxItems=1000
	// +listType=atomic
	Ports []ExternalPort `json:"ports,omitempty"`
	// proxyProtocolFrom is set if every connection starts with a PROXY protocol header. It lists the
	// CIDRs that can connect.
	// +optional
	// +kubebuilder:validation:MaxItems=128
	// +kubebuilder:validation:items:MaxLength=49
	// +listType=atomic
	ProxyProtocolFrom []string `json:"proxyProtocolFrom,omitempty"`
	// clientUnknown says why proxies cannot tell a client's address. It is empty if they can.
	// +optional
	// +kubebuilder:validation:MaxLength=200
	ClientUnknown string `json:"clientUnknown,omitempty"`
}
