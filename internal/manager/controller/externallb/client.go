package externallb

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// proxyProtocolRecord is the annotation that holds a Service's ExternalProxyProtocol as JSON.
	proxyProtocolRecord = "fairlead.dev/accepted-proxy-protocol"
	// clientRecheckInterval is how often a Service with the PROXY protocol must be reconciled. The manager
	// polls, because watching Nodes is an optional permission.
	clientRecheckInterval = 15 * time.Second
	// nodeHosts marks an untrustedNetwork that is a Node's address.
	nodeHosts = "the hub's Nodes"
)

// These are the values of spec.external.clientUnknown. Tenants read them, so they name no Node or Tenant.
const (
	clientPending = "the external load balancer has no address yet"
	clientHidden  = "the external load balancer hides it; ask the hub administrator for one that preserves it " +
		"(the AddressPool's clientAddress) or, for HTTP, a new one with proxyProtocol"
	clientUndeclared = "the external load balancer may hide it; ask the hub administrator to set the AddressPool's " +
		"externalLoadBalancer.clientAddress to Preserved if it does not"
	clientMasqueraded = "the hub's Service does not have externalTrafficPolicy Local; ask the hub administrator to find what changes it"
	clientNoHeader    = "the hub's Service lacks its PROXY protocol annotations; ask the hub administrator to find what changes them"
	clientForgeable   = "%s could forge it; ask the hub administrator to narrow the AddressPool's proxyProtocol.trustedProxies"
)

// recordedProxyProtocol returns nil if the Service does not use the PROXY protocol.
func recordedProxyProtocol(service *corev1.Service) *v1alpha1.ExternalProxyProtocol {
	recorded := &v1alpha1.ExternalProxyProtocol{}
	if json.Unmarshal([]byte(service.Annotations[proxyProtocolRecord]), recorded) != nil || len(recorded.TrustedProxies) == 0 {
		return nil
	}
	return recorded
}

// setProxyProtocol adds the annotations that make an external load balancer, such as a cloud's, send the
// PROXY protocol to the proxies. It also records the settings on the Service, which keeps them when the pool
// changes. It does nothing if p is nil. For an existing Service, p is the result of keptProxyProtocol.
func setProxyProtocol(service *corev1.Service, p *v1alpha1.ExternalProxyProtocol) {
	if p == nil {
		return
	}
	for key, value := range p.Annotations {
		metav1.SetMetaDataAnnotation(&service.ObjectMeta, key, value)
	}
	record, _ := json.Marshal(p) // It has only strings.
	metav1.SetMetaDataAnnotation(&service.ObjectMeta, proxyProtocolRecord, string(record))
}

// keptProxyProtocol returns the PROXY protocol settings for an existing Service, or nil if it was created
// without them. A Service keeps its original settings when the pool changes, except for trustedProxies.
//
// Switching would be unsafe, because no load balancer reports when it starts or stops sending the header.
// While proxies expect a header that the load balancer does not send, any client can send one with a forged
// address.
func keptProxyProtocol(settings *v1alpha1.ExternalLoadBalancer, service *corev1.Service) *v1alpha1.ExternalProxyProtocol {
	kept := recordedProxyProtocol(service)
	if kept != nil && settings.ProxyProtocol != nil {
		kept.TrustedProxies = slices.Clone(settings.ProxyProtocol.TrustedProxies)
	}
	return kept
}

// clientChecker decides whether proxies can tell the clients' addresses. It is safe for concurrent use.
type clientChecker struct {
	// cache reads Tenants, and api reads Nodes.
	cache, api client.Reader

	mu       sync.Mutex
	networks []untrustedNetwork
	readAt   time.Time
}

// untrustedNetwork has hosts that must not be able to claim a client's address.
type untrustedNetwork struct {
	prefix netip.Prefix
	// hosts describes them in a message.
	hosts string
}

