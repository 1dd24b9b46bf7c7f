package v1alpha1

import (
	"strconv"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ProxyHostsSource serves LoadBalancers on the proxy hosts' own IP addresses. The pool allocates
// ports instead of addresses, and each port is reserved on all hosts.
type ProxyHostsSource struct {
	// pool is the name of the proxy pool whose host addresses are used. Each Proxy in that pool lists
	// its host's addresses in spec.addresses. This field is immutable.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')",message="pool must consist of lowercase letters, digits, hyphens and dots because it is used in Address names"
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="pool is immutable: create another AddressPool"
	Pool string `json:"pool"`
	// ports is the range to allocate from, such as 20000-29999. Shrinking it does not affect
	// allocated ports.
	// +kubebuilder:validation:MaxLength=11
	// +kubebuilder:validation:XValidation:rule="self.matches('^[0-9]{1,5}-[0-9]{1,5}$') && 1 <= int(self.split('-')[0]) && int(self.split('-')[0]) <= int(self.split('-')[1]) && int(self.split('-')[1]) <= 65535",message="ports must be a range within 1 to 65535, such as 20000-29999"
	Ports string `json:"ports"`
}

// DHCPSource gets IPv4 addresses from the DHCP server on the proxies' subnet. Every proxy renews
// every lease, so leases survive the loss of a proxy or of the hub. If the server changes a lease,
// its LoadBalancers move to another address.
type DHCPSource struct {
	// proxyPool is the pool of the proxies that hold the leases and announce the addresses.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	ProxyPool string `json:"proxyPool"`
	// leases is the number of addresses to lease, whether or not they are in use. It can only grow.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=64
	// +kubebuilder:validation:XValidation:rule="self >= oldSelf",message="leases cannot be reduced, because the addresses may be in use: create another pool"
	Leases int32 `json:"leases"`
	// interface is the proxies' network interface on the DHCP server's subnet. Defaults to the
	// interface of the IPv4 default route.
	// +optional
	// +kubebuilder:validation:MaxLength=15
	Interface string `json:"interface,omitempty"`
	// clientID identifies the leases to the server, which sees the client identifiers CLIENTID-0,
	// CLIENTID-1 and so on. It must be unique on the subnet, and is immutable.
	// +kubebuilder:validation:MaxLength=60
	// +kubebuilder:validation:Pattern=`^[a-z0-9][-a-z0-9]*$`
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="clientID is immutable: create another pool"
	ClientID string `json:"clientID"`
}

// ClientIDs returns the client identifier of each lease.
func (s *DHCPSource) ClientIDs() (ids []string) {
	for i := range int(s.Leases) {
		ids = append(ids, s.ClientID+"-"+strconv.Itoa(i))
	}
	return ids
}

// DHCPLease is the state of one DHCP lease, as a proxy sees it.
type DHCPLease struct {
	// clientID is the client identifier.
	// +kubebuilder:validation:MaxLength=63
	ClientID string `json:"clientID"`
	// address is the leased address. It is empty if the server has not granted one, or has revoked it.
	// +optional
	// +kubebuilder:validation:MaxLength=15
	Address string `json:"address,omitempty"`
	// since is when the address last changed. Between proxies that disagree, the latest change counts.
	// +optional
	Since *metav1.Time `json:"since,omitempty"`
	// expired is true if the lease ended because the server did not answer.
	// +optional
	Expired bool `json:"expired,omitempty"`
	// error says why the last request failed. It is empty if the request succeeded.
	// +optional
	// +kubebuilder:validation:MaxLength=512
	Error string `json:"error,omitempty"`
}

// IPAMSource gets addresses from a Cluster API IPAM provider. The manager creates an IPAddressClaim
// when a LoadBalancer needs an address, and deletes it after the address is released.
//
// +kubebuilder:validation:XValidation:rule="has(self.ipv4PoolRef) || has(self.ipv6PoolRef)",message="set ipv4PoolRef, ipv6PoolRef or both"
type IPAMSource struct {
	// namespace is where the manager creates the claims. If the provider's pools are namespaced, it
	// must be their namespace. It is immutable.
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:Pattern=`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="namespace is immutable: create another pool"
	Namespace string `json:"namespace"`
	// ipv4PoolRef is the provider's pool of IPv4 addresses. Changing it does not affect allocated
	// addresses.
	// +optional
	IPv4PoolRef *IPAMPoolReference `json:"ipv4PoolRef,omitempty"`
	// ipv6PoolRef is the provider's pool of IPv6 addresses. Changing it does not affect allocated
	// addresses.
	// +optional
	IPv6PoolRef *IPAMPoolReference `json:"ipv6PoolRef,omitempty"`
}

// IPAMPoolReference identifies a pool of a Cluster API IPAM provider.
type IPAMPoolReference struct {
	// apiGroup is the API group of the pool, such as ipam.cluster.x-k8s.io.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	APIGroup string `json:"apiGroup"`
	// kind is the kind of the pool, such as InClusterIPPool.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	Kind string `json:"kind"`
	// name is the name of the pool.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
}

// Granularity is the unit of allocation of an address pool.
//
// +kubebuilder:validation:Enum=Address;Port
type Granularity string

const (
	// GranularityAddress allocates whole addresses. The pool's sharingPolicy determines whether
	// LoadBalancers can share one.
	GranularityAddress Granularity = "Address"
	// GranularityPort allocates individual ports. All consumers of the pool share its addresses.
	GranularityPort Granularity = "Port"
)

// SharingPolicy controls which LoadBalancers can share an address on different ports.
//
// +kubebuilder:validation:Enum=None;Namespace;Any
type SharingPolicy string

const (
	SharingNone      SharingPolicy = "None"
	SharingNamespace SharingPolicy = "Namespace"
	SharingAny       SharingPolicy = "Any"
)

// UnreachableProxyPolicy controls whether an unreachable proxy blocks the release of an address.
//
// +kubebuilder:validation:Enum=Retain;Release
type UnreachableProxyPolicy string

// AllowedConsumers selects the Tenants and namespaces that can use an address pool.
type AllowedConsumers struct {
	// tenants selects Tenants by label. If neither tenants nor namespaceSelector is set, all Tenants
	// and the namespace fairlead-system are allowed.
	// +optional
	Tenants *metav1.LabelSelector `json:"tenants,omitempty"`
	// namespaceSelector selects namespaces by label. It is the only way to allow other namespaces
	// that belong to no Tenant.
	// +optional
	NamespaceSelector *metav1.LabelSelector `json:"namespaceSelector,omitempty"`
}

// AddressPoolSpec defines a pool's addresses and allocation policy.
//
// +kubebuilder:validation:XValidation:rule="[has(self.ranges), has(self.proxyHosts), has(self.dhcp), has(self.ipam)].filter(x, x).size() == 1",message="set exactly one of ranges, proxyHosts, dhcp and ipam"
// +kubebuilder:validation:XValidation:rule="has(self.ranges) == has(oldSelf.ranges) && has(self.dhcp) == has(oldSelf.dhcp) && has(self.ipam) == has(oldSelf.ipam)",message="cannot switch between ranges, proxyHosts, dhcp and ipam: create another pool"
// +kubebuilder:validation:XValidation:rule="!has(self.dhcp) || !has(self.granularity) || self.granularity == 'Address'",message="granularity must be Address or unset when dhcp is set"
// +kubebuilder:validation:XValidation:rule="!has(self.ipam) || !has(self.granularity) || self.granularity == 'Address'",message="granularity must be Address or unset when ipam is set"
// +kubebuilder:validation:XValidation:rule="!has(self.proxyHosts) || !has(self.granularity) || self.granularity == 'Port'",message="granularity must be Port or unset when proxyHosts is set"
// +kubebuilder:validation:XValidation:rule="!has(self.sharingPolicy) || self.sharingPolicy == 'Any' || !has(self.proxyHosts) && (!has(self.granularity) || self.granularity == 'Address')",message="with Port granularity or proxyHosts, sharingPolicy must be Any or unset"
// +kubebuilder:validation:XValidation:rule="has(self.proxyHosts) || (has(self.granularity) ? self.granularity : 'Address') == (has(oldSelf.granularity) ? oldSelf.granularity : 'Address')",message="granularity is immutable: create another pool"
// +kubebuilder:validation:XValidation:rule="!has(self.reservedPorts) || has(self.proxyHosts) || has(self.granularity) && self.granularity == 'Port'",message="reservedPorts requires Port granularity"
// +kubebuilder:validation:XValidation:rule="has(self.ranges) || !has(self.takeOverOnly) || !self.takeOverOnly",message="takeOverOnly requires ranges"
// +kubebuilder:validation:XValidation:rule="!has(self.externalLoadBalancer) || has(self.ranges) && !has(self.nat)",message="externalLoadBalancer requires ranges, and excludes nat"
// +kubebuilder:validation:XValidation:rule="has(self.externalLoadBalancer) == has(oldSelf.externalLoadBalancer)",message="cannot add or remove externalLoadBalancer: create another pool"
// +kubebuilder:validation:XValidation:rule="!has(self.externalLoadBalancer) || !has(self.takeOverOnly) || !self.takeOverOnly",message="externalLoadBalancer excludes takeOverOnly"
type AddressPoolSpec struct {
	// ranges lists CIDRs or ranges such as 192.0.2.10-192.0.2.20. In a CIDR other than a /32,
	// addresses that end in .0 or .255 are allocated only on request, as is the first address of an
	// IPv6 subnet. The addresses of proxies, their gateways and Nodes are never allocated.
	// +optional
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=91
	// +kubebuilder:validation:XValidation:rule="self.all(r, isCIDR(r) || (r.split('-').size() == 2 && isIP(r.split('-')[0]) && isIP(r.split('-')[1]) && ip(r.split('-')[0]).family() == ip(r.split('-')[1]).family()))",message="each range must be a CIDR, such as 192.0.2.0/26, or two addresses of one family, such as 192.0.2.128-192.0.2.140"
	// +listType=atomic
	Ranges []string `json:"ranges,omitempty"`
	// +optional
	ProxyHosts *ProxyHostsSource `json:"proxyHosts,omitempty"`
	// +optional
	DHCP *DHCPSource `json:"dhcp,omitempty"`
	// +optional
	IPAM *IPAMSource `json:"ipam,omitempty"`
	// +optional
	ExternalLoadBalancer *ExternalLoadBalancer `json:"externalLoadBalancer,omitempty"`
	// nat maps the pool's addresses to the public addresses that status and DNS show.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +listType=atomic
	NAT []NATMapping `json:"nat,omitempty"`
	// granularity is the unit of allocation. Defaults to Port if proxyHosts is set, and to Address
	// otherwise. It is immutable.
	// +optional
	Granularity Granularity `json:"granularity,omitempty"`
	// +optional
	AllowedConsumers *AllowedConsumers `json:"allowedConsumers,omitempty"`
	// sharingPolicy controls which LoadBalancers can share an address on different ports. Defaults to
	// Any if granularity is Port, and to Namespace otherwise.
	// +optional
	SharingPolicy SharingPolicy `json:"sharingPolicy,omitempty"`
	// maxPerTenant limits the addresses (or ports, with Port granularity) allocated to each Tenant.
	// By default, there is no limit.
	// +optional
	// +kubebuilder:validation:Minimum=0
	MaxPerTenant *int32 `json:"maxPerTenant,omitempty"`
	// reservedPorts lists TCP ports that Tenants cannot get, such as those of a shared Ingress address.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:Minimum=1
	// +kubebuilder:validation:items:Maximum=65535
	// +listType=set
	ReservedPorts []int32 `json:"reservedPorts,omitempty"`
	// requestable allows tenants to request specific addresses. Defaults to false.
	// +optional
	Requestable bool `json:"requestable,omitempty"`
	// takeOverOnly allocates an address only to a Service that already has it. Set it if another load
	// balancer assigns the addresses in ranges. It overrides requestable.
	// +optional
	TakeOverOnly bool `json:"takeOverOnly,omitempty"`
	// quarantine is how long a released address cannot be reused after all proxies have stopped
	// serving it. Defaults to 0s.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('0s') && duration(self) <= duration('720h')",message="quarantine must be a duration between 0s and 720h, such as 1m"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	Quarantine *metav1.Duration `json:"quarantine,omitempty"`
	// unreachableProxyPolicy selects whether a released address stays reserved (Retain) or can be
	// reused (Release) while an unreachable proxy may still serve it. Defaults to Retain.
	// +optional
	UnreachableProxyPolicy UnreachableProxyPolicy `json:"unreachableProxyPolicy,omitempty"`
	// restoring stops the manager from picking free addresses. Set it while you rebuild the hub or
	// migrate from another load balancer, when addresses that look free may still be in use.
	// +optional
	Restoring bool `json:"restoring,omitempty"`
}

// MaxReservedAddresses is the maximum length of an AddressPool's status.reserved.
const MaxReservedAddresses = 1024

// ReservedAddress is an address that is kept for the LoadBalancer that released it.
type ReservedAddress struct {
	// address is the IP address.
	// +kubebuilder:validation:MaxLength=45
	Address string `json:"address"`
	// port is the reserved port, such as TCP/80, if the pool allocates ports.
	// +optional
	// +kubebuilder:validation:MaxLength=10
	Port string `json:"port,omitempty"`
	// namespace is the namespace of the LoadBalancer.
	// +kubebuilder:validation:MaxLength=63
	Namespace string `json:"namespace"`
	// name is the name of the LoadBalancer.
	// +kubebuilder:validation:MaxLength=63
	Name string `json:"name"`
	// serviceNamespace is the namespace of the LoadBalancer's Service or Gateway in the tenant cluster.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	ServiceNamespace string `json:"serviceNamespace,omitempty"`
	// hubOnly is true if a namespace without a Tenant released the address. Tenants then cannot get it,
	// even if the pool is exhausted.
	// +optional
	HubOnly bool `json:"hubOnly,omitempty"`
	// since is when the reservation began.
	Since metav1.Time `json:"since"`
	// until is when the reservation ends.
	Until metav1.Time `json:"until"`
}

// AddressPoolStatus counts a pool's addresses, or its ports if spec.granularity is Port. A port is
// free if it is not allocated for any protocol. With spec.ranges, each port counts once per
// address. With spec.proxyHosts, it counts once, regardless of the number of hosts.
type AddressPoolStatus struct {
	// observedGeneration is the metadata.generation that the status describes, or -1 for a new object.
	// +optional
	// +kubebuilder:validation:Minimum=-1
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// free is the number of addresses or ports that are available. With spec.ipam, it counts only
	// addresses that are already claimed, so it is usually 0.
	// +optional
	Free int64 `json:"free"`
	// allocated is the number of addresses or ports that are in use.
	// +optional
	Allocated int64 `json:"allocated"`
	// releasing is the number of addresses or ports that are being released.
	// +optional
	Releasing int64 `json:"releasing"`
	// orphaned is the number of allocated Addresses whose LoadBalancer is missing. Each is retained
	// until the time in its fairlead.dev/retain-until annotation.
	// +optional
	Orphaned int32 `json:"orphaned,omitempty"`
	// leases lists the leases of a pool with spec.dhcp.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +listType=atomic
	Leases []DHCPLease `json:"leases,omitempty"`
	// reserved lists the addresses that deleted LoadBalancers get back if they are recreated, oldest
	// first. Reservations do not reduce free.
	// +optional
	// +kubebuilder:validation:MaxItems=1024
	// +listType=atomic
	Reserved []ReservedAddress `json:"reserved,omitempty"`
	// conditions describe the current state of the object.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// AddressPool is a set of addresses that the manager allocates to LoadBalancers.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:storageversion
// +kubebuilder:resource:path=addresspools,scope=Cluster,shortName=pool,categories=fairlead
// +kubebuilder:validation:XValidation:rule="!has(self.spec.ipam) || self.metadata.name.size() <= 63",message="the name of a pool with spec.ipam must have at most 63 characters, because it is used as a label value"
// +kubebuilder:selectablefield:JSONPath=`.spec.dhcp.proxyPool`
// +kubebuilder:printcolumn:name="Ranges",type=string,JSONPath=`.spec.ranges`
// +kubebuilder:printcolumn:name="Free",type=integer,JSONPath=`.status.free`
// +kubebuilder:printcolumn:name="Allocated",type=integer,JSONPath=`.status.allocated`
// +kubebuilder:printcolumn:name="Releasing",type=integer,JSONPath=`.status.releasing`
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].reason`,priority=1
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type AddressPool struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +required
	Spec AddressPoolSpec `json:"spec"`
	// +optional
	// +kubebuilder:default={observedGeneration:-1}
	Status AddressPoolStatus `json:"status,omitempty"`
}

// AddressPoolList is a list of AddressPools.
//
// +kubebuilder:object:root=true
type AddressPoolList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []AddressPool `json:"items"`
}

