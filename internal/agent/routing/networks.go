package routing

// The Pod network has addresses that no object lists, such as those of the Nodes' bridges and tunnels, on which
// the node ports of all namespaces answer. This file therefore recognizes whole networks.

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/servicenetwork"
	v1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// blockIndex indexes Pods and Services by the result of blocksOf.
const blockIndex = "ip-block"

// location says what an address leads to. It completes the phrase "the host has".
type location string

const (
	ownPod         location = "the address of a Pod in this namespace"
	foreignPod     location = "the address of a Pod in another namespace"
	nodeAddress    location = "the address of a Node"
	serviceAddress location = "the address of a Service"
	podNetwork     location = "an address in the cluster's Pod network"
	serviceNetwork location = "an address in the cluster's Service network"
	outsideCluster location = "an address outside the cluster"
)

// locate finds out whether address belongs to a Pod of namespace, to something else in the cluster, or to nothing in
// it. checkAddresses uses the result to decide whether the namespace may use the address as a backend.
func (r *Resolver) locate(ctx context.Context, namespace string, address netip.Addr) (location, error) {
	pods, nodes, services := &v1.PodList{}, &v1.NodeList{}, &v1.ServiceList{}
	for _, list := range []client.ObjectList{pods, nodes, services} {
		if err := r.Pods.List(ctx, list, client.MatchingFields{ipIndex: address.String()}); err != nil {
			return "", err
		}
	}

	switch {
	case len(nodes.Items) > 0: // It has the node ports of all namespaces, even if a Pod shares its address.
		return nodeAddress, nil
	case slices.ContainsFunc(pods.Items, func(pod v1.Pod) bool { return pod.Namespace == namespace }):
		return ownPod, nil
	case len(pods.Items) > 0:
		return foreignPod, nil
	case len(services.Items) > 0: // Its endpoints can be anywhere.
		return serviceAddress, nil
	}
	return r.locateNetwork(ctx, address)
}

// locateNetwork finds out whether an address that no object has is in the cluster's Pod or Service network. Besides
// the declared ranges, it counts the /24 or /120 around each Pod and Service, because many network plugins ignore the
// Nodes' spec.podCIDRs, and reading the Service network can fail.
func (r *Resolver) locateNetwork(ctx context.Context, address netip.Addr) (location, error) {
	declared, err := r.networks.get(ctx, r.Env)
	if err != nil {
		return "", err
	}
	pods, services := &v1.PodList{}, &v1.ServiceList{}
	for _, list := range []client.ObjectList{pods, services} {
		if err := r.Pods.List(ctx, list, client.MatchingFields{blockIndex: blockOf(address)}, client.Limit(1)); err != nil {
			return "", err
		}
	}

	hasAddress := func(network netip.Prefix) bool { return network.Contains(address) }
	switch {
	case len(pods.Items) > 0 || slices.ContainsFunc(declared.pods, hasAddress):
		return podNetwork, nil
	case len(services.Items) > 0 || slices.ContainsFunc(declared.services, hasAddress):
		return serviceNetwork, nil
	}
	return outsideCluster, nil
}

// blockOf returns the /24 or /120 of an address. By default, network plugins give a Node at most that much at a time.
func blockOf(address netip.Addr) string {
	return netip.PrefixFrom(address, address.BitLen()-8).Masked().String()
}

func blocksOf(object client.Object) (blocks []string) {
	if pod, ok := object.(*v1.Pod); ok && pod.Spec.HostNetwork {
		return nil
	}
	for _, address := range parseAddresses(addressesOf(object)) {
		blocks = append(blocks, blockOf(address))
	}
	return blocks
}

// declaredNetworks holds the ranges in a cluster's Nodes, and its Service network.
type declaredNetworks struct {
	pods, services []netip.Prefix
	// ipv6Only is true if the Nodes have only IPv6 addresses.
	ipv6Only bool
}

// networkCache reads the networks at most once in each HostRefresh. The zero value is ready for concurrent use.
type networkCache struct {
	mu     sync.Mutex
	known  declaredNetworks
	readAt time.Time
}

// get returns the cluster's Pod and Service ranges, which a backend that is named by DNS must not point into. It
// reads them again if they are older than HostRefresh.
func (c *networkCache) get(ctx context.Context, env *syncer.Env) (declaredNetworks, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.readAt) < HostRefresh {
		return c.known, nil
	}

	var next declaredNetworks
	nodes := &v1.NodeList{}
	if err := env.Pods.List(ctx, nodes); err != nil {
		return next, fmt.Errorf("listing Nodes: %w", err)
	}
	var addresses []netip.Addr
	for i := range nodes.Items {
		next.pods = append(next.pods, parseNetworks(nodes.Items[i].Spec.PodCIDRs)...)
		addresses = append(addresses, parseAddresses(addressesOf(&nodes.Items[i]))...)
	}
	next.ipv6Only = len(addresses) > 0 && !slices.ContainsFunc(addresses, netip.Addr.Is4)

	// A watch would keep the agent from starting in a cluster without ServiceCIDRs.
	ctx, cancel := context.WithTimeout(ctx, apiretry.RequestTimeout)
	defer cancel()
	services, err := servicenetwork.Read(ctx, env.TenantLive, env.Tenant)
	if err != nil {
		// An error must not hold back a change that restricts access. All allocated addresses are still refused.
		env.Log.Warn("failed to read the Service network; keeping the known ranges", "err", err)
		services = c.known.services
	}
	next.services = services

	c.known = next
	c.readAt = time.Now()
	return next, nil
}

func parseNetworks(texts []string) (networks []netip.Prefix) {
	for _, text := range texts {
		if network, err := netip.ParsePrefix(text); err == nil {
			networks = append(networks, network)
		}
	}
	return networks
}