// describe records in out whether proxies can trust the client addresses that they see behind a Service, which
// may be nil. ProxyProtocolFrom lists the networks that send the PROXY header, and ClientUnknown says why the
// addresses cannot be trusted. If it sets ProxyProtocolFrom, the caller must call it again after
// clientRecheckInterval, because a new Node or Tenant can change the result.
func (c *clientChecker) describe(
	ctx context.Context, settings *v1alpha1.ExternalLoadBalancer, service *corev1.Service, out *v1alpha1.AddressExternal,
) error {
	out.ProxyProtocolFrom = nil
	out.ClientUnknown = clientPending
	if service == nil {
		return nil
	}

	header := keptProxyProtocol(settings, service)
	if header == nil {
		out.ClientUnknown = whySourceIsHidden(settings, service)
		return nil
	}

	networks, err := c.untrustedNetworks(ctx)
	if err != nil {
		return err
	}
	out.ProxyProtocolFrom = header.TrustedProxies
	out.ClientUnknown = whyHeaderIsForgeable(header, service, networks)
	return nil
}

// whySourceIsHidden returns why packets may not have the client's source address, or "" if they do. It relies
// on the pool's clientAddress, which the administrator sets. The Service's status is no evidence, because the
// API server adds ipMode VIP to every IP address that lacks a mode. A wrong guess would make an allow list
// with the load balancer's network admit everyone.
func whySourceIsHidden(settings *v1alpha1.ExternalLoadBalancer, service *corev1.Service) string {
	switch {
	case service.Spec.ExternalTrafficPolicy != corev1.ServiceExternalTrafficPolicyLocal:
		return clientMasqueraded
	case settings.ClientAddress == v1alpha1.ClientAddressPreserved:
		return ""
	case settings.ClientAddress == v1alpha1.ClientAddressHidden:
		return clientHidden
	}
	return clientUndeclared
}

// whyHeaderIsForgeable returns why proxies cannot trust the client address in the PROXY header of an external
// load balancer, or "" if only that load balancer can send the header. Without a trusted address, restricted
// Routes fail closed. The traffic policy does not matter, because a masqueraded connection comes from a Node,
// which is not trusted.
func whyHeaderIsForgeable(header *v1alpha1.ExternalProxyProtocol, service *corev1.Service, networks []untrustedNetwork) string {
	for key, value := range header.Annotations {
		if service.Annotations[key] != value {
			return clientNoHeader
		}
	}

	trusted := validPrefixes(header.TrustedProxies)
	for _, network := range networks {
		if slices.ContainsFunc(trusted, network.prefix.Overlaps) {
			return fmt.Sprintf(clientForgeable, network.hosts)
		}
	}
	return ""
}

// untrustedNetworks returns the networks that must not be trusted to send a PROXY header: the hub's Nodes and
// Pods, and the Tenants' target ranges. It caches them for clientRecheckInterval.
//
// It ignores the addresses in TargetGroups. Tenants write those, so one tenant could list a trusted address
// and make the restricted Routes of all tenants fail closed.
func (c *clientChecker) untrustedNetworks(ctx context.Context) ([]untrustedNetwork, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.readAt) < clientRecheckInterval {
		return c.networks, nil
	}

	nodes := &corev1.NodeList{}
	if err := c.api.List(ctx, nodes); err != nil {
		return nil, fmt.Errorf("listing the hub's Nodes: %w", err)
	}
	tenants := &v1alpha1.TenantList{}
	if err := c.cache.List(ctx, tenants, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing Tenants: %w", err)
	}

	var networks []untrustedNetwork
	for node := range tenancy.Items(nodes.Items) {
		for _, address := range node.Status.Addresses {
			if a, err := netip.ParseAddr(address.Address); err == nil {
				networks = append(networks, untrustedNetwork{netip.PrefixFrom(a, a.BitLen()), nodeHosts})
			}
		}
		for _, p := range validPrefixes(node.Spec.PodCIDRs) {
			networks = append(networks, untrustedNetwork{p, "the hub's Pods"})
		}
	}
	for tenant := range tenancy.Items(tenants.Items) {
		for _, p := range tenancy.TargetRanges(tenant) {
			if p.Bits() == 0 {
				continue // This default of the hub's own Tenant does not say where its hosts are.
			}
			networks = append(networks, untrustedNetwork{p, "hosts in a Tenant's targetCIDRs"})
		}
	}

	c.networks = networks
	c.readAt = time.Now()
	return networks, nil
}

func validPrefixes(cidrs []string) (prefixes []netip.Prefix) {
	for _, text := range cidrs {
		if p, err := netip.ParsePrefix(text); err == nil {
			prefixes = append(prefixes, p)
		}
	}
	return prefixes
}
