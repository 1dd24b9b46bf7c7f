//go:build e2e

package nftables_test

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/host/hostaddr"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/netns"
)

func (w *testEnv) hasAddress(a string) bool {
	w.t.Helper()
	all, err := w.host.Addresses()
	if err != nil {
		w.t.Fatal(err)
	}
	return slices.Contains(all, netip.MustParseAddr(a))
}

func TestHostAddressesAreAddedAndRemoved(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	assigned := func(addresses ...string) *lb.Config {
		b := newConfigBuilder().group("acme", "nodes", newTarget(11, false)).group("acme", "nodes6", newTarget(11, true)).
			pool("acme", "web", "nodes", 8080).pool("acme", "web6", "nodes6", 8080)
		for _, a := range addresses {
			pool := lb.PoolID("web")
			if strings.Contains(a, ":") {
				pool = "web6"
			}
			b.frontend("acme", "web", lb.TCP, netip.AddrPortFrom(netip.MustParseAddr(a), 80).String(), pool, func(f *lb.Frontend) { f.AssignAddress = true })
		}
		return b.build()
	}
	const mine, former, theirs, six = "198.18.0.1", "198.18.0.2", "198.18.0.3", "2001:db8::1"
	w.host.Address("lo", theirs+"/32")
	w.apply(assigned(mine, former, theirs, six))
	for _, a := range []string{mine, former, six} {
		if !w.hasAddress(a) {
			t.Errorf("address %s was not added to the host", a)
		}
	}
	s := w.mustDial("", mine+":80")
	w.restart()
	w.apply(assigned(mine, theirs, six))
	w.eventually("the unused address is removed after the restart", func() bool { return !w.hasAddress(former) })
	w.apply(assigned())
	w.eventually("the address without connections is removed", func() bool { return !w.hasAddress(six) })
	if !w.hasAddress(mine) {
		t.Error("address was removed while it had an open connection")
	}
	if err := s.echo(); err != nil {
		t.Error(err)
	}
	s.Close()
	w.eventually("the address is removed after its last connection closes", func() bool { return !w.hasAddress(mine) })
	if !w.hasAddress(theirs) {
		t.Error("an address that Fairlead did not add was removed")
	}
}

func TestRemovedHostAddressIsRestored(t *testing.T) {
	const address = "198.18.0.1"
	w := newTestEnv(t)
	w.apply(newConfigBuilder().group("acme", "nodes", newTarget(11, false)).pool("acme", "web", "nodes", 8080).
		frontend("acme", "web", lb.TCP, address+":80", "web", func(f *lb.Frontend) { f.AssignAddress = true }).build())

	w.run(w.host, "ip", "address", "delete", address+"/32", "dev", "lo")
	w.eventually("the address is restored", func() bool { return w.hasAddress(address) })
}

// Cleanup must keep the addresses that belong to another table or another data plane on the same
// host.
func TestCleanupKeepsForeignAddresses(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	assigned := func(at string) *lb.Config {
		return newConfigBuilder().group("acme", "nodes", newTarget(11, false)).pool("acme", "web", "nodes", 8080).
			frontend("acme", "web", lb.TCP, at, "web", func(f *lb.Frontend) { f.AssignAddress = true }).build()
	}
	w.apply(assigned("198.18.0.1:80"))
	first := w.dp
	other := netip.MustParseAddr("198.18.0.9")
	if err := w.host.Do(func() error { return hostaddr.OwnerOf("another").Add(other) }); err != nil {
		t.Fatal(err)
	}
	w.options.Table = "second"
	w.start()
	w.config = nil
	w.apply(assigned("198.18.0.2:80"))
	w.eventually("connections were counted", func() bool { return len(w.dp.Observe().Closing) == 0 })
	if err := w.dp.Purge(); err != nil {
		t.Fatal(err)
	}
	if !w.hasAddress("198.18.0.1") || !w.hasAddress(other.String()) || w.hasAddress("198.18.0.2") {
		t.Error("cleanup did not remove exactly the data plane's own addresses")
	}
	if err := first.Purge(); err != nil {
		t.Fatal(err)
	}
	if w.hasAddress("198.18.0.1") || !w.hasAddress(other.String()) {
		t.Error("cleanup did not remove exactly the data plane's own addresses")
	}
}

// If IP forwarding is disabled, the reported problem must name the sysctl. The frontend must work
// once the sysctl is set.
func TestDisabledForwardingIsReported(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	w.host.Sysctl("ipv4/ip_forward", "0")
	o := w.apply(dualStack(lb.TCP, defaultPool, 11))
	if len(o.Rejected) != 1 || !strings.Contains(o.Rejected[0].Message, "net.ipv4.ip_forward=1") {
		t.Errorf("rejected = %+v, want the IPv4 frontend with a message that names the sysctl", o.Rejected)
	}
	w.mustDial("", vip6)
	w.host.Sysctl("ipv4/ip_forward", "1")
	if o := w.apply(dualStack(lb.TCP, defaultPool, 11)); len(o.Rejected) > 0 {
		t.Errorf("rejected = %+v, want none", o.Rejected)
	}
	w.mustDial("", vip)
}