// AddressPhase is the lifecycle phase of an Address.
//
// +kubebuilder:validation:Enum=Allocated;Releasing;Moved
type AddressPhase string

const (
	// AddressAllocated means that the LoadBalancers in spec.holders use the address.
	AddressAllocated AddressPhase = "Allocated"
	// AddressReleasing means that proxies must stop serving the address. Until all of them have, only
	// the LoadBalancer that had the address can get it again.
	AddressReleasing AddressPhase = "Releasing"
	// AddressMoved means that `clusterctl move` moved the LoadBalancer to another hub, which may
	// still use the address. The address stays reserved until an operator deletes the Address object.
	AddressMoved AddressPhase = "Moved"
)

// Holder is a LoadBalancer that an address is allocated to.
type Holder struct {
	// namespace is the namespace of the LoadBalancer.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	Namespace string `json:"namespace"`
	// name is the name of the LoadBalancer.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=63
	Name string `json:"name"`
	// ports lists the ports that the LoadBalancer uses, such as TCP/80.
	// +optional
	// +kubebuilder:validation:MaxItems=1000
	// +kubebuilder:validation:items:Pattern=`^(TCP|UDP|SCTP)/[0-9]{1,5}$`
	// +kubebuilder:validation:items:MaxLength=10
	// +listType=atomic
	Ports []string `json:"ports,omitempty"`
	// serviceNamespace is the namespace of the LoadBalancer's Service or Gateway in the tenant cluster.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	ServiceNamespace string `json:"serviceNamespace,omitempty"`
	// className is the class for which the Service holds the address.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	ClassName string `json:"className,omitempty"`
	// sharingKey is a copy of the LoadBalancer's spec.sharingKey.
	// +optional
	// +kubebuilder:validation:MaxLength=253
	SharingKey string `json:"sharingKey,omitempty"`
	// sharingNamespaces is a copy of the LoadBalancer's spec.sharingNamespaces.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +kubebuilder:validation:items:MaxLength=63
	// +listType=atomic
	SharingNamespaces []string `json:"sharingNamespaces,omitempty"`
	// replaces lists the addresses that the LoadBalancer gave up for this one, because other hosts
	// answered for them.
	// +optional
	// +kubebuilder:validation:MaxItems=8
	// +kubebuilder:validation:items:MaxLength=45
	// +listType=atomic
	Replaces []string `json:"replaces,omitempty"`
}

