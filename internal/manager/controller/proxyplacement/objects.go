package proxyplacement

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/placement"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// objects holds copies of the hub's objects that affect the placement.
type objects struct {
	nodes        map[string]*corev1.Node
	proxies      v1alpha1.ProxyList
	classes      v1alpha1.LoadBalancerClassList
	addressPools v1alpha1.AddressPoolList
	proxyPools   v1alpha1.ProxyPoolList
}

// readObjects reads the hub objects that decide which Nodes run a proxy when --max-proxy-nodes limits their
// number.
func readObjects(ctx context.Context, reader client.Reader) (*objects, error) {
	o := &objects{nodes: map[string]*corev1.Node{}}
	nodes := &corev1.NodeList{}
	for _, list := range []client.ObjectList{nodes, &o.proxies, &o.classes, &o.addressPools, &o.proxyPools} {
		if err := reader.List(ctx, list); err != nil {
			return nil, fmt.Errorf("reading %T: %w", list, err)
		}
	}

	for i := range nodes.Items {
		o.nodes[nodes.Items[i].Name] = &nodes.Items[i]
	}
	return o, nil
}

// omitOtherPools forgets the Nodes that have a Proxy of another pool, so that their labels and Proxies
// stay as they are. A Proxy has the name of its Node, so no second one can register there.
func (o *objects) omitOtherPools(pool string) {
	for _, proxy := range o.proxies.Items {
		if proxy.Spec.Pool != pool {
			delete(o.nodes, proxy.Name)
		}
	}
}

// input returns the input for placement.Plan. It omits the Nodes that are not eligible for the DaemonSet.
// Their labels therefore stay as they are, so that no surplus proxy starts when such a Node becomes eligible
// again.
func (o *objects) input(set *appsv1.DaemonSet, limit int) placement.Input {
	proxies := map[string]placement.Proxy{}
	for i := range o.proxies.Items {
		proxies[o.proxies.Items[i].Name] = placement.NewProxy(&o.proxies.Items[i])
	}

	in := placement.Input{Limit: limit}
	for _, node := range o.nodes {
		if placement.IsEligible(set, node) {
			in.Nodes = append(in.Nodes, placement.NewNode(node, proxies[node.Name]))
		}
	}
	o.addNetwork(&in, proxyPoolOf(set))
	return in
}

// relays reports whether a proxy pool relays the packets of older connections to the proxy that has them.
// That requires kernel support on all of its proxies in service, and a ProxyPool that does not disable it.
// With BGP, removing a surplus proxy would otherwise break connections, so the manager keeps all proxies.
func (o *objects) relays(proxyPool string) bool {
	for _, proxy := range o.proxies.Items {
		inService := proxy.Spec.Fenced == nil && proxy.Status.Phase != v1alpha1.ProxyDecommissioned
		if proxy.Spec.Pool == proxyPool && inService && !proxy.Status.KernelCanRelay() {
			return false
		}
	}
	for _, pool := range o.proxyPools.Items {
		if pool.Name == proxyPool {
			return ptr.Deref(pool.Spec.Relay, true)
		}
	}
	return true
}

func (o *objects) isExternal(addressPool string) bool {
	return slices.ContainsFunc(o.addressPools.Items, func(pool v1alpha1.AddressPool) bool {
		return pool.Name == addressPool && pool.Spec.ExternalLoadBalancer != nil
	})
}

// addNetwork records in the input how traffic reaches a proxy pool: through external load balancers, by BGP,
// or by ARP or NDP on certain subnets. It sets KeepProxies if traffic cannot safely move away from a proxy,
// for example because clients connect to the host's own address.
func (o *objects) addNetwork(in *placement.Input, proxyPool string) {
	var layer2Pools []string
	for _, class := range o.classes.Items {
		proxy := class.Spec.Proxy
		if proxy == nil || proxy.Pool != proxyPool {
			continue
		}

		routed := slices.DeleteFunc(slices.Clone(class.Spec.AddressPools), o.isExternal)
		if len(routed) < len(class.Spec.AddressPools) {
			in.External = true
			if len(routed) == 0 {
				continue // External load balancers follow the proxies.
			}
		}
		switch proxy.Announce {
		case v1alpha1.AnnounceBGP:
			in.BGP = true
			// A drain moves the connections that routers have hashed to the proxy, and only the relay returns them.
			in.KeepProxies = in.KeepProxies || !o.relays(proxyPool)
		case v1alpha1.AnnounceNone:
			in.KeepProxies = true
		default:
			layer2Pools = append(layer2Pools, routed...)
		}
	}

	for _, pool := range o.addressPools.Items {
		if hosts := pool.Spec.ProxyHosts; hosts != nil && hosts.Pool == proxyPool {
			in.KeepProxies = true
		}
		if !slices.Contains(layer2Pools, pool.Name) {
			continue
		}
		for _, text := range pool.Spec.Ranges {
			if addresses, err := ipam.ParseRange(text); err == nil { // The pool's status reports errors.
				in.Layer2 = append(in.Layer2, addresses.First)
			}
		}
	}
}

// proxyPoolOf returns the value of the proxies' last --pool flag.
func proxyPoolOf(set *appsv1.DaemonSet) string {
	pool := ""
	args := set.Spec.Template.Spec.Containers[0].Args
	for i, arg := range args {
		if value, found := strings.CutPrefix(arg, "--pool="); found {
			pool = value
		} else if i > 0 && args[i-1] == "--pool" {
			pool = arg
		}
	}
	return pool
}
