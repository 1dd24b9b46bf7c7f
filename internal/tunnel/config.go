package tunnel

import (
	"net/netip"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
)

// MTU is the minimum for IPv6.
const MTU = 1280

// Key is a private or public WireGuard key.
type Key = wgtypes.Key

// ServerConfig configures a proxy's end of all tunnels.
type ServerConfig struct {
	// AliasRange contains all blocks.
	AliasRange netip.Prefix
	// Address is the proxy's source address on lane 0.
	Address    netip.Addr
	PrivateKey Key
	// Tenants is sorted by age. If several have the same key or block, the first keeps it.
	Tenants []Tenant
}

// Tenant is a tenant as a proxy sees it.
type Tenant struct {
	// Namespace is the tenant's namespace in the hub.
	Namespace string
	Block     netip.Prefix
	// Keys has the current and the next public key of each lane's connector, if they are known.
	Keys [tunneladdr.Lanes][]Key
}

// ConnectorConfig configures a connector, except for its targets.
type ConnectorConfig struct {
	Block      netip.Prefix
	Lane       int
	PrivateKey Key
	Proxies    []Proxy
}

// Proxy is a proxy as a connector sees it.
type Proxy struct {
	Name string
	// Address is the proxy's source address on lane 0.
	Address netip.Addr
	// Keys has the current and the next public key.
	Keys []Key
	// Endpoint is HOST:PORT, where HOST can be a DNS name.
	Endpoint string
	// HostEndpoint is an optional IP:PORT that connectors prefer, because it depends on no other proxy.
	HostEndpoint string
}

// Target is what an alias stands for. It comes from the tenant cluster, never from the hub.
type Target struct {
	Address netip.Addr `json:"address"`
	// TCP and UDP list the published ports.
	TCP []uint16 `json:"tcp,omitempty"`
	UDP []uint16 `json:"udp,omitempty"`
	// Publisher is NAMESPACE/NAME for the first set of targets that had the alias. The targets of one
	// publisher count together when a connector is full.
	Publisher string `json:"publisher,omitempty"`
}

// Targets maps the index of each alias to its target.
type Targets map[int]Target
