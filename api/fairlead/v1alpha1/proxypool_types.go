package v1alpha1

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// BGPSecret is the name of the Secret in the system namespace that every proxy may read.
const BGPSecret = "fairlead-bgp"

// Heartbeat configures the UDP packets with which the proxies on a subnet monitor each other.
type Heartbeat struct {
	// interval is the time between heartbeats. A host that is silent for three intervals loses its
	// addresses. Defaults to 100ms.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('10ms') && duration(self) <= duration('2s')",message="interval must be a duration between 10ms and 2s"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	Interval *metav1.Duration `json:"interval,omitempty"`
	// port is the UDP port of the heartbeats, and the TCP port on which proxies share directly
	// forwarded flows. Defaults to 7980.
	// +optional
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=65535
	Port int32 `json:"port,omitempty"`
}

// SecretKeyReference selects a key of a Secret in the fairlead-system namespace.
type SecretKeyReference struct {
	// name is the name of the Secret. Unless you grant more, proxies may read only fairlead-bgp, and
	// the manager only fairlead-dns.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
	// key is the key in the Secret's data.
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	Key string `json:"key"`
}

// BFD configures single-hop Bidirectional Forwarding Detection (RFC 5881). A session fails after
// three missed packets.
type BFD struct {
	// interval is the time between BFD packets. Defaults to 300ms.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('10ms') && duration(self) <= duration('10s')",message="interval must be a duration between 10ms and 10s"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	Interval *metav1.Duration `json:"interval,omitempty"`
}

// BGPPeer is a router to which proxies advertise addresses.
//
// +kubebuilder:validation:XValidation:rule="!has(self.bfd) || !has(self.restartTime)",message="set only one of bfd and restartTime: BFD removes the routes that graceful restart would keep"
type BGPPeer struct {
	// address is the router's IP address.
	// +kubebuilder:validation:MaxLength=45
	// +kubebuilder:validation:XValidation:rule="isIP(self) && ip(self).isGlobalUnicast()",message="address must be a unicast IP address that is not loopback or link-local"
	Address string `json:"address"`
	// asn is the router's autonomous system number.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=4294967294
	ASN int64 `json:"asn"`
	// zone restricts the peer to the proxies in a topology zone. By default, all proxies connect.
	// +optional
	// +kubebuilder:validation:MaxLength=63
	Zone string `json:"zone,omitempty"`
	// passwordSecretRef selects the TCP MD5 password (RFC 2385), which can have up to 80 bytes.
	// +optional
	PasswordSecretRef *SecretKeyReference `json:"passwordSecretRef,omitempty"`
	// holdTime is how long the router waits for a silent proxy. Defaults to 9s.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('3s') && duration(self) <= duration('1h')",message="holdTime must be a duration between 3s and 1h"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	HoldTime *metav1.Duration `json:"holdTime,omitempty"`
	// restartTime is how long the router keeps the routes of a restarting proxy (graceful restart,
	// RFC 4724). 0s turns graceful restart off. Defaults to 30s, unless bfd is set.
	// +optional
	// +kubebuilder:validation:XValidation:rule="duration(self) >= duration('0s') && duration(self) <= duration('1h')",message="restartTime must be a duration between 0s and 1h"
	// +kubebuilder:validation:Type=string
	// +kubebuilder:validation:MaxLength=32
	RestartTime *metav1.Duration `json:"restartTime,omitempty"`
	// bfd enables Bidirectional Forwarding Detection. The router must be on a subnet of the proxy's host.
	// +optional
	BFD *BFD `json:"bfd,omitempty"`
}

// BGP configures how proxies advertise the addresses of classes with spec.proxy.announce: BGP.
type BGP struct {
	// localASN is the autonomous system number of the proxies.
	// +kubebuilder:validation:Minimum=1
	// +kubebuilder:validation:Maximum=4294967294
	LocalASN int64 `json:"localASN"`
	// peers lists the routers.
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=64
	// +listType=map
	// +listMapKey=address
	Peers []BGPPeer `json:"peers"`
	// communities are attached to every route, in the form 65000:100 (RFC 1997).
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MaxLength=11
	// +kubebuilder:validation:XValidation:rule="self.all(c, c.matches('^[0-9]{1,5}:[0-9]{1,5}$') && int(c.split(':')[0]) <= 65535 && int(c.split(':')[1]) <= 65535)",message="each community must be two numbers up to 65535, such as 65000:100"
	// +listType=set
	Communities []string `json:"communities,omitempty"`
}