// AddressSpec describes an address allocation.
type AddressSpec struct {
	// address is the allocated IP address. 0.0.0.0 and :: stand for all proxy host addresses in that
	// IP family.
	// +kubebuilder:validation:MaxLength=45
	// +kubebuilder:validation:XValidation:rule="isIP(self)",message="address must be an IP address"
	// +kubebuilder:validation:XValidation:rule="self == oldSelf",message="address is immutable"
	Address string `json:"address"`
	// pool is the AddressPool that the address was allocated from.
	// +kubebuilder:validation:MaxLength=253
	Pool string `json:"pool"`
	// proxyPool is the pool of proxies that can serve the address. It is empty if a provider serves it.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	ProxyPool string `json:"proxyPool,omitempty"`
	// holders lists the LoadBalancers that the address is allocated to.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +listType=map
	// +listMapKey=namespace
	// +listMapKey=name
	Holders []Holder     `json:"holders,omitempty"`
	Phase   AddressPhase `json:"phase"`
	// releasingSince is when the phase became Releasing, by the manager's clock. It is informational.
	// +optional
	ReleasingSince *metav1.Time `json:"releasingSince,omitempty"`
	// public lists the addresses to which clients connect, if the pool has nat or externalLoadBalancer.
	// +optional
	// +kubebuilder:validation:MaxItems=16
	// +listType=atomic
	Public []PublicAddress `json:"public,omitempty"`
	// external is set from the start if the pool has externalLoadBalancer. Proxies never announce such an address.
	// +optional
	External *AddressExternal `json:"external,omitempty"`
}

