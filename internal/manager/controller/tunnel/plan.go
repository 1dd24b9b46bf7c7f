package tunnel

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation"
)

const (
	// maxPeers is the API's limit on status.tunnel.proxies.
	maxPeers = 64
	// maxAddressPools is the API's limit on a LoadBalancer's spec.addressPools.
	maxAddressPools = 8
	// labelEntryPort connects a port of an entry LoadBalancer with the TargetGroup of its proxy.
	labelEntryPort = "fairlead.dev/tunnel-entry-port"
)

// host holds the parts of a Proxy that a plan depends on.
type host struct {
	name, pool   string
	inService    bool
	bindsSockets bool
	addresses    []netip.Addr
	// links holds the host's address in each of its subnets.
	links []netip.Prefix
	// status is nil until the proxy has seen a class with a tunnel.
	status *v1alpha1.ProxyTunnel
}

// hostOf extracts the parts of a Proxy that the plan for tunnels needs to tell connectors how to reach it.
// The watch on Proxies also compares these values, so that other changes to a Proxy cause no new plan.
func hostOf(p *v1alpha1.Proxy) host {
	view := proxystate.NewProxy(p, proxystate.Observation{})
	h := host{
		name:         p.Name,
		pool:         p.Spec.Pool,
		inService:    !view.OutOfService,
		bindsSockets: p.Status.Dataplane == "builtin",
		addresses:    view.Addresses,
		links:        view.Links,
		status:       p.Status.Tunnel,
	}
	for _, link := range view.Links {
		h.addresses = append(h.addresses, link.Addr())
	}
	return h
}

// endpointBeside returns a WireGuard endpoint on the host's own address, or "" if there is none. Connectors
// prefer it to entry, the proxy's endpoint on the entry LoadBalancer, and fall back to entry if the host does
// not answer. To pick an address that they can probably reach, it prefers the entry's subnet, and then its IP
// family.
func (h host) endpointBeside(entry string) string {
	if entry == "" || len(h.addresses) == 0 {
		return ""
	}

	endpoint, err := netip.ParseAddrPort(entry)
	address := h.addresses[0]
	if err == nil { // Otherwise, the entry has a DNS name.
		inSubnet := slices.IndexFunc(h.links, func(link netip.Prefix) bool { return link.Contains(endpoint.Addr()) })
		inFamily := slices.IndexFunc(h.addresses, func(a netip.Addr) bool { return a.Is4() == endpoint.Addr().Is4() })
		if inSubnet >= 0 {
			address = h.links[inSubnet].Addr()
		} else if inFamily >= 0 {
			address = h.addresses[inFamily]
		}
	}
	return netip.AddrPortFrom(address, tunneladdr.Port).String()
}

// inputs holds the hub's objects, which must not be modified.
type inputs struct {
	aliasRange netip.Prefix
	natOf      func(pool string) ipam.NAT
	tenants    []v1alpha1.Tenant
	// classes and hosts are sorted by age.
	classes      []*v1alpha1.LoadBalancerClass
	hosts        []host
	addressPools map[string]*v1alpha1.AddressPool
	entries      map[string]*clusterv1.LoadBalancer
	// The deletion of these classes and AddressPools waits for nothing but an entry.
	retiredClasses, retiredPools sets.Set[string]
}

// plan holds the desired objects by name.
type plan struct {
	classes map[string]*v1alpha1.ClassTunnel
	entries map[string]*clusterv1.LoadBalancer
	groups  map[string]*v1alpha1.TargetGroup
}