// ProxyPoolSpec configures how the proxies of a pool announce addresses.
type ProxyPoolSpec struct {
	// interfaces lists the network interfaces to use for ARP and NDP. An address that is in none of
	// their subnets is announced on the first one that has an address of the same IP family. By
	// default, a proxy uses the interface whose subnet contains the address.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:MinLength=1
	// +kubebuilder:validation:items:MaxLength=15
	// +listType=set
	Interfaces []string `json:"interfaces,omitempty"`
	// +optional
	Heartbeat *Heartbeat `json:"heartbeat,omitempty"`
	// relay keeps TCP connections open when an address moves between running hosts: a proxy passes
	// packets of unknown connections to the other proxies on its subnet. Defaults to true.
	// +optional
	Relay *bool `json:"relay,omitempty"`
	// +optional
	BGP *BGP `json:"bgp,omitempty"`
}

// ProxyPoolStatus summarizes the Proxies of a pool.
type ProxyPoolStatus struct {
	// observedGeneration is the metadata.generation that the status describes, or -1 for a new object.
	// +optional
	// +kubebuilder:validation:Minimum=-1
	ObservedGeneration int64 `json:"observedGeneration,omitempty"`
	// proxies is the number of proxies in the pool, without fenced and decommissioned ones.
	// +optional
	Proxies *int32 `json:"proxies,omitempty"`
	// liveProxies is the number of those proxies that renew their Lease.
	// +optional
	LiveProxies *int32 `json:"liveProxies,omitempty"`
	// conditions are Ready, which is false if the settings fail on every live proxy, and Degraded,
	// which is true if the pool has no proxy, or one that is unreachable or has a problem.
	// +optional
	// +kubebuilder:validation:MaxItems=32
	// +listType=map
	// +listMapKey=type
	Conditions []metav1.Condition `json:"conditions,omitempty"`
}

// ProxyPool holds the network settings of the proxies whose spec.pool is its name. It is optional:
// without it, the proxies use the defaults.
//
// +kubebuilder:object:root=true
// +kubebuilder:subresource:status
// +kubebuilder:storageversion
// +kubebuilder:resource:path=proxypools,scope=Cluster,categories=fairlead
// +kubebuilder:printcolumn:name="Interfaces",type=string,JSONPath=`.spec.interfaces`
// +kubebuilder:printcolumn:name="ASN",type=integer,JSONPath=`.spec.bgp.localASN`
// +kubebuilder:printcolumn:name="Proxies",type=integer,JSONPath=`.status.proxies`
// +kubebuilder:printcolumn:name="Live",type=integer,JSONPath=`.status.liveProxies`
// +kubebuilder:printcolumn:name="Ready",type=string,JSONPath=`.status.conditions[?(@.type=="Ready")].status`
// +kubebuilder:printcolumn:name="Reason",type=string,JSONPath=`.status.conditions[?(@.type=="Degraded")].reason`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
type ProxyPool struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// +required
	Spec ProxyPoolSpec `json:"spec"`
	// +optional
	// +kubebuilder:default={observedGeneration:-1}
	Status ProxyPoolStatus `json:"status,omitempty"`
}

// ProxyPoolList is a list of ProxyPools.
//
// +kubebuilder:object:root=true
type ProxyPoolList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []ProxyPool `json:"items"`
}

// AnnouncementSubnet is a subnet on which a proxy announces addresses and exchanges heartbeats.
type AnnouncementSubnet struct {
	// address is the host's address and prefix length, such as 192.0.2.11/24.
	// +kubebuilder:validation:MaxLength=49
	Address string `json:"address"`
	// interface is the name of the network interface.
	// +kubebuilder:validation:MaxLength=15
	Interface string `json:"interface"`
	// mac is the hardware address of the interface.
	// +kubebuilder:validation:MaxLength=17
	MAC string `json:"mac"`
	// fallback is true if addresses outside all subnets are also announced here.
	// +optional
	Fallback bool `json:"fallback,omitempty"`
	// announcers lists the proxies that share the subnet's addresses, as this proxy sees them.
	// +optional
	// +kubebuilder:validation:MaxItems=128
	// +kubebuilder:validation:items:MaxLength=63
	// +listType=atomic
	Announcers []string `json:"announcers,omitempty"`
}

// BGPSession is the state of a proxy's session with one router.
type BGPSession struct {
	// peer is the router's IP address.
	// +kubebuilder:validation:MaxLength=45
	Peer string `json:"peer"`
	// established is true if the session is up.
	Established bool `json:"established"`
}

