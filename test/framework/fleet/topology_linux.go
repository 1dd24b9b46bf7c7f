package fleet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"

	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/traffic"
	"golang.org/x/sys/unix"
)

// topology holds the network namespaces of a fleet:
//
//	clients-1 ──10.91.1.0/24── edge-1 ──10.92.1.0/24──┐
//	                                                  ├── nodes (all of 10.20.0.0/16)
//	clients-2 ──10.91.2.0/24── edge-2 ──10.92.2.0/24──┘
//
// The matching IPv6 ranges are fd00:91:N::/64, fd00:92:N::/64 and fd00:20::/32. Each edge namespace
// runs one proxy and has local routes for the load balancer ranges 10.80.0.0/24 and fd00:80::/120,
// so connections to unserved addresses are refused.
//
// All other processes use the host's loopback interface. Relays make the API servers reachable at
// the same addresses inside the namespaces.
type topology struct {
	network        *netns.Network
	nodes          *netns.Namespace
	edges, clients []*netns.Namespace
	// dials limits concurrent connection attempts, because each one occupies an OS thread.
	dials chan struct{}
	// fastOpens counts the connections that have used TCP Fast Open.
	fastOpens atomic.Uint32
}

// newNamespacedNetwork creates the network namespaces and assigns the node addresses of all
// tenants.
func newNamespacedNetwork(tenants int, proxySysctls map[string]string) (*Network, error) {
	w := &topology{network: netns.New(), dials: make(chan struct{}, 2000)}
	result := &Network{topology: w}
	w.nodes = w.network.Namespace("nodes")
	for t := range tenants {
		for n := range nodeCount {
			w.nodes.Address("lo", result.node(t+1, n+1).String()+"/32", result.node6(t+1, n+1).String()+"/128")
		}
	}
	for i := 1; i <= proxyCount; i++ {
		edge, clients := w.network.Namespace(fmt.Sprintf("edge-%d", i)), w.network.Namespace(fmt.Sprintf("clients-%d", i))
		clients.Link("eth0", edge, "front")
		edge.Link("back", w.nodes, fmt.Sprintf("edge-%d", i))

		front4, front6 := fmt.Sprintf("10.91.%d.", i), fmt.Sprintf("fd00:91:%d::", i)
		back4, back6 := fmt.Sprintf("10.92.%d.", i), fmt.Sprintf("fd00:92:%d::", i)
		edge.Address("front", front4+"1/24", front6+"1/64")
		clients.Address("eth0", front4+"2/24", front6+"2/64")
		w.nodes.Address(fmt.Sprintf("edge-%d", i), back4+"1/24", back6+"1/64")
		edge.Address("back", back4+"2/24", back6+"2/64")

		clients.Route(result.PoolRange().String(), front4+"1")
		clients.Route(poolRange6.String(), front6+"1")
		edge.LocalRoute(result.PoolRange().String())
		edge.LocalRoute(poolRange6.String())
		edge.Route("10.20.0.0/16", back4+"1")
		edge.Route(nodeRange6.String(), back6+"1")
		w.nodes.Route(front4+"0/24", back4+"2")
		w.nodes.Route(front6+"/64", back6+"2")
		edge.Sysctl("ipv4/ip_forward", "1")
		edge.Sysctl("ipv6/conf/all/forwarding", "1")
		for name, value := range proxySysctls {
			edge.Sysctl(name, value)
		}
		w.edges, w.clients = append(w.edges, edge), append(w.clients, clients)
	}
	if err := w.network.Err(); err != nil {
		w.network.Close()
		return nil, fmt.Errorf("creating network namespaces: %w", err)
	}
	return result, nil
}

func (w *topology) close() { w.network.Close() }

func (w *topology) nodesHost() Host { return w.nodes }

// proxyHost returns a proxy's network namespace. Proxy numbers start at 1.
func (w *topology) proxyHost(number int) Host { return w.edges[number-1] }

// dialProxy returns a function that dials from the network namespace of a proxy's clients.
func (w *topology) dialProxy(number int) traffic.Dial {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		select {
		case w.dials <- struct{}{}:
			defer func() { <-w.dials }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}

		var dialer net.Dialer
		if traffic.ClientSpeaksFirst(ctx) {
			dialer.Control = connectOnWrite
			dialer.LocalAddr = &net.TCPAddr{Port: w.nextFastOpenPort()}
		}
		return w.clients[number-1].Dial(ctx, dialer, network, address)
	}
}

// nextFastOpenPort returns the source port that has been unused for the longest time.
//
// The kernel can choose the same port again within seconds. If the previous connection ended with a reset,
// the proxy's conntrack may still consider it established. Conntrack recovers from that when the server
// acknowledges a whole SYN, but a server without Fast Open leaves out the SYN's data. The connection then hangs.
func (w *topology) nextFastOpenPort() int {
	const first, count = 10000, 20000 // These are below the kernel's ephemeral ports.
	return first + int(w.fastOpens.Add(1)%count)
}

// connectOnWrite uses TCP Fast Open, so that the kernel sends the first bytes right after the handshake, as for a
// client on an idle host. The test process is often too busy for that, and the baseline of the upgrade test
// closes connections whose ClientHello is late when it starts.
func connectOnWrite(_, _ string, socket syscall.RawConn) (err error) {
	controlErr := socket.Control(func(fd uintptr) {
		err = errors.Join(
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_FASTOPEN_CONNECT, 1),
			unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_FASTOPEN_NO_COOKIE, 1))
	})
	return errors.Join(controlErr, err)
}

// clientsPath returns the path of the network namespace of a proxy's clients.
func (w *topology) clientsPath(number int) string { return w.clients[number-1].Path() }
