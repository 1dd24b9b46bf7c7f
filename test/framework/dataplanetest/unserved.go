package dataplanetest

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// A daemon on the proxy's host listens on both ports, and a load balancer has the first. The imitated
	// kube-proxy ignores them, as it does for a Service with the label service-proxy-name.
	requestedPort, unusedPort = 6443, 22
	// ownNode is the number of the target that is the proxy's host.
	ownNode = 4
	// experimentalProtocol is an IP protocol that neither a load balancer nor the kernel implements.
	experimentalProtocol = 253
)

// forwardingMode is a way to serve a port.
type forwardingMode struct {
	name   string
	front  lb.Frontend
	pool   lb.Pool
	target int
}

// forwardingModes lists the ways in which a data plane can serve a port, including to a Node that is the
// proxy's own host. Each takes another path through the kernel, so the tests for exposed host daemons and for
// routing loops run once for each.
func forwardingModes() []forwardingMode {
	return []forwardingMode{
		{name: "NAT", target: 1},
		{name: "NATToOwnNode", target: ownNode},
		{name: "Preserve", target: ownNode, pool: lb.Pool{PreserveSourceIP: true}},
		{name: "ProxyProtocol", target: 1, front: lb.Frontend{ProxyProtocol: 2}},
		{name: "Direct", target: 1, front: lb.Frontend{Forwarding: lb.ForwardDirect}},
		{name: "DirectToOwnNode", target: ownNode, front: lb.Frontend{Forwarding: lb.ForwardDirect}},
	}
}

func bothFamilies(port int) []netip.AddrPort {
	return []netip.AddrPort{vip(assignedVIP, port), vip6(assignedVIP, port)}
}

// services returns TCP load balancers in this mode for both IP families. Port 80 carries the test's ordinary
// connections. A daemon on the proxy's host also listens on requestedPort, so that load balancer tests whether
// a tenant can reach the daemon by requesting its port.
func (mode forwardingMode) services() (services []service) {
	for _, at := range append(bothFamilies(80), bothFamilies(requestedPort)...) {
		s := web(m(mode.target))
		if at.Addr().Is6() {
			s = web(m6(mode.target))
			s.group = "web6"
		}
		s.addr, s.front, s.pool = at, mode.front, mode.pool
		switch {
		case s.front.ProxyProtocol != 0:
			s.port = proxyProtocolPort
		case s.front.Forwarding == lb.ForwardDirect && at.Port() == requestedPort:
			s.port = ignoredNodePort
		case s.front.Forwarding == lb.ForwardDirect:
			s.port = nodePort
		}
		services = append(services, s)
	}
	return services
}

// forEachMode runs a test for each mode that a data plane supports. The proxy's host is also a node.
func forEachMode(t *testing.T, f Factory, test func(*testEnv, *proxy, forwardingMode)) {
	for _, mode := range forwardingModes() {
		t.Run(f.Name+"/"+mode.name, func(t *testing.T) {
			t.Parallel()
			w := newTestEnv(t, f)
			p := w.serve(1)
			if problems := p.check(buildConfig(mode.services()...)); len(problems) > 0 {
				t.Log(problems[0].Message)
				return
			}

			w.useNodes()
			w.addNodeOn(p.host, ownNode)
			test(w, p, mode)
		})
	}
}

// RunHostPorts checks that the addresses that a data plane adds expose no daemon of the host.
func RunHostPorts(t *testing.T, f Factory) { forEachMode(t, f, testHostPorts) }

// testHostPorts checks that a load balancer address that the data plane adds to its host does not expose the
// host's daemons, also after restarts. As a control, it shows that a daemon does answer there without the
// proxy's nftables tables.
func testHostPorts(w *testEnv, p *proxy, mode forwardingMode) {
	h := p.host
	w.startDaemon(h)
	mode.front.AssignAddress = true
	services := mode.services()

	p.apply(services...)
	w.expectPrivate(h, "after the start")

	p = p.crash(services...)
	w.expectPrivate(h, "after a restart")

	p.kill()
	w.deleteProxyTables(h)
	for _, at := range bothFamilies(unusedPort) {
		if got := w.dial(at).target; got != "daemon" {
			w.Fatalf("control: got an answer from %s at %s without any rules, want the daemon", got, at)
		}
	}
	p.crash(services...)
	w.expectPrivate(h, "after a restart without tables")
}