// newPlan computes the hub's end of all tunnels. For each proxy pool that a Tenant with a tunnel may use, it
// plans the entry LoadBalancer with its TargetGroups, and the list of proxies for the classes' status.tunnel.
func newPlan(in *inputs) plan {
	p := plan{map[string]*v1alpha1.ClassTunnel{}, map[string]*clusterv1.LoadBalancer{}, map[string]*v1alpha1.TargetGroup{}}
	byPool := map[string][]*v1alpha1.LoadBalancerClass{}
	for _, class := range in.classes {
		canUse := func(t v1alpha1.Tenant) bool { return t.Status.Tunnel != nil && t.AllowsClass(class.Name) }
		if class.Spec.Proxy != nil && slices.ContainsFunc(in.tenants, canUse) {
			byPool[class.Spec.Proxy.Pool] = append(byPool[class.Spec.Proxy.Pool], class)
		}
	}

	previous := in.previousPeers()
	addresses := in.proxyAddresses(previous)
	for pool, classes := range byPool {
		hosts := slices.DeleteFunc(slices.Clone(in.hosts), func(h host) bool { return h.pool != pool || !h.inService })
		hosts = hosts[:min(len(hosts), maxPeers)]
		endpoints := p.addEntry(in, pool, classes, hosts)

		status := &v1alpha1.ClassTunnel{AliasRange: in.aliasRange.String()}
		for _, h := range hosts {
			peer := previous[h.name] // A restarting proxy may have no status, while its kernel keeps the tunnels up.
			peer.Name, peer.Address = h.name, addresses[h.name].String()
			if h.status != nil {
				peer.Keys = cmp.Or(h.status.Keys, peer.Keys)
				peer.Endpoint = cmp.Or(h.status.Endpoint, endpoints[h.name])
				peer.HostEndpoint = ""
				if h.status.Endpoint == "" && p.entries[entryName(pool)] != nil {
					peer.HostEndpoint = h.endpointBeside(peer.Endpoint)
				}
			}
			status.Proxies = append(status.Proxies, peer)
		}
		for _, class := range classes {
			p.classes[class.Name] = status
		}
	}
	return p
}

// previousPeers returns the proxies that the classes' status currently lists, by name. newPlan starts from
// them, so that a proxy keeps its address inside the tunnels, and keeps its published keys and endpoint while
// it restarts.
func (in *inputs) previousPeers() map[string]v1alpha1.TunnelPeer {
	peers := map[string]v1alpha1.TunnelPeer{}
	for _, class := range in.classes {
		if class.Status.Tunnel == nil {
			continue
		}
		for _, peer := range class.Status.Tunnel.Proxies {
			peers[peer.Name] = peer
		}
	}
	return peers
}

// proxyAddresses gives each proxy a unique address inside the tunnels, from the first block of the alias
// range. A proxy keeps its published address. The search for a new one starts at a hash of the proxy's name,
// so that a proxy usually gets the same address again if the status is lost.
func (in *inputs) proxyAddresses(previous map[string]v1alpha1.TunnelPeer) map[string]netip.Addr {
	block := tunneladdr.BlockOf(in.aliasRange.Addr())
	addresses, taken := map[string]netip.Addr{}, sets.New[netip.Addr]()
	claim := func(name string, a netip.Addr) {
		if block.Contains(a) && !taken.Has(a) {
			addresses[name] = a
			taken.Insert(a)
		}
	}

	for _, h := range in.hosts {
		if a, err := netip.ParseAddr(previous[h.name].Address); err == nil {
			claim(h.name, a)
		}
	}
	const count = tunneladdr.LastTargetIndex - tunneladdr.FirstTargetIndex + 1
	for _, h := range in.hosts {
		for i := 0; i < count && !addresses[h.name].IsValid(); i++ {
			claim(h.name, tunneladdr.Alias(block, tunneladdr.FirstTargetIndex+(hashOf(h.name)+i)%count))
		}
	}
	return addresses
}

// entryClass returns the class for a proxy pool's entry, the LoadBalancer through which tunnel connectors
// reach the proxies. It prefers the current class, then the default, and then the oldest. It returns nil if
// no class has a usable AddressPool.
func (in *inputs) entryClass(current string, classes []*v1alpha1.LoadBalancerClass) *v1alpha1.LoadBalancerClass {
	for _, name := range []string{current, tenancy.DefaultClass(nil, slices.Values(classes))} {
		i := slices.IndexFunc(classes, func(c *v1alpha1.LoadBalancerClass) bool { return c.Name == name })
		if i >= 0 && len(in.addressPoolsOf(classes[i])) > 0 {
			return classes[i]
		}
	}
	for _, class := range classes {
		if len(in.addressPoolsOf(class)) > 0 {
			return class
		}
	}
	return nil
}

