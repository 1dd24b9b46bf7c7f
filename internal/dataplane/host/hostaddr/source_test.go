//go:build e2e

package hostaddr_test

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/test/framework/netns"
)

// newCalicoNode returns a host that reaches a Pod through an interface without an address.
func newCalicoNode(t *testing.T) *netns.Namespace {
	t.Helper()
	network := netns.New()
	t.Cleanup(network.Close)
	node := network.Namespace("node")
	node.Up("lo")
	node.Link("eth0", network.Namespace("router"), "eth0")
	node.Address("eth0", "10.0.0.1/24", "fd00::1/64")
	node.Link("cali0", network.Namespace("pod"), "eth0")
	if err := network.Err(); err != nil {
		t.Fatal(err)
	}

	runIP(t, node, "route add 10.9.0.1 dev cali0")
	runIP(t, node, "route add fd09::1 dev cali0")
	return node
}

func mustDo(t *testing.T, ns *netns.Namespace, do func() error) {
	t.Helper()
	if err := ns.Do(do); err != nil {
		t.Fatal(err)
	}
}

func runIP(t *testing.T, ns *netns.Namespace, arguments string) {
	t.Helper()
	mustDo(t, ns, exec.CommandContext(t.Context(), "ip", strings.Fields(arguments)...).Run)
}

func expectNodeAsSource(t *testing.T, node *netns.Namespace) {
	t.Helper()
	for pod, want := range map[string]string{"10.9.0.1:53": "10.0.0.1", "[fd09::1]:53": "fd00::1"} {
		c, err := node.Dial(t.Context(), net.Dialer{}, "udp", pod)
		if err != nil {
			t.Fatal(err)
		}
		if got := netip.MustParseAddrPort(c.LocalAddr().String()).Addr(); got.String() != want {
			t.Errorf("the node connects to %s from %s, want %s", pod, got, want)
		}
		c.Close()
	}
}

func TestAddedAddressIsNotTheSourceTowardPods(t *testing.T) {
	node := newCalicoNode(t)
	for _, a := range []string{"192.0.2.7", "fd09::7"} {
		mustDo(t, node, func() error { return hostaddr.HTTPOwner().Add(netip.MustParseAddr(a)) })
	}
	expectNodeAsSource(t, node)
}

func TestCorrectScopesKeepsAddressAndOwner(t *testing.T) {
	node, a := newCalicoNode(t), netip.MustParseAddr("192.0.2.7")
	runIP(t, node, fmt.Sprintf("address add %s/32 dev lo metric %d", a, hostaddr.HTTPOwner()))

	mustDo(t, node, hostaddr.CorrectScopes)
	expectNodeAsSource(t, node)
	mustDo(t, node, func() error {
		owned, err := hostaddr.HTTPOwner().List()
		if !owned[a] {
			t.Errorf("got %v, want %s with its owner", owned, a)
		}
		return err
	})
}

// expectInterfaces checks which interfaces have an address.
func expectInterfaces(t *testing.T, node *netns.Namespace, a netip.Addr, want ...string) {
	t.Helper()
	var out []byte
	mustDo(t, node, func() (err error) {
		out, err = exec.CommandContext(t.Context(), "ip", "-oneline", "address", "show", "to", a.String()).Output()
		return err
	})

	var got []string
	for line := range strings.Lines(string(out)) {
		got = append(got, strings.Fields(line)[1])
	}
	if !slices.Equal(got, want) {
		t.Errorf("%s is on the interfaces %v, want %v", a, got, want)
	}
}

func TestIPv6AddressesAvoidLoopbackWithCilium(t *testing.T) {
	node, owner := newCalicoNode(t), hostaddr.HTTPOwner()
	early, late, hosts := netip.MustParseAddr("fd09::7"), netip.MustParseAddr("fd09::8"), netip.MustParseAddr("2001:db8::1")
	node.Address("lo", hosts.String()+"/128")
	mustDo(t, node, func() error { return owner.Add(early) })
	mustDo(t, node, hostaddr.HideFromCilium)
	expectInterfaces(t, node, early, "lo")

	node.Link("cilium_host", node, "cilium_net")
	mustDo(t, node, func() error { return owner.Add(late) })
	expectInterfaces(t, node, late, "cilium_net")
	mustDo(t, node, hostaddr.HideFromCilium)
	expectInterfaces(t, node, hosts, "lo")

	for _, a := range []netip.Addr{early, late} {
		expectInterfaces(t, node, a, "cilium_net")
		mustDo(t, node, func() error {
			owned, listErr := owner.List()
			local, localErr := hostaddr.Local()
			nodeIPs, nodeErr := hostaddr.NodeIPs()
			if !owned[a] || local.IPs[a] || slices.Contains(nodeIPs, a) {
				t.Errorf("%s counts as the node's: owned %v, local %v, node IPs %v", a, owned, local.IPs, nodeIPs)
			}
			return errors.Join(listErr, localErr, nodeErr, owner.Remove(a))
		})
		expectInterfaces(t, node, a)
	}
}

func TestAddressThatCannotBeHiddenFromCiliumIsRemoved(t *testing.T) {
	node, a := newCalicoNode(t), netip.MustParseAddr("fd09::7")
	mustDo(t, node, func() error { return hostaddr.HTTPOwner().Add(a) })
	node.Link("cilium_host", node, "cilium_net")
	node.Sysctl("ipv6/conf/cilium_net/disable_ipv6", "1")

	err := node.Do(hostaddr.HideFromCilium)
	if err == nil || !strings.Contains(err.Error(), "disable_ipv6=0") {
		t.Errorf("got the error %v, want one that names the sysctl", err)
	}
	expectInterfaces(t, node, a)
}
