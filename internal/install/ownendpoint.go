package install

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"strconv"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// endpointLookupTimeout limits the DNS lookup of a hub's endpoint, which may resolve only in other networks.
const endpointLookupTimeout = 3 * time.Second

// Resolver looks up the addresses of a host. *net.Resolver implements it.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// OwnEndpointError means that the hub's API server is reached through the hub's own proxies.
type OwnEndpointError struct {
	// Server is the URL of the API server, and Address names the Address object to which it resolves.
	Server, Address string
}

func (e *OwnEndpointError) Error() string {
	return fmt.Sprintf("the hub's endpoint %s is served by the hub's own proxies (Address %s). "+
		"This deadlocks after a power cut: a proxy that needs the hub to start or to announce cannot reach it until a proxy serves",
		e.Server, e.Address)
}

// OwnEndpointFix tells an administrator how to resolve an OwnEndpointError.
const OwnEndpointFix = "Serve the hub's API server without this hub, for example with kube-vip, another load balancer or another hub."

// CheckOwnEndpoint returns an *OwnEndpointError if the URL endpoint, or the one that kubeadm publishes for the
// hub's nodes, resolves to an address that the hub has allocated. It skips names that do not resolve. It also
// returns nil if the user may not read Addresses, or if their CRD is missing.
func CheckOwnEndpoint(ctx context.Context, hub client.Reader, dns Resolver, endpoint string) error {
	for _, server := range append([]string{endpoint}, NodeEndpoints(ctx, hub)...) {
		for _, key := range allocationsOf(ctx, dns, server) {
			err := hub.Get(ctx, client.ObjectKey{Name: key.Name()}, &v1alpha1.Address{})
			switch {
			case err == nil:
				return &OwnEndpointError{Server: server, Address: key.Name()}
			case !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err) && !meta.IsNoMatchError(err):
				return fmt.Errorf("checking whether the hub serves its own endpoint: %w", err)
			}
		}
	}
	return nil
}

// IsOwnEndpoint reports whether the URL endpoint, or the one that kubeadm publishes for the hub's nodes,
// resolves to address. The hub must never serve such an address; see OwnEndpointError.
func IsOwnEndpoint(ctx context.Context, hub client.Reader, dns Resolver, endpoint string, address netip.Addr) bool {
	for _, server := range append([]string{endpoint}, NodeEndpoints(ctx, hub)...) {
		for _, key := range allocationsOf(ctx, dns, server) {
			if key.Address.Unmap() == address {
				return true
			}
		}
	}
	return false
}

// NodeEndpoints returns the URLs at which a cluster's nodes reach its API servers, according to the ConfigMap
// cluster-info. It ignores errors, because only kubeadm creates that ConfigMap.
func NodeEndpoints(ctx context.Context, cluster client.Reader) (servers []string) {
	var info corev1.ConfigMap
	if err := cluster.Get(ctx, client.ObjectKey{Namespace: metav1.NamespacePublic, Name: "cluster-info"}, &info); err != nil {
		return nil
	}
	config, err := clientcmd.Load([]byte(info.Data["kubeconfig"]))
	if err != nil {
		return nil
	}

	for _, entry := range config.Clusters {
		servers = append(servers, entry.Server)
	}
	return servers
}

// allocationsOf returns the allocations that could serve a URL: each of its addresses, and its port on each.
func allocationsOf(ctx context.Context, dns Resolver, server string) (keys []ipam.Key) {
	u, err := url.Parse(server)
	if err != nil || u.Hostname() == "" || isLoopback(server) {
		return nil
	}
	port, err := strconv.ParseUint(cmp.Or(u.Port(), "443"), 10, 16)
	if err != nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, endpointLookupTimeout)
	defer cancel()
	addresses, _ := dns.LookupNetIP(ctx, "ip", u.Hostname())
	for _, a := range addresses {
		keys = append(keys, ipam.Key{Address: a}, ipam.Key{Address: a, Port: ipam.Port{Protocol: "TCP", Number: int32(port)}})
	}
	return keys
}
