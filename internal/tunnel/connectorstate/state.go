// Package connectorstate defines the Secret in which an agent keeps its connectors' keys and peers.
// Connectors start from it without the agent or the hub.
package connectorstate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Name is the name of the connectors' Secret, StatefulSet and ServiceAccount.
const Name = "fairlead-connector"

const dataKey = "state.json"

// Keys holds one connector's private keys.
type Keys struct {
	Current tunnel.Key `json:"current"`
	Next    tunnel.Key `json:"next"`
	// Since is the time at which Current came into use.
	Since metav1.Time `json:"since"`
	// Accepted is true once the hub has shown Current. Until then, a running connector keeps its old key.
	Accepted bool `json:"accepted"`
}

// State is the content of the Secret.
type State struct {
	Keys [tunneladdr.Lanes]Keys `json:"keys"`
	// Block is invalid until the Tenant has had a tunnel.
	Block   netip.Prefix          `json:"block"`
	Proxies []v1alpha1.TunnelPeer `json:"proxies,omitempty"`
}

// Decode reads a Secret's data. Its errors do not quote the data.
func Decode(data map[string][]byte) (*State, error) {
	s := &State{}
	if json.Unmarshal(data[dataKey], s) != nil {
		return nil, errors.New(dataKey + " is missing or malformed")
	}
	var unset tunnel.Key
	for _, keys := range s.Keys {
		if keys.Current == unset || keys.Next == unset {
			return nil, errors.New(dataKey + " lacks a key")
		}
	}
	return s, nil
}

// Encode returns the Secret's data.
func (s *State) Encode() (map[string][]byte, error) {
	text, err := json.Marshal(s)
	return map[string][]byte{dataKey: text}, err
}

// Connectors returns the public keys, sorted by lane.
func (s *State) Connectors() []v1alpha1.TunnelConnector {
	var connectors []v1alpha1.TunnelConnector
	for lane, keys := range s.Keys {
		connectors = append(connectors, v1alpha1.TunnelConnector{
			Ordinal: int32(lane),
			Keys:    v1alpha1.TunnelKeys{Current: keys.Current.PublicKey().String(), Next: keys.Next.PublicKey().String()},
		})
	}
	return connectors
}

// Config returns the configuration of a lane's connector. It omits the proxies that cannot be dialed yet.
func (s *State) Config(lane int) tunnel.ConnectorConfig {
	config := tunnel.ConnectorConfig{Block: s.Block, Lane: lane, PrivateKey: s.Keys[lane].Current}
	for _, peer := range s.Proxies {
		address, err := netip.ParseAddr(peer.Address)
		if err != nil || peer.Keys == nil || peer.Endpoint == "" {
			continue
		}

		proxy := tunnel.Proxy{Name: peer.Name, Address: address, Endpoint: peer.Endpoint, HostEndpoint: peer.HostEndpoint}
		for _, text := range []string{peer.Keys.Current, peer.Keys.Next} {
			if key, err := wgtypes.ParseKey(text); err == nil {
				proxy.Keys = append(proxy.Keys, key)
			}
		}
		config.Proxies = append(config.Proxies, proxy)
	}
	return config
}

// Publish replaces the public keys on the Lease of a Tenant's agent.
func Publish(ctx context.Context, hub client.Writer, tenant *v1alpha1.Tenant, connectors []v1alpha1.TunnelConnector) error {
	value, err := json.Marshal(connectors)
	if err != nil {
		return err
	}
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`, v1alpha1.AnnotationTunnelConnectors, value)
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: tenant.NamespaceName(), Name: v1alpha1.AgentLease}}
	if err := hub.Patch(ctx, lease, client.RawPatch(types.MergePatchType, patch), client.FieldOwner(v1alpha1.AgentFieldManager)); err != nil {
		return fmt.Errorf("writing the connectors' keys to Lease %s: %w", v1alpha1.AgentLease, err)
	}
	return nil
}