// ProxyAnnouncement reports how a proxy attracts traffic.
type ProxyAnnouncement struct {
	// addresses is the number of addresses that this proxy announces. The manager removes it while
	// the proxy is unreachable.
	// +optional
	Addresses int32 `json:"addresses"`
	// publicKey is the X25519 key from which other proxies derive the keys that authenticate
	// heartbeats, in base64.
	// +kubebuilder:validation:MaxLength=44
	PublicKey string `json:"publicKey"`
	// subnets lists the subnets that the proxy uses.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +listType=atomic
	Subnets []AnnouncementSubnet `json:"subnets,omitempty"`
	// bgpSessions lists the proxy's BGP sessions.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +listType=atomic
	BGPSessions []BGPSession `json:"bgpSessions,omitempty"`
	// bgpSummary is the number of established and configured BGP sessions, such as 1/2.
	// +optional
	// +kubebuilder:validation:MaxLength=16
	BGPSummary string `json:"bgpSummary,omitempty"`
	// openConnections is the number of connections that still need this host. It is set only while
	// spec.draining is true.
	// +optional
	OpenConnections *int64 `json:"openConnections,omitempty"`
	// incomingTraffic says whether neighbors still send new connections to this host. It is set a few
	// seconds after a draining proxy has handed over its addresses.
	// +optional
	IncomingTraffic IncomingTraffic `json:"incomingTraffic,omitempty"`
	// yieldedAddresses lists the addresses that this proxy leaves to other proxies that serve them better.
	// Addresses beyond the limit are omitted.
	// +optional
	// +kubebuilder:validation:MaxItems=1000
	// +kubebuilder:validation:items:MaxLength=45
	// +listType=atomic
	YieldedAddresses []string `json:"yieldedAddresses,omitempty"`
	// foreignAddresses lists the allocated addresses for which another host has answered ever since this
	// proxy learned of them. The proxy does not serve them. Addresses beyond the limit are omitted.
	// +optional
	// +kubebuilder:validation:MaxItems=1000
	// +kubebuilder:validation:items:MaxLength=45
	// +listType=atomic
	ForeignAddresses []string `json:"foreignAddresses,omitempty"`
	// uniqueAddresses lists the addresses of control plane LoadBalancers that were probed with ARP or NDP,
	// and for which no other host answers. Addresses beyond the limit are omitted.
	// +optional
	// +kubebuilder:validation:MaxItems=4096
	// +kubebuilder:validation:items:MaxLength=45
	// +listType=atomic
	UniqueAddresses []string `json:"uniqueAddresses,omitempty"`
	// links lists the host's address in each of its subnets, including those that the proxy does not use.
	// Pools with spec.ranges do not allocate these addresses.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +listType=atomic
	Links []HostLink `json:"links,omitempty"`
	// extraAddresses lists the further addresses on the interfaces in links, such as the virtual IP of keepalived.
	// The host's kernel answers for them, which peers must not mistake for this proxy's announcement.
	// +optional
	// +kubebuilder:validation:MaxItems=256
	// +listType=atomic
	ExtraAddresses []HostLink `json:"extraAddresses,omitempty"`
	// gateways lists the host's default gateway in each IP family. Pools with spec.ranges do not allocate
	// these addresses.
	// +optional
	// +kubebuilder:validation:MaxItems=2
	// +kubebuilder:validation:items:MaxLength=45
	// +listType=atomic
	Gateways []string `json:"gateways,omitempty"`
}

// HostLink connects a proxy's host to a subnet.
type HostLink struct {
	// address is the host's address and prefix length, such as 192.0.2.11/24.
	// +kubebuilder:validation:MaxLength=49
	Address string `json:"address"`
	// mac is the hardware address of the interface.
	// +kubebuilder:validation:MaxLength=17
	MAC string `json:"mac"`
}

// Length limits of the lists in a ProxyAnnouncement.
const (
	MaxYieldedAddresses = 1000
	MaxForeignAddresses = 1000
	MaxUniqueAddresses  = 4096
	MaxHostLinks        = 256
)

// IncomingTraffic says whether a drained proxy still gets new connections.
//
// +kubebuilder:validation:Enum=Arriving;Stopped
type IncomingTraffic string

const (
	// TrafficArriving means that a neighbor still sends connections or UDP packets to the host.
	TrafficArriving IncomingTraffic = "Arriving"
	// TrafficStopped means that none has arrived for five seconds.
	TrafficStopped IncomingTraffic = "Stopped"
)
