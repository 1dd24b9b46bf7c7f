package v1alpha1

const (
	// AnnotationTunnelConnectors on an agent's Lease holds the public keys of its connectors, as a JSON
	// list of TunnelConnector.
	AnnotationTunnelConnectors = "fairlead.dev/tunnel-connectors"

	// LabelTunnelEntry marks the LoadBalancers and TargetGroups in SystemNamespace through which connectors
	// reach the proxies. The manager creates and deletes them. The value is the proxy pool.
	LabelTunnelEntry = "fairlead.dev/tunnel-entry"

	// ConditionTunnelConnected is true if every live proxy that serves a Tenant reaches one of its connectors.
	// It exists only while the Tenant has a tunnel.
	ConditionTunnelConnected = "TunnelConnected"
)

// TunnelKeys holds WireGuard public keys in base64. Peers accept both, so their owner can switch to the
// next one at any time.
type TunnelKeys struct {
	// current is the key in use.
	// +kubebuilder:validation:MaxLength=44
	// +kubebuilder:validation:Pattern=`^[A-Za-z0-9+/]{43}=$`
	Current string `json:"current"`
	// next replaces current at the next rotation.
	// +optional
	// +kubebuilder:validation:MaxLength=44
	// +kubebuilder:validation:Pattern=`^[A-Za-z0-9+/]{43}=$`
	Next string `json:"next,omitempty"`
}

// TunnelConnector is one of the two Pods in which a tenant's tunnel ends.
type TunnelConnector struct {
	// ordinal is the Pod's index in its StatefulSet.
	// +kubebuilder:validation:Minimum=0
	// +kubebuilder:validation:Maximum=1
	Ordinal int32 `json:"ordinal"`
	// keys are the connector's public keys.
	Keys TunnelKeys `json:"keys"`
}

// TenantTunnel describes a Tenant's end of the tunnel.
type TenantTunnel struct {
	// aliasCIDR is the Tenant's block of aliases, an IPv4 /16. Aliases stand for Pods inside the proxy hosts.
	// +kubebuilder:validation:MaxLength=18
	AliasCIDR string `json:"aliasCIDR"`
	// connectors lists the connectors whose keys the manager has accepted.
	// +optional
	// +kubebuilder:validation:MaxItems=2
	// +listType=map
	// +listMapKey=ordinal
	Connectors []TunnelConnector `json:"connectors,omitempty"`
}

// ProxyTunnel describes a proxy's end of the tunnels.
type ProxyTunnel struct {
	// keys are the proxy's public keys.
	// +optional
	Keys *TunnelKeys `json:"keys,omitempty"`
	// endpoint is the HOST:PORT at which connectors reach this proxy directly. If it is empty, they use the
	// pool's entry address.
	// +optional
	// +kubebuilder:validation:MaxLength=260
	Endpoint string `json:"endpoint,omitempty"`
	// error says why the proxy cannot serve tunnels, and how to fix that.
	// +optional
	// +kubebuilder:validation:MaxLength=300
	Error string `json:"error,omitempty"`
}

// TunnelPeer is a proxy as connectors see it.
type TunnelPeer struct {
	// name is the name of the Proxy.
	// +kubebuilder:validation:MaxLength=253
	Name string `json:"name"`
	// address is the proxy's IPv4 address inside the tunnels. It is unique in the hub, and does not change.
	// +kubebuilder:validation:MaxLength=15
	Address string `json:"address"`
	// keys are the proxy's public keys. They are unset until the proxy reports them.
	// +optional
	Keys *TunnelKeys `json:"keys,omitempty"`
	// endpoint is the HOST:PORT to which connectors send UDP. It is empty while the entry address is pending.
	// +optional
	// +kubebuilder:validation:MaxLength=260
	Endpoint string `json:"endpoint,omitempty"`
	// hostEndpoint is the IP:PORT of the proxy's own host, if endpoint is on the pool's entry address.
	// Connectors prefer it, because it does not depend on the proxy that has the entry address.
	// +optional
	// +kubebuilder:validation:MaxLength=53
	HostEndpoint string `json:"hostEndpoint,omitempty"`
}

// ClassTunnel tells connectors how to reach the proxies of a class.
type ClassTunnel struct {
	// aliasRange is the IPv4 CIDR that contains all aliases. Its first /16 holds the proxies' addresses.
	// +kubebuilder:validation:MaxLength=18
	AliasRange string `json:"aliasRange"`
	// proxies lists the proxies of the class's pool.
	// +optional
	// +kubebuilder:validation:MaxItems=64
	// +listType=map
	// +listMapKey=name
	Proxies []TunnelPeer `json:"proxies,omitempty"`
}