func (in *inputs) addressPoolsOf(class *v1alpha1.LoadBalancerClass) (pools []*v1alpha1.AddressPool) {
	for _, name := range class.Spec.AddressPools {
		if pool := in.addressPools[name]; pool != nil && !in.retiredPools.Has(name) && !in.retiredClasses.Has(class.Name) {
			pools = append(pools, pool)
		}
	}
	return pools
}

// addEntry adds a proxy pool's entry, the LoadBalancer through which tunnel connectors reach the proxies, and
// its TargetGroups to the plan. The entry has a UDP port for each proxy that has no endpoint of its own. The
// result maps proxy names to the endpoints that are already allocated. If the first AddressPool of the
// entry's class has proxyHosts, no entry is needed, and the result holds the hosts' endpoints.
func (p plan) addEntry(in *inputs, pool string, classes []*v1alpha1.LoadBalancerClass, hosts []host) map[string]string {
	current := cmp.Or(in.entries[entryName(pool)], &clusterv1.LoadBalancer{})
	class := in.entryClass(current.Spec.ClassName, classes)
	isRetired := func(a clusterv1.LoadBalancerAddress) bool { return in.retiredPools.Has(a.Pool) }
	if class == nil || current.Name != "" && current.Spec.ClassName != class.Name ||
		current.DeletionTimestamp != nil || slices.ContainsFunc(current.Status.Addresses, isRetired) {
		return nil // A replacement has to wait until the current entry is gone.
	}
	addressPools := in.addressPoolsOf(class)
	if first := addressPools[0]; first.Spec.ProxyHosts != nil {
		return hostEndpoints(hosts, in.natOf(first.Name), in.previousPeers())
	}

	entry := newEntry(pool, class, addressPools, current)
	endpoints := map[string]string{}
	for _, h := range hosts {
		name := "p" + digest(pool+"/"+h.name)
		at := slices.IndexFunc(current.Spec.Ports, func(port clusterv1.Port) bool { return port.Name == name })
		if len(h.addresses) == 0 || h.status == nil && at < 0 || h.status != nil && h.status.Endpoint != "" {
			continue
		}

		number := freePort(firstPort(addressPools, hosts), slices.Concat(current.Spec.Ports, entry.Spec.Ports))
		if at >= 0 {
			number = current.Spec.Ports[at].Port
		}
		if at >= 0 && len(current.Status.Addresses) > 0 {
			endpoints[h.name] = net.JoinHostPort(current.Status.Addresses[0].Value, strconv.Itoa(int(number)))
		}
		entry.Spec.Ports = append(entry.Spec.Ports, clusterv1.Port{
			Name:     name,
			Protocol: clusterv1.ProtocolUDP,
			Port:     number,
			Backends: []clusterv1.PortBackend{{Selector: map[string]string{labelEntryPort: name}, Port: tunneladdr.Port, Weight: 1}},
		})
		group := newGroup(h, name)
		p.groups[group.Name] = group
	}
	if len(entry.Spec.Ports) > 0 {
		p.entries[entry.Name] = entry
	}
	return endpoints
}

// hostEndpoints returns each proxy's endpoint on its own host, for a class whose clients connect directly to
// the proxy hosts. With NAT mappings, it uses the host's public address. While those are invalid, it keeps the
// previous endpoints.
func hostEndpoints(hosts []host, nat ipam.NAT, previous map[string]v1alpha1.TunnelPeer) map[string]string {
	endpoints := map[string]string{}
	for _, h := range hosts {
		if nat.Invalid {
			endpoints[h.name] = previous[h.name].Endpoint
			continue
		}
		for _, a := range h.addresses {
			public, ok := nat.Public(a)
			if len(nat.Mappings) == 0 {
				public, ok = a, true
			}
			if ok {
				endpoints[h.name] = netip.AddrPortFrom(public, tunneladdr.Port).String()
				break
			}
		}
	}
	return endpoints
}

