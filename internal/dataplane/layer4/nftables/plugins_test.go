//go:build e2e

package nftables_test

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// Cilium takes the packets for a node port before conntrack can recognize them as replies.
func TestMasqueradingAvoidsNodePorts(t *testing.T) {
	for at, clients := range map[string][]string{
		vip:                {"10.1.0.2", "10.1.0.3"},
		"[2001:db8::1]:80": {"fd01::2", "fd01::3"},
	} {
		t.Run(at, func(t *testing.T) {
			w := newTestEnv(t)
			w.serve(8080, 11)
			w.serveUDP(8080, 11)
			w.apply(newConfigBuilder().
				group("acme", "nodes", newTarget(11, netip.MustParseAddrPort(at).Addr().Is6())).
				pool("acme", "web", "nodes", 8080).
				frontend("acme", "web", lb.TCP, at, "web").
				frontend("acme", "web", lb.UDP, at, "web").build())
			w.load(`add table inet cilium
				add chain inet cilium ingress { type filter hook prerouting priority -500; }
				add rule inet cilium ingress meta l4proto { tcp, udp } fib daddr type local th dport 30000-32767 drop
			`)

			// Both clients use the same ports, so the kernel must also resolve collisions.
			ports := []int{29999, 30000, 31000, 32767, 32768, 61000, 65535}
			for i := range 100 {
				ports = append(ports, 40000+i)
			}
			for _, port := range ports {
				for _, client := range clients {
					w.mustDial(net.JoinHostPort(client, fmt.Sprint(port)), at)
					w.expectUDPReply(&net.UDPAddr{IP: net.ParseIP(client), Port: port}, at)
				}
			}
		})
	}
}

func (w *testEnv) expectUDPReply(from *net.UDPAddr, to string) {
	w.t.Helper()
	c, err := w.client.Dial(w.ctx, net.Dialer{LocalAddr: from}, "udp", to)
	if err != nil {
		w.t.Fatal(err)
	}
	defer c.Close()
	if queryUDP(c) == "" {
		w.t.Fatalf("a datagram from %s got no reply", from)
	}
}

// imitateCalico uses the upper half of the packet mark, and counts the packets that already have bits there.
// Call it after Fairlead's tables exist, because the newest chain of a priority runs first.
func (w *testEnv) imitateCalico() {
	w.t.Helper()
	w.load(`add table inet calico
		add counter inet calico foreign
		add chain inet calico scratch
		add rule inet calico scratch meta mark and 0xfffe0000 != 0 counter name foreign
		add rule inet calico scratch meta mark set meta mark and 0xffe4ffff or 0x10000
		add chain inet calico output { type filter hook output priority raw; }
		add rule inet calico output jump scratch
		add chain inet calico prerouting { type filter hook prerouting priority -120; }
		add rule inet calico prerouting jump scratch
	`)
}

func TestPacketMarksCoexistWithCalico(t *testing.T) {
	w, _ := newFloodEnv(t)
	w.apply(simple(newTarget(11, false)))
	idle := w.mustDial("", vip)
	at := netip.MustParseAddrPort(vip)
	if err := w.dp.StartSYNProxy(lb.Socket{Address: at.Addr(), Protocol: lb.TCP, Port: at.Port()}); err != nil {
		t.Fatal(err)
	}
	w.imitateCalico()

	if err := w.connect(vip); err != nil {
		t.Errorf("a connection through the SYN proxy: %v", err)
	}

	w.apply(simple(newTarget(11, false, draining(time.Second)), newTarget(12, false)))
	idle.SetReadDeadline(time.Now().Add(20 * time.Second))
	if _, err := idle.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("an idle connection after the drain timeout: got %v, want a reset", err)
	}

	if counter := w.run(w.host, "nft", "list counter inet calico foreign"); !strings.Contains(counter, "packets 0 ") {
		t.Errorf("Fairlead sets bits that belong to Calico:\n%s", counter)
	}
}
