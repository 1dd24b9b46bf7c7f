//go:build e2e

package netns_test

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/netns"
)

// pair creates two namespaces connected by a veth pair.
func pair(t *testing.T) (n *netns.Network, a, b *netns.Namespace) {
	t.Helper()
	n = netns.New()
	t.Cleanup(n.Close)
	a, b = n.Namespace("a"), n.Namespace("b")
	a.Link("eth0", b, "eth0")
	a.Address("eth0", "10.0.0.1/24", "fd00::1/64")
	b.Address("eth0", "10.0.0.2/24", "fd00::2/64")
	if err := n.Err(); err != nil {
		t.Fatal(err)
	}
	return n, a, b
}

func TestSysctlAffectsOnlyOneNamespace(t *testing.T) {
	n, a, b := pair(t)
	a.Sysctl("ipv4/ip_forward", "1")
	if err := n.Err(); err != nil {
		t.Fatal(err)
	}
	for ns, want := range map[*netns.Namespace]string{a: "1", b: "0"} {
		cmd := exec.Command("cat", "/proc/sys/net/ipv4/ip_forward")
		var out strings.Builder
		cmd.Stdout = &out
		if err := errors.Join(ns.Start(cmd), cmd.Wait()); err != nil || strings.TrimSpace(out.String()) != want {
			t.Errorf("%s: got %q, %v, want %s", ns.Name(), out.String(), err, want)
		}
	}
}

func TestErrReturnsFirstFailure(t *testing.T) {
	n, a, _ := pair(t)
	a.Address("eth7", "10.0.0.3/24")
	a.Up("eth8")
	if err := n.Err(); err == nil || !strings.Contains(err.Error(), "eth7") {
		t.Errorf("got %v, want the error about eth7", err)
	}
	if err := a.Do(func() error { return nil }); err == nil {
		t.Error("Do succeeded although building the network failed")
	}
}