// The test limits the ports4 map to two elements, so that the kernel rejects the third frontend.
func TestKernelRejectionAffectsOneFrontend(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	p := func(frontends ...string) *lb.Config {
		b := newConfigBuilder().group("acme", "nodes", newTarget(11, false)).pool("acme", "web", "nodes", 8080)
		for _, at := range frontends {
			b.frontend("acme", "web-"+at[len(at)-2:], lb.TCP, at, "web")
		}
		return b.build()
	}
	w.apply(p())
	listed := w.run(w.host, "nft", "list", "table", "inet", "fairlead")
	listed = strings.Replace(listed, "map ports4 {\n", "map ports4 {\n\t\tsize 2\n", 1)
	w.load("delete table inet fairlead\n" + listed)
	w.restart()
	all := []string{"198.18.0.1:81", "198.18.0.1:82", "198.18.0.1:83"}
	o := w.apply(p(all...))
	if len(o.Rejected) != 1 || !strings.HasPrefix(o.Rejected[0].Object.Name, "web-8") || o.Rejected[0].Object.Port < 81 {
		t.Fatalf("rejected = %+v, want one of the three frontends", o.Rejected)
	}
	served := 0
	for _, at := range all {
		if s, err := w.dial(w.client, "", at); err == nil {
			served++
			s.Close()
		}
	}
	if served != 2 {
		t.Errorf("got %d working frontends, want 2", served)
	}
	if o := w.apply(p(all[1:]...)); len(o.Rejected) != 0 {
		t.Errorf("rejected = %+v, want none", o.Rejected)
	}
	for _, at := range all[1:] {
		w.mustDial("", at)
	}
}

// If the kernel rejects many frontends of one tenant, other tenants must be unaffected. The test
// provokes this by allowing only two elements in the nftables set of ports that have source ranges.
func TestRejectionLimitAffectsOneTenant(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	p := func(mallorys int, at string) *lb.Config {
		b := newConfigBuilder().group("acme", "nodes", newTarget(11, false)).pool("acme", "web", "nodes", 8080).frontend("acme", "web", lb.TCP, at, "web").
			group("mallory", "nodes", newTarget(11, false)).pool("mallory", "web", "nodes", 8080)
		for i := range mallorys {
			b.frontend("mallory", "web", lb.TCP, netip.AddrPortFrom(netip.MustParseAddr("198.18.0.2"), uint16(1+i)).String(), "web", func(f *lb.Frontend) {
				f.Sources = []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}
			})
		}
		return b.build()
	}
	w.apply(p(1, "198.18.0.1:80"))
	listed := w.run(w.host, "nft", "list", "table", "inet", "fairlead")
	listed = strings.Replace(listed, "map restricted4 {\n", "map restricted4 {\n\t\tsize 2\n", 1)
	w.load("delete table inet fairlead\n" + listed)
	w.restart()
	o := w.apply(p(70, "198.18.0.1:81"))
	if len(o.Rejected) < 68 {
		t.Errorf("got %d rejected frontends, want at least 68", len(o.Rejected))
	}
	for _, p := range o.Rejected {
		if p.Object.Namespace != "mallory" || p.Object.Port == 1 {
			t.Errorf("unexpected rejection: %+v", p)
		}
	}
	w.mustDial("", "198.18.0.1:81")
	w.mustDial("", "198.18.0.2:1")
	if o := w.apply(p(2, "198.18.0.1:82")); len(o.Rejected) > 0 {
		t.Errorf("rejected = %+v, want none when all frontends fit", o.Rejected)
	}
	w.mustDial("", "198.18.0.1:82")
	w.mustDial("", "198.18.0.2:2")
}

func TestInvalidInputAffectsOneTenant(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	o := w.apply(newConfigBuilder().
		group("acme", "nodes", newTarget(11, false)).pool("acme", "web", "nodes", 8080).
		frontend("acme", "web", lb.TCP, vip, "web").
		group("mallory", "nodes", newTarget(11, false, func(m *lb.Target) { m.Address = netip.Addr{} }), newTarget(12, false, func(m *lb.Target) { m.Address = netip.MustParseAddr("::ffff:10.2.0.11") })).
		pool("mallory", "zero", "nodes", 0).pool("mallory", "odd", "nodes", 8080).pool("mallory", "lost", "nowhere", 8080).
		frontend("mallory", "no-port", lb.TCP, "198.18.0.2:0", "odd").
		frontend("mallory", "no-target-port", lb.TCP, "198.18.0.2:1", "zero").
		frontend("mallory", "no-pool", lb.TCP, "198.18.0.2:2", "nothing").
		frontend("mallory", "no-protocol", "QUIC", "198.18.0.2:3", "odd").
		frontend("mallory", "mapped", lb.TCP, "[::ffff:198.18.0.2]:4", "odd").
		frontend("mallory", "no-source", lb.TCP, "198.18.0.2:5", "odd", func(f *lb.Frontend) { f.Sources = make([]netip.Prefix, 2) }).
		frontend("mallory", "no-group", lb.TCP, "198.18.0.2:6", "lost").
		build())
	var names []string
	for _, p := range o.Rejected {
		if p.Object.Namespace != "mallory" {
			t.Errorf("unexpected rejection: %+v", p)
		}
		names = append(names, p.Object.Name)
	}
	if got := strings.Join(names, " "); got != "mapped no-pool no-port no-protocol no-target-port" {
		t.Errorf("rejected = %s, want the five invalid frontends", got)
	}
	if err := w.mustDial("", vip).echo(); err != nil {
		t.Error(err)
	}
}

func TestNamespaceOptionAcceptsPath(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	w.dp.Close(w.ctx)
	path := namespacePath(t, w.host)
	w.options.Namespace = path
	n := netns.New()
	t.Cleanup(n.Close)
	elsewhere := n.Namespace("elsewhere")
	w.startIn(elsewhere)
	w.apply(simple(newTarget(11, false)))
	w.mustDial("", vip)
}
