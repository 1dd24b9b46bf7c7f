//go:build e2e

package nftables_test

import (
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// serveOnHost answers TCP and UDP on a port of every address of the proxy's host.
func (w *testEnv) serveOnHost(port string) {
	w.t.Helper()
	l, err := w.host.Listen("tcp", ":"+port)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			c.Write([]byte("host\n"))
			c.Close()
		}
	}()
	c, err := w.host.ListenPacket("udp", ":"+port)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { c.Close() })
	go func() {
		b := make([]byte, 100)
		for _, from, err := c.ReadFrom(b); err == nil; _, from, err = c.ReadFrom(b) {
			c.WriteTo([]byte("host"), from)
		}
	}()
}

// expectAnswer checks which server answers the client over TCP and UDP.
func (w *testEnv) expectAnswer(to, want string) {
	w.t.Helper()
	s := w.mustDial("", to)
	s.Close()
	if udp := queryUDP(w.dialUDP(to)); s.target != want || udp != want {
		w.t.Errorf("%s is answered by %q over TCP and %q over UDP, want %q", to, s.target, udp, want)
	}
}

var families = map[string]struct {
	ipv6           bool
	host, vip, pod string
}{
	"IPv4": {false, "10.1.0.1", "198.18.0.1", "10.2.0.11"},
	"IPv6": {true, "fd01::1", "2001:db8::1", "fd02::11"},
}

func TestUnallocatedPortsOfHostAddressStayOpen(t *testing.T) {
	for name, f := range families {
		t.Run(name, func(t *testing.T) {
			w := newTestEnv(t)
			w.serve(8080, 11)
			w.serveUDP(8080, 11)
			w.serveOnHost("22")
			// Complete offloaded checksums on egress, as a NIC would, so that the target verifies them.
			w.run(w.host, "ethtool", "-K", "targets", "tx", "off")
			for _, assign := range []bool{false, true} {
				b := newConfigBuilder().group("acme", "nodes", newTarget(11, f.ipv6)).pool("acme", "web", "nodes", 8080)
				for _, address := range []string{f.host, f.vip} {
					for _, p := range []lb.Protocol{lb.TCP, lb.UDP} {
						b.frontend("acme", "web", p, net.JoinHostPort(address, "80"), "web", func(f *lb.Frontend) { f.AssignAddress = assign })
					}
				}
				w.apply(b.build())
				w.expectAnswer(net.JoinHostPort(f.host, "80"), f.pod)
				w.expectAnswer(net.JoinHostPort(f.host, "22"), "host")
				if _, err := w.dial(w.host, "", net.JoinHostPort(f.host, "22")); err != nil {
					t.Errorf("assign=%t: the host cannot reach its own port: %v", assign, err)
				}
				if _, err := w.dial(w.client, "", net.JoinHostPort(f.vip, "22")); !errors.Is(err, syscall.ECONNREFUSED) {
					t.Errorf("assign=%t: the host's port on a load balancer address: %v, want it refused", assign, err)
				}
			}
		})
	}
}

// The nftables table "nodeports" simulates kube-proxy. TestSingleNode in test/real/cluster uses the real
// kube-proxy.
func TestTargetOnProxyHost(t *testing.T) {
	for name, f := range families {
		t.Run(name, func(t *testing.T) {
			w := newTestEnv(t)
			w.serve(8080, 11)
			w.serveUDP(8080, 11)
			w.serveOnHost("6443")
			// Disable checksum offload on the client and checksum validation in conntrack, so that
			// packets carry complete checksums and only the target verifies them.
			w.run(w.client, "ethtool", "-K", "host", "tx", "off")
			w.host.Sysctl("netfilter/nf_conntrack_checksum", "0")
			w.load(`table inet nodeports { chain prerouting { type nat hook prerouting priority dstnat
				ip daddr 10.1.0.1 meta l4proto { tcp, udp } th dport 30080 dnat ip to 10.2.0.11:8080
				ip6 daddr fd01::1 meta l4proto { tcp, udp } th dport 30080 dnat ip6 to [fd02::11]:8080
			}; }`)
			node := newTarget(1, f.ipv6, func(m *lb.Target) { m.Address = netip.MustParseAddr(f.host) })
			nodePort, socket := net.JoinHostPort(f.vip, "80"), net.JoinHostPort(f.vip, "443")
			apply := func() {
				b := newConfigBuilder().group("acme", "nodes", node).pool("acme", "web", "nodes", 30080).pool("acme", "api", "nodes", 6443)
				for _, p := range []lb.Protocol{lb.TCP, lb.UDP} {
					b.frontend("acme", "web", p, nodePort, "web").frontend("acme", "api", p, socket, "api")
				}
				w.apply(b.build())
			}
			apply()
			w.expectAnswer(nodePort, f.pod)
			w.expectAnswer(socket, "host")

			open := w.mustDial("", nodePort)
			node.Draining = true
			apply()
			w.eventually("one connection and two UDP flows count for the node", func() bool {
				return w.dp.Observe().Draining["acme"][node.Key()] == 3
			})
			if err := open.echo(); err != nil {
				t.Errorf("connection to a draining node: %v", err)
			}
			node.DrainTimeout = time.Millisecond
			apply()
			w.eventually("the drain timeout ends the connection", func() bool { return open.echo() != nil })
		})
	}
}