// hostPortRules imitate a Pod's hostPort or another Service's node port. Both match all addresses of the host.
const hostPortRules = `
table inet services {
	chain host_ports {
		meta nfproto ipv4 th dport { 80, %[1]d } meta l4proto { tcp, udp } counter dnat ip to %[2]s:%[4]d
		meta nfproto ipv6 th dport { 80, %[1]d } meta l4proto { tcp, udp } counter dnat ip6 to [%[3]s]:%[4]d
	}
	chain prerouting { fib daddr type local jump host_ports; }
	chain output { fib daddr type local jump host_ports; }
}`

// RunTranslatedHostPorts checks that the addresses that a data plane adds expose no hostPort or node port.
func RunTranslatedHostPorts(t *testing.T, f Factory) { forEachMode(t, f, testTranslatedHostPorts) }

// testTranslatedHostPorts checks that a load balancer address that the data plane adds to its host does not
// expose a Pod's hostPort or a node port, whose NAT rules match every address of the host. The last case uses
// lb.DiscardPort, the target port of a directly forwarded Service that has no node ports.
func testTranslatedHostPorts(w *testEnv, p *proxy, mode forwardingMode) {
	h := p.host
	w.startDaemon(h)
	rules := fmt.Sprintf(hostPortRules, requestedPort, targetAddress(ownNode), targetAddress6(ownNode), unusedPort)
	w.command(h.ns, "nft", rules)
	mode.front.AssignAddress = true

	attack := func(when string) {
		for _, from := range []*testEnv{w, w.withClient(h.ns)} {
			for _, at := range bothFamilies(80) {
				from.send(at.Addr(), requestedPort, unix.SOCK_STREAM, unix.IPPROTO_TCP, nil)
				w.dial(at).abort() // Its packets follow the attacker's.
			}
		}
		if counters := ruleWithPackets.FindAllString(w.command(h.ns, "nft", "list table inet services"), -1); counters != nil {
			w.Fatalf("%s: packets reached the hostPort:\n%s", when, strings.Join(counters, "\n"))
		}
	}
	p.apply(mode.services()...)
	attack("after the start")
	p = p.crash(mode.services()...)
	attack("after a restart")

	services := mode.services()
	for i := range services {
		if services[i].addr.Port() == requestedPort {
			services[i].port = lb.DiscardPort
		}
	}
	p.apply(services...)
	attack("without node ports")

	if got := w.dial(sourceAddr(h.frontAddress(), 80)).target; got != "daemon" {
		w.Errorf("control: got an answer from %s on the host's own address, want the daemon", got)
	}
}

func (w *testEnv) startDaemon(h *host) {
	daemon := &targetHost{w: w, ns: h.ns, conns: map[net.Conn]struct{}{}}
	w.Cleanup(daemon.stop)
	for _, port := range []int{requestedPort, unusedPort} {
		daemon.serve(port, func(c net.Conn) { daemon.greet(c, "daemon") })
	}
}

func (w *testEnv) deleteProxyTables(h *host) {
	for table := range strings.Lines(w.command(h.ns, "nft", "list", "tables")) {
		if strings.Contains(table, "fairlead") {
			w.command(h.ns, "nft", "delete "+table)
		}
	}
}

// These match the output of ip and nft.
var (
	ruleWithPackets = regexp.MustCompile(`.* packets [1-9].*`)
)

// expectPrivate fails the test if packets for a load balancer address reach the host's own daemons, or if the
// daemon no longer answers on the host's own address. It counts packets at the end of the input hook, so it
// need not wait for answers that never come.
func (w *testEnv) expectPrivate(h *host, when string) {
	w.Helper()
	forDaemons := fmt.Sprintf("th dport { %d, %d } meta l4proto { tcp, udp } ct state new", requestedPort, unusedPort)
	otherProtocol := fmt.Sprint("meta l4proto ", experimentalProtocol)
	if counters := w.countUnserved(w.dialBothFamilies(), "input", forDaemons, otherProtocol); counters != "" {
		w.Errorf("%s: packets reached the host:\n%s", when, counters)
	}

	for _, at := range bothFamilies(unusedPort) {
		w.expectRejected(noSource, at)
	}
	w.dial(sourceAddr(h.frontAddress(), requestedPort)).abort()
}

