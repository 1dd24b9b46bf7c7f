package fleet

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"

	"fairlead.dev/fairlead/test/framework/loopback"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// Network is the address plan of a fleet.
//
// On loopback, each fleet has a number n, starting at 0, so that several can share a machine:
//
//	127.(20+n).T.N    node N of tenant T
//	127.(20+n).255.P  host of proxy P
//	127.80.n.0/24     load balancer addresses, bound by proxy edge-1
//	127.81.n.0/24     the same addresses as bound by proxy edge-2
//	127.192.0.0/17    the large range of fleet 0; see LargeRange
//
// In network namespaces, the fleet is dual-stack (see topology):
//
//	10.20.T.N, fd00:20:T::N      node N of tenant T
//	10.91.P.1                    host of proxy P
//	10.80.0.0/24, fd00:80::/120  load balancer addresses, bound by both proxies
type Network struct {
	number   int
	claim    io.Closer
	topology *topology // nil if the fleet uses loopback addresses
}

// These are the IPv6 ranges of a fleet that runs in network namespaces.
var (
	poolRange6 = netip.MustParsePrefix("fd00:80::/120")
	nodeRange6 = netip.MustParsePrefix("fd00:20::/32")
)

const maxNetworks = 16

// claimNetwork reserves loopback address ranges that no other test or demo uses.
func claimNetwork() (*Network, error) {
	for n := range maxNetworks {
		w := &Network{number: n}
		claim, err := loopback.Claim(w.PoolRange())
		if errors.Is(err, loopback.ErrClaimed) {
			continue
		}
		if err != nil {
			return nil, err
		}
		w.claim = claim
		return w, nil
	}
	return nil, fmt.Errorf("all %d loopback networks are in use by other demos or tests", maxNetworks)
}

func (w *Network) release() {
	if w.topology != nil {
		w.topology.close()
		return
	}
	_ = w.claim.Close()
}

func (w *Network) firstOctet() byte {
	if w.topology != nil {
		return 10
	}
	return 127
}

// PoolRange returns the range that contains the example AddressPools.
func (w *Network) PoolRange() netip.Prefix {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{w.firstOctet(), 80, byte(w.number), 0}), 24)
}

// Port returns the port on which the proxies serve a load balancer port of the examples. It differs
// from the example's only if another program occupies that one.
func (w *Network) Port(example uint16) uint16 {
	if w.topology != nil {
		return example
	}
	return loopback.Port(example)
}

// rewritePorts applies Port to an example Service of type LoadBalancer. It ignores other objects.
func (w *Network) rewritePorts(o *unstructured.Unstructured) {
	if serviceType, _, _ := unstructured.NestedString(o.Object, "spec", "type"); serviceType == "LoadBalancer" {
		mapPorts(o, w.Port)
	}
}

// mapPorts replaces each port number in spec.ports.
func mapPorts(o *unstructured.Unstructured, replace func(uint16) uint16) {
	field, _, _ := unstructured.NestedFieldNoCopy(o.Object, "spec", "ports")
	ports, _ := field.([]any)
	for _, entry := range ports {
		port := entry.(map[string]any)
		port["port"] = float64(replace(uint16(port["port"].(float64))))
	}
}

// node returns the address of node n of tenant t. Both numbers start at 1.
func (w *Network) node(t, n int) netip.Addr {
	return netip.AddrFrom4([4]byte{w.firstOctet(), byte(20 + w.number), byte(t), byte(n)})
}

// proxy returns the client-facing address of a proxy's host. Proxy numbers start at 1.
func (w *Network) proxy(number int) netip.Addr {
	if w.topology != nil {
		return netip.AddrFrom4([4]byte{w.firstOctet(), 91, byte(number), 1})
	}
	return netip.AddrFrom4([4]byte{w.firstOctet(), byte(20 + w.number), 255, byte(number)})
}

// node6 is like node for IPv6. It returns the zero value on loopback, where nodes have only IPv4.
func (w *Network) node6(t, n int) netip.Addr {
	if w.topology == nil {
		return netip.Addr{}
	}
	return netip.AddrFrom16([16]byte{0xfd, 0, 0, 0x20, 0, byte(t), 15: byte(n)})
}

// LargeRange returns 32,768 addresses that the examples do not use, for tests that need many load
// balancers.
func (w *Network) LargeRange() netip.Prefix {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{w.firstOctet(), byte(192 + w.number/2*2), byte(w.number % 2 * 128), 0}), 17)
}

// translate maps a load balancer address to the IP that the proxy with the given index listens on.
// The proxies share the loopback interface, so only the first can listen on the original address.
func translate(a netip.Addr, index int) netip.Addr {
	b := a.As4()
	b[1] += byte(index)
	return netip.AddrFrom4(b)
}

// bindAs returns the flags that make a further proxy listen on other loopback addresses than the
// first.
func (w *Network) bindAs(index int) []string {
	flags := []string{}
	for _, p := range []netip.Prefix{w.PoolRange(), w.LargeRange()} {
		flags = append(flags, fmt.Sprintf("--bind-as=%s=%s", p, netip.PrefixFrom(translate(p.Addr(), index), p.Bits())))
	}
	return flags
}

// rewriteAddresses replaces the addresses in an example manifest with those of this network.
func (w *Network) rewriteAddresses(text string) string {
	return strings.NewReplacer(
		"192.0.2.", fmt.Sprintf("%d.80.%d.", w.firstOctet(), w.number),
		"10.20.", fmt.Sprintf("%d.%d.", w.firstOctet(), 20+w.number),
	).Replace(text)
}