// Address records the allocation of an address or port to LoadBalancers. It is named after the
// address or port, so the API server rejects duplicate allocations. Only the manager writes it.
//
// +kubebuilder:object:root=true
// +kubebuilder:storageversion
// +kubebuilder:resource:path=addresses,scope=Cluster,shortName=addr,categories=fairlead
// +kubebuilder:selectablefield:JSONPath=`.spec.proxyPool`
// +kubebuilder:printcolumn:name="Pool",type=string,JSONPath=`.spec.pool`
// +kubebuilder:printcolumn:name="Phase",type=string,JSONPath=`.spec.phase`
// +kubebuilder:printcolumn:name="Namespace",type=string,JSONPath=`.spec.holders[0].namespace`
// +kubebuilder:printcolumn:name="Holder",type=string,JSONPath=`.spec.holders[0].name`
// +kubebuilder:printcolumn:name="Shared-With",type=string,JSONPath=`.spec.holders[1].name`
// +kubebuilder:printcolumn:name="Public-IP",type=string,JSONPath=`.spec.public[0].ip`,priority=1
// +kubebuilder:printcolumn:name="Hostname",type=string,JSONPath=`.spec.public[0].hostname`,priority=1
// +kubebuilder:printcolumn:name="Holders",type=string,JSONPath=`.spec.holders`,priority=1
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type Address struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec AddressSpec `json:"spec"`
}

// AddressList is a list of Addresses.
//
// +kubebuilder:object:root=true
type AddressList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Address `json:"items"`
}
