package dataplanetest

import (
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/netns"
)

// The scenarios for direct forwarding turn the fabric into a router, so that the targets' replies bypass the
// load balancers.
const (
	routerFront, routerFront6 = "10.1.0.254", "fd01::254"
	routerBack, routerBack6   = "10.3.0.254", "fd03::254"
)

// The imitated kube-proxy has rules for nodePort, but not for ignoredNodePort.
const nodePort, ignoredNodePort = 30080, 30443

// serviceRules imitate kube-proxy. They translate the load balancer addresses, nodePort and the probe address
// to the node's own. test/real/cluster covers the real kube-proxy.
const serviceRules = `
table inet services {
	chain services {
		ip daddr %[1]s th dport { 53, 80 } meta l4proto { tcp, udp } dnat ip to %[3]s:%[5]d
		ip6 daddr %[2]s th dport { 53, 80 } meta l4proto { tcp, udp } dnat ip6 to [%[4]s]:%[5]d
		ip daddr %[3]s th dport %[9]d meta l4proto { tcp, udp } dnat ip to %[3]s:%[5]d
		ip6 daddr %[4]s th dport %[9]d meta l4proto { tcp, udp } dnat ip6 to [%[4]s]:%[5]d
	}
	chain probe {
		ip daddr %[6]s tcp dport %[8]d dnat ip to %[3]s:1
		ip6 daddr %[7]s tcp dport %[8]d dnat ip6 to [%[4]s]:1
	}
	chain prerouting { type nat hook prerouting priority -100; jump services; jump probe; }
	chain output { type nat hook output priority -100; jump services; }
}`

// useNodes prepares the test network for direct forwarding. The targets get rules like kube-proxy's, so that
// they accept packets for load balancer addresses. A router becomes their default gateway, so that their
// replies bypass the proxy.
func (w *testEnv) useNodes() {
	w.Helper()
	// By default, a bridge takes the lowest MAC address of its ports, so a new host could change the router's.
	w.command(w.fabric, "ip", "link", "set", "front", "address", "02:00:00:00:01:fe")
	w.command(w.fabric, "ip", "link", "set", "back", "address", "02:00:00:00:03:fe")

	w.fabric.Sysctl("ipv4/ip_forward", "1")
	w.fabric.Sysctl("ipv6/conf/all/forwarding", "1")
	w.fabric.Address("front", routerFront+"/24", routerFront6+"/64")
	w.fabric.Address("back", routerBack+"/24", routerBack6+"/64")
	w.fabric.Route(manyClients, clientAddress)
	w.fabric.Route(manyClients6, clientAddress6)
	w.fabric.Route(vips, w.hosts[0].frontAddress())
	w.fabric.Route(vips6, "fd01::11")

	for _, m := range w.targets {
		m.ns.Sysctl("ipv4/ip_forward", "1")
		m.ns.Route("0.0.0.0/0", routerBack)
		m.ns.Route("::/0", routerBack6)
		m.addServiceRules()
	}
	w.must(w.net.Err())
}

func (m *targetHost) addServiceRules() {
	m.w.Helper()
	m.w.command(m.ns, "nft", fmt.Sprintf(serviceRules, vips, vips6, targetAddress(m.n), targetAddress6(m.n), echoPort,
		lb.DirectProbeAddress(false), lb.DirectProbeAddress(true), lb.DirectProbePort, nodePort))
}

// addNodeOn makes a load balancer host also node n.
func (w *testEnv) addNodeOn(h *host, n int) {
	w.Helper()
	h.ns.Address("back", targetAddress(n)+"/24", targetAddress6(n)+"/64")
	h.ns.Route("0.0.0.0/0", routerBack)
	h.ns.Route("::/0", routerBack6)
	w.must(w.net.Err())

	m := &targetHost{w: w, name: fmt.Sprintf("m%d", n), n: n, ns: h.ns, conns: map[net.Conn]struct{}{}}
	m.status.Store(http.StatusOK)
	m.addServiceRules()
	m.run()
	w.Cleanup(m.stop)
}

// command runs a program in a namespace, and returns its output.
func (w *testEnv) command(ns *netns.Namespace, name string, args ...string) string {
	w.Helper()
	var output strings.Builder
	cmd := exec.Command(name, args...)
	cmd.Stdout, cmd.Stderr = &output, &output
	w.must(ns.Start(cmd))
	if err := cmd.Wait(); err != nil {
		w.Fatalf("%s on %s: %v: %s", name, ns.Name(), err, output.String())
	}
	return output.String()
}

// withClient returns a copy of the environment whose connections start in another namespace.
func (w *testEnv) withClient(ns *netns.Namespace) *testEnv {
	other := *w
	other.client = ns
	return &other
}