// RunLoops checks that a data plane never sends traffic for a routed address back to the router.
func RunLoops(t *testing.T, f Factory) {
	forEachMode(t, f, func(w *testEnv, p *proxy, mode forwardingMode) {
		mode.front.AssignAddress = mode.front.ProxyProtocol != 0
		p.apply(mode.services()...)
		open := w.dialBothFamilies()
		if counters := w.countUnserved(open, "postrouting", "iif != 0"); counters != "" {
			w.Errorf("packets went back to the router:\n%s", counters)
		}

		// The addresses stay announced while they drain. The second update removes unused set elements.
		p.apply()
		p.apply(web(m(1)))
		if counters := w.countUnserved(open, "postrouting", "iif != 0"); counters != "" {
			w.Errorf("packets for a draining address went back to the router:\n%s", counters)
		}
	})
}

func (w *testEnv) dialBothFamilies() []*conn {
	w.Helper()
	return []*conn{w.dial(vip(assignedVIP, 80)), w.dial(vip6(assignedVIP, 80))}
}

// countUnserved detects leaks of traffic that no load balancer serves. It sends such packets (see sendUnserved)
// to the addresses of the open connections, and counts them with the nftables matches at the end of a hook on
// the proxy's host. An echo on each connection shows that they have been processed. It returns the rules that
// counted a packet, or "".
func (w *testEnv) countUnserved(open []*conn, hook string, matches ...string) string {
	w.Helper()
	h := w.hosts[0]
	rules := fmt.Sprintf("type filter hook %s priority 1000;", hook)
	for _, match := range matches {
		rules += fmt.Sprintf("ip daddr %[1]s %[3]s counter; ip6 daddr %[2]s %[3]s counter;", vips, vips6, match)
	}
	w.command(h.ns, "nft", "table inet watch { chain watch { "+rules+" }; }")
	defer w.command(h.ns, "nft", "delete table inet watch")

	for _, c := range open {
		w.sendUnserved(netip.MustParseAddrPort(c.RemoteAddr().String()).Addr())
		w.expectAlive("connection whose packets follow the others", c)
	}

	listed := w.command(h.ns, "nft", "list table inet watch")
	return strings.Join(ruleWithPackets.FindAllString(listed, -1), "\n")
}

// sendUnserved sends packets that try to get past the load balancers at an address: TCP and UDP for the ports
// of a host daemon, an unknown IP protocol, and ICMP. It expects no answers. countUnserved then checks whether
// any reached the host or went back to the router.
func (w *testEnv) sendUnserved(to netip.Addr) {
	w.Helper()
	for _, port := range []int{requestedPort, unusedPort} {
		w.send(to, port, unix.SOCK_STREAM, unix.IPPROTO_TCP, nil)
		w.send(to, port, unix.SOCK_DGRAM, unix.IPPROTO_UDP, []byte("?"))
	}
	w.send(to, 0, unix.SOCK_RAW, experimentalProtocol, []byte("payload"))

	if to.Is4() {
		echoRequest := []byte{8, 0, 0xf7, 0xff, 0, 0, 0, 0}
		w.send(to, 0, unix.SOCK_RAW, unix.IPPROTO_ICMP, echoRequest)
		return
	}
	const echoRequest, neighborSolicitation = 128, 135 // Conntrack, and therefore NAT, ignores the second.
	for _, kind := range []byte{echoRequest, neighborSolicitation} {
		w.send(to, 0, unix.SOCK_RAW, unix.IPPROTO_ICMPV6, []byte{kind, 0, 0, 0, 0, 0, 0, 0})
	}
}

// send sends one packet from the client: the payload, or a SYN for a stream socket. It does not wait for an
// answer, because its callers detect leaked packets with nftables counters on the proxy's host.
func (w *testEnv) send(to netip.Addr, port, kind, protocol int, payload []byte) {
	w.Helper()
	family := unix.AF_INET6
	var address unix.Sockaddr = &unix.SockaddrInet6{Addr: to.As16(), Port: port}
	if to.Is4() {
		family = unix.AF_INET
		address = &unix.SockaddrInet4{Addr: to.As4(), Port: port}
	}

	w.must(w.client.Do(func() error {
		fd, err := unix.Socket(family, kind|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, protocol)
		if err != nil {
			return err
		}
		defer unix.Close(fd)

		if kind != unix.SOCK_STREAM {
			return unix.Sendto(fd, payload, 0, address)
		}
		if err := unix.Connect(fd, address); err != unix.EINPROGRESS && err != unix.ECONNREFUSED {
			return err
		}
		return nil
	}))
}
