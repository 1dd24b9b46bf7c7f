//go:build long

package differential_test

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// podCIDRs contain all Pod addresses. Node n, starting at 1, uses 10.244.n.0/24 and
// fd00:10:244:n::/64.
var podCIDRs = []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16"), netip.MustParsePrefix("fd00:10:244::/48")}

// network is a set of hosts on one bridge. Host number n has the addresses 10.20.0.n and
// fd00:20::n.
type network struct {
	t testing.TB
	*netns.Network
	fabric *netns.Namespace
}

func newNetwork(t testing.TB) *network {
	t.Helper()
	n := &network{t: t, Network: netns.New()}
	t.Cleanup(n.Close)
	n.fabric = n.Namespace("switch")
	n.fabric.Bridge("br0")
	n.mustSucceed()
	return n
}

func (n *network) mustSucceed() {
	n.t.Helper()
	if err := n.Err(); err != nil {
		n.t.Fatal(err)
	}
}

// addHost creates a host with the addresses 10.20.0.n and fd00:20::n for each n in numbers.
func (n *network) addHost(name string, numbers ...int) *netns.Namespace {
	ns := n.Namespace(name)
	n.fabric.Link(name, ns, "eth0")
	n.fabric.AddToBridge("br0", name)
	for _, number := range numbers {
		ns.Address("eth0", address(number)+"/24", address6(number)+"/64")
	}
	return ns
}

func address(number int) string  { return fmt.Sprintf("10.20.0.%d", number) }
func address6(number int) string { return fmt.Sprintf("fd00:20::%d", number) }

// Host numbers, which are the last part of a host's addresses.
const (
	clientHost  = 100
	gatewayHost = 200 // node hub-1
)

// nodeHost returns the host number of node n, starting at 1.
func nodeHost(n int) int { return 10 + n }

// machine holds the network namespaces of a node and of its Pods.
type machine struct {
	host, pods *netns.Namespace
}

// addMachines creates node-1 through node-<count>, with routes between their Pods.
func (n *network) addMachines(count int) []machine {
	n.t.Helper()
	all := []machine{}
	for i := 1; i <= count; i++ {
		m := machine{host: n.addHost(fmt.Sprintf("node-%d", i), nodeHost(i)), pods: n.Namespace(fmt.Sprintf("pods-%d", i))}
		m.host.Link("pods", m.pods, "eth0")
		inside4, inside6 := fmt.Sprintf("10.99.%d.", i), fmt.Sprintf("fd00:99:%d::", i)
		m.host.Address("pods", inside4+"1/24", inside6+"1/64")
		m.pods.Address("eth0", inside4+"2/24", inside6+"2/64")
		m.pods.Route("10.0.0.0/8", inside4+"1")
		m.pods.Route("fd00::/16", inside6+"1")
		for other := 1; other <= count; other++ {
			pods4, pods6 := fmt.Sprintf("10.244.%d.0/24", other), fmt.Sprintf("fd00:10:244:%d::/64", other)
			if other == i {
				m.pods.LocalRoute(pods4)
				m.pods.LocalRoute(pods6)
				m.host.Route(pods4, inside4+"2")
				m.host.Route(pods6, inside6+"2")
				continue
			}
			m.host.Route(pods4, address(nodeHost(other)))
			m.host.Route(pods6, address6(nodeHost(other)))
		}
		m.pods.Sysctl("ipv6/ip_nonlocal_bind", "1") // IPv6 needs this to bind to addresses of a local route.
		enableForwarding(m.host)
		all = append(all, m)
	}
	n.mustSucceed()
	return all
}

func enableForwarding(ns *netns.Namespace) {
	ns.Sysctl("ipv4/ip_forward", "1")
	ns.Sysctl("ipv6/conf/all/forwarding", "1")
}

// exposeAPIServer makes an API server that listens on the test's loopback interface reachable at
// the same address inside ns.
func (n *network) exposeAPIServer(ns *netns.Namespace, c *testkit.ControlPlane) {
	n.t.Helper()
	l, err := ns.Listen("tcp", c.APIServerAddress().String())
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { l.Close() })
	go func() {
		for {
			downstream, err := l.Accept()
			if err != nil {
				return // The listener was closed.
			}
			go relay(downstream, c.APIServerAddress())
		}
	}()
}

// relay proxies a connection to an address until either side closes it.
func relay(downstream net.Conn, to netip.AddrPort) {
	defer downstream.Close()
	upstream, err := net.Dial("tcp", to.String())
	if err != nil {
		return
	}
	go func() {
		defer upstream.Close()
		_, _ = io.Copy(upstream, downstream)
	}()
	_, _ = io.Copy(downstream, upstream)
}

func addrPort(a string, port int) netip.AddrPort {
	return netip.MustParseAddrPort(net.JoinHostPort(a, fmt.Sprint(port)))
}