// firstPort returns the lowest port number for an entry. It skips the port on which the proxies' WireGuard
// listens if the entry could occupy that port on a proxy's host. That can happen with the builtin data plane,
// and with external load balancers, some of which listen on the addresses of Nodes.
func firstPort(pools []*v1alpha1.AddressPool, hosts []host) int32 {
	if slices.ContainsFunc(pools, func(p *v1alpha1.AddressPool) bool { return p.Spec.ExternalLoadBalancer != nil }) ||
		slices.ContainsFunc(hosts, func(h host) bool { return h.bindsSockets }) {
		return tunneladdr.Port + 1
	}
	return tunneladdr.Port
}

func freePort(number int32, taken []clusterv1.Port) int32 {
	for slices.ContainsFunc(taken, func(p clusterv1.Port) bool { return p.Port == number }) {
		number++
	}
	return number
}

// newEntry returns a proxy pool's entry, the LoadBalancer through which tunnel connectors reach the proxies.
// The caller adds a port for each proxy. It keeps the other fields of current, such as addresses and source
// ranges.
func newEntry(
	pool string, class *v1alpha1.LoadBalancerClass, addressPools []*v1alpha1.AddressPool, current *clusterv1.LoadBalancer,
) *clusterv1.LoadBalancer {
	entry := &clusterv1.LoadBalancer{ObjectMeta: entryMeta(entryName(pool), pool), Spec: *current.Spec.DeepCopy()}
	entry.Spec.ClassName = class.Name
	entry.Spec.HealthCheck = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckNone}
	entry.Spec.DrainTimeout = &metav1.Duration{Duration: time.Second} // The flows of WireGuard never end.
	entry.Spec.Ports, entry.Spec.AddressPools = nil, nil
	for _, p := range addressPools {
		if p.Spec.ProxyHosts == nil && len(entry.Spec.AddressPools) < maxAddressPools {
			entry.Spec.AddressPools = append(entry.Spec.AddressPools, p.Name)
		}
	}
	return entry
}

// newGroup returns the TargetGroup behind one port of an entry, the LoadBalancer through which tunnel
// connectors reach the proxies. Its only target is the proxy's host, so that a connector reaches that
// particular proxy.
func newGroup(h host, port string) *v1alpha1.TargetGroup {
	target := v1alpha1.Target{Name: h.name, UID: port, State: v1alpha1.TargetServing, Weight: new(int32(1)), Ready: new(true)}
	for _, inFamily := range []func(netip.Addr) bool{netip.Addr.Is4, netip.Addr.Is6} {
		if i := slices.IndexFunc(h.addresses, inFamily); i >= 0 {
			target.Addresses = append(target.Addresses, h.addresses[i].String())
		}
	}

	group := &v1alpha1.TargetGroup{ObjectMeta: entryMeta("tunnel-entry-"+port, h.pool)}
	group.Labels[labelEntryPort] = port
	group.Spec.Targets = []v1alpha1.Target{target}
	return group
}

func entryMeta(name, pool string) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Namespace: v1alpha1.SystemNamespace,
		Name:      name,
		Labels:    map[string]string{v1alpha1.LabelTunnelEntry: shortName(pool)},
	}
}

func entryName(pool string) string { return "tunnel-entry-" + shortName(pool) }

// shortName returns the name of a pool, or a hash if it cannot be part of a LoadBalancer's name.
func shortName(pool string) string {
	if len(pool) > 50 || len(validation.IsDNS1123Label(pool)) > 0 {
		return digest(pool)
	}
	return pool
}

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%x", sum[:7])
}
