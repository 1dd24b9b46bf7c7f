package hollow

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	discovery "k8s.io/api/discovery/v1"
	"k8s.io/utils/ptr"
)

// withDNSPort adds UDP port 53 to a Service, with the same node port as its TCP port.
func withDNSPort(s *v1.Service) *v1.Service {
	s.Spec.Ports = append(s.Spec.Ports, v1.ServicePort{Name: "dns", Protocol: v1.ProtocolUDP, Port: 53, NodePort: s.Spec.Ports[0].NodePort})
	return s
}

func dnsSlice(s *discovery.EndpointSlice) *discovery.EndpointSlice {
	s.Ports = append(s.Ports, discovery.EndpointPort{Name: ptr.To("dns"), Protocol: ptr.To(v1.ProtocolUDP), Port: ptr.To[int32](8053)})
	return s
}

func (w *fixture) dial(port uint16) *net.UDPConn {
	w.t.Helper()
	c, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(w.proxy.address, port)))
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { c.Close() })
	return c
}

// send sends a datagram and returns the name of the Pod that replies, or "refused" or "timeout".
func (w *fixture) send(c *net.UDPConn, text string) string {
	w.t.Helper()
	if _, err := c.Write([]byte(text)); err != nil && !errors.Is(err, syscall.ECONNREFUSED) {
		w.t.Fatal(err)
	}
	if err := c.SetReadDeadline(time.Now().Add(3 * time.Second)); err != nil {
		w.t.Fatal(err)
	}
	b := make([]byte, 2048)
	n, err := c.Read(b)
	var timeout net.Error
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "refused"
	case errors.As(err, &timeout) && timeout.Timeout():
		return "timeout"
	case err != nil:
		w.t.Fatal(err)
	}
	var a Response
	if err := json.Unmarshal(b[:n], &a); err != nil {
		w.t.Fatal(err)
	}
	if a.Method != "UDP" || a.Path != text || a.Client != c.LocalAddr().String() || a.Port != 8053 {
		w.t.Errorf("unexpected response %+v", a)
	}
	return a.Pod
}

func TestUDPFlowStaysWithItsEndpoint(t *testing.T) {
	w := newFixture(t, "127.30.0.8")
	w.runPod("a", "10.244.1.1")
	w.runPod("b", "10.244.1.2")
	w.proxy.onService(nil, withDNSPort(newService("web", w.nodePort)))
	w.sync()
	c := w.dial(uint16(w.nodePort))
	if got := w.send(c, "hello"); got != "refused" {
		t.Errorf("without endpoints: got %s, want refused", got)
	}
	w.proxy.onSlice(dnsSlice(newSlice("web", "10.244.1.1 here", "10.244.1.2 there")), false)
	w.sync()
	first := w.send(c, "hello")
	for range 20 {
		if got := w.send(c, "again"); got != first {
			t.Fatalf("flow moved from Pod %s to Pod %s", first, got)
		}
	}
	seen := map[string]bool{}
	for range 40 {
		seen[w.send(w.dial(uint16(w.nodePort)), "hello")] = true
	}
	if !seen["a"] || !seen["b"] {
		t.Errorf("40 flows reached %v, want both Pods", seen)
	}
	left, rest := "10.244.1.1 here", "a"
	if first == "a" {
		left, rest = "10.244.1.2 there", "b"
	}
	w.proxy.onSlice(dnsSlice(newSlice("web", left)), false)
	w.sync()
	if got := w.send(c, "moved"); got != rest {
		t.Errorf("after removing the flow's endpoint: got %s, want %s", got, rest)
	}
	w.want(w.nodePort, rest)
	w.proxy.setNode(false, nil)
	w.sync()
	if got := w.send(c, "dead"); got != "refused" {
		t.Errorf("on a dead node: got %s, want refused", got)
	}
}

func TestPodIgnoresUndeclaredUDPPorts(t *testing.T) {
	w := newFixture(t, "127.30.0.9")
	w.runPod("a", "10.244.1.1")
	slice := dnsSlice(newSlice("web", "10.244.1.1 here"))
	slice.Ports[1].Port = ptr.To[int32](8080) // The Pod declares this port only for TCP.
	w.proxy.onService(nil, withDNSPort(newService("web", w.nodePort)))
	w.proxy.onSlice(slice, false)
	w.sync()
	if got := w.send(w.dial(uint16(w.nodePort)), "hello"); got != "timeout" {
		t.Errorf("got %s, want timeout", got)
	}
}

func TestDualStackNodePorts(t *testing.T) {
	w := newFixture(t, "127.30.0.10")
	n := &node{spec: NodeSpec{Name: "here", Address: netip.MustParseAddr("127.30.0.11"), Address6: netip.MustParseAddr("::1")}}
	both := newNodeProxies(n, w, slog.New(slog.DiscardHandler))
	if len(both) != 2 || both[0].family != v1.IPv4Protocol || both[1].family != v1.IPv6Protocol {
		t.Fatalf("got %d proxies, want one for IPv4 and one for IPv6", len(both))
	}
	w.runPod("four", "10.244.1.1")
	w.runPod("six", "fd00:10:244:1::1")
	svc := newService("web", w.nodePort)
	svc.Spec.IPFamilies = append(svc.Spec.IPFamilies, v1.IPv6Protocol)
	svc.Spec.ClusterIPs = append(svc.Spec.ClusterIPs, "fd00:96::1")
	six := newSlice("web", "fd00:10:244:1::1 here")
	six.Name, six.AddressType = "web-2", discovery.AddressTypeIPv6
	for i, p := range both {
		t.Cleanup(p.closeAll)
		p.alive = true
		p.onService(nil, svc)
		p.onSlice(newSlice("web", "10.244.1.1 here"), false)
		p.onSlice(six, false)
		w.proxy = p
		w.sync()
		w.want(w.nodePort, []string{"four", "six"}[i])
	}
}
