package main

import (
	"fmt"
	"net/netip"

	"fairlead.dev/fairlead/test/framework/netns"
	"github.com/ti-mo/conntrack"
)

const (
	// httpPort is the port on which targets serve the load generator's requests.
	httpPort = 8080
	// On identityPort and identityPort+1, a target responds with its own IP address.
	identityPort = 9000
	// servicePort is the port of the measured frontend.
	servicePort = 80
)

// host is an anonymous network namespace. The kernel removes it once this program and all processes
// in it have exited, even after a crash.
type host struct {
	*netns.Namespace
	network *netns.Network
}

// hostSysctls are set on every host. They disable TIME_WAIT, which would otherwise make the number
// of ephemeral ports limit the connection rate.
var hostSysctls = map[string]string{
	"ipv4/tcp_max_tw_buckets":          "0",
	"ipv4/ip_local_port_range":         "1024 65535",
	"ipv4/conf/all/rp_filter":          "0",
	"ipv4/conf/default/rp_filter":      "0",
	"ipv4/ip_forward":                  "1",
	"ipv4/tcp_max_syn_backlog":         "8192",
	"ipv4/icmp_ratelimit":              "0",
	"ipv4/conf/all/send_redirects":     "0",
	"ipv4/conf/default/send_redirects": "0",
	"ipv6/conf/all/disable_ipv6":       "1",
}

// conntrackSysctls expire closed connections quickly so that the conntrack table does not fill up.
var conntrackSysctls = map[string]string{
	"netfilter/nf_conntrack_tcp_timeout_time_wait": "3",
	"netfilter/nf_conntrack_tcp_timeout_close":     "3",
}

// setSysctls sets sysctls, given by their paths relative to /proc/sys/net.
func (h *host) setSysctls(settings map[string]string) error {
	for path, value := range settings {
		h.Sysctl(path, value)
	}
	return h.network.Err()
}

func (h *host) flushConntrack() error {
	err := h.Do(func() error {
		c, err := conntrack.Dial(nil)
		if err != nil {
			return err
		}
		defer c.Close()
		return c.Flush()
	})
	if err != nil {
		return fmt.Errorf("flushing the conntrack table on %s: %w", h.Name(), err)
	}
	return nil
}

// network consists of a client, two backends and any number of load balancers, each connected by
// its own veth pairs. The destination address of a connection selects the load balancer:
//
//	            ┌──────────────┐
//	         ┌──┤ direct       ├──┐   ┌───────────┐
//	┌──────┐ │  └──────────────┘  ├───┤ backend 1 │
//	│client├─┤  ┌──────────────┐  │   └───────────┘
//	└──────┘ ├──┤ nftables     ├──┤   ┌───────────┐
//	         │  └──────────────┘  ├───┤ backend 2 │
//	         └──┤ …            ├──┘   └───────────┘
type network struct {
	*netns.Network
	client        *host
	backends      [2]*host
	balancerCount int
}

func newNetwork() (*network, error) {
	n := &network{Network: netns.New()}
	n.client = n.addHost("client")
	for i := range n.backends {
		n.backends[i] = n.addHost(fmt.Sprintf("backend %d", i+1))
		n.backends[i].LocalRoute(targetPrefix(i).String())
	}
	if err := n.Err(); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

func (n *network) addHost(name string) *host {
	h := &host{n.Namespace(name), n.Network}
	h.setSysctls(hostSysctls)
	return h
}

// targetPrefix returns the prefix that contains a backend's target addresses.
func targetPrefix(backend int) netip.Prefix {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 3, byte(backend + 1), 0}), 24)
}

// targetAddresses returns n addresses that alternate between the two backends.
func targetAddresses(n int) []netip.Addr {
	out := make([]netip.Addr, n)
	for i := range out {
		out[i] = netip.AddrFrom4([4]byte{10, 3, byte(i%2 + 1), byte(i/2 + 1)})
	}
	return out
}

// balancer is a load balancer host between the client and the backends.
type balancer struct {
	*host
	// client is the client's address, as seen by this host.
	client netip.Addr
	// service is the first load-balanced address, which receives the benchmark's traffic.
	service netip.Addr
}

// addBalancer adds a load balancer host. Its frontend addresses are local to that host.
func (n *network) addBalancer(name string) (*balancer, error) {
	n.balancerCount++
	k := byte(n.balancerCount)
	b := &balancer{
		host:    n.addHost(name),
		client:  netip.AddrFrom4([4]byte{10, 1, k, 2}),
		service: netip.AddrFrom4([4]byte{10, 100 + k, 0, 1}),
	}
	services := netip.PrefixFrom(b.service, 16).Masked()
	b.LocalRoute(services.String())
	clients := netip.PrefixFrom(b.client, 24)
	n.link(n.client, b.host, fmt.Sprintf("lb%d", k), clients, netip.PrefixFrom(b.gateway(), 24))
	n.client.Route(services.String(), b.gateway().String())
	for i, backend := range n.backends {
		near, far := netip.AddrFrom4([4]byte{10, 2, k, byte(i*4 + 1)}), netip.AddrFrom4([4]byte{10, 2, k, byte(i*4 + 2)})
		n.link(b.host, backend, fmt.Sprintf("lb%db%d", k, i+1), netip.PrefixFrom(near, 30), netip.PrefixFrom(far, 30))
		b.Route(targetPrefix(i).String(), far.String())
		backend.Route(clients.Masked().String(), near.String())
	}
	return b, n.Err()
}

// gateway returns the host's address on the link to the client.
func (b *balancer) gateway() netip.Addr { return b.client.Prev() }

// link connects two hosts with a veth pair whose ends have the same name.
func (n *network) link(a, b *host, name string, atA, atB netip.Prefix) {
	a.Link(name, b.Namespace, name)
	a.Address(name, atA.String())
	b.Address(name, atB.String())
}

// routeDirect routes the client's traffic for target addresses through b, without load balancing.
func (n *network) routeDirect(b *balancer) error {
	for i := range n.backends {
		n.client.Route(targetPrefix(i).String(), b.gateway().String())
	}
	return n.Err()
}
