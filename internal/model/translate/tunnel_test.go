package translate

import (
	"net/netip"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
)

func tunneledTenant(t *testing.T) *v1alpha1.Tenant {
	tenant := withYAML(t, proxytest.Tenant("owner", 0, 0), `status: {tunnel: {aliasCIDR: 240.1.0.0/16}}`)
	tenant.Spec = v1alpha1.TenantSpec{Tunnel: true}
	return tenant
}

func TestOnlyItsOwnerCanUseAnAlias(t *testing.T) {
	f := newTargetRulesFixture(t)
	f.Set(withYAML(t, proxytest.Class(), `status: {tunnel: {aliasRange: 240.0.0.0/4}}`))
	f.Set(tunneledTenant(t))
	f.Set(withYAML(t, proxytest.Tenant("attacker", 0, 0), `spec: {targetCIDRs: [0.0.0.0/0]}`))
	f.SetNames(map[string][]netip.Addr{"alias.example": {netip.MustParseAddr("240.1.0.3")}})

	for namespace, address := range map[string]string{"attacker": "192.0.2.1", "no-tenant": "192.0.2.2"} {
		f.serve(namespace, address, "")
		f.setTargets(namespace, `firstSeen: {"240.1.0.2": 1}`, "10.1.0.1", "240.1.0.2", "240.0.0.2", "alias.example")
		f.expect(namespace, clusterv1.ReasonTargetNotAllowed, "10.1.0.1")
	}
	f.serve("owner", "192.0.2.3", "")
	f.setTargets("owner", "", "240.1.0.2")
	f.expect("owner", "", "240.1.0.2")

	for _, a := range []string{"10.1.0.1", "240.1.0.1", "240.1.128.2", "240.2.0.2"} {
		if TargetFilter(tunneledTenant(t))(netip.MustParseAddr(a)) {
			t.Errorf("the owner can use %s", a)
		}
	}
}

func TestOnlyAnEntryReachesWireGuard(t *testing.T) {
	f := newTargetRulesFixture(t)
	for namespace, address := range map[string]string{v1alpha1.SystemNamespace: "192.0.2.1", "dev": "192.0.2.2"} {
		l, a := proxytest.LoadBalancer(namespace, "entry", address)
		l.Spec.Ports = []clusterv1.Port{{Protocol: clusterv1.ProtocolUDP, Port: tunneladdr.Port}}
		a.Spec.Holders[0].Ports = []string{"UDP/7981"}
		g := proxytest.TargetGroup(namespace, v1alpha1.Target{Name: "p", UID: "p", Addresses: []string{"10.0.0.9"}})
		g.Labels[v1alpha1.LabelTunnelEntry] = "edge"
		f.Set(l)
		f.Set(a)
		f.Set(g)
	}
	f.expect(v1alpha1.SystemNamespace, "", "10.0.0.9")
	f.expect("dev", clusterv1.ReasonTargetNotAllowed)
}

func TestTunnelRejectsWhatItCannotCarry(t *testing.T) {
	for class, transport := range map[string]clusterv1.Protocol{
		`spec: {}`:                            clusterv1.ProtocolSCTP,
		`spec: {proxy: {sourceIP: Preserve}}`: clusterv1.ProtocolTCP,
		`spec: {proxy: null, service: {}}`:    clusterv1.ProtocolTCP,
	} {
		l, _ := proxytest.LoadBalancer("owner", "web", "192.0.2.1")
		l.Spec.Ports[0].Protocol = transport
		problems := Validate(l, withYAML(t, proxytest.Class(), class), tunneledTenant(t))
		if p, _ := PortRejection(problems, l.Spec.Ports[0]); !strings.Contains(p.Message, "tunnel") {
			t.Errorf("%s, %s: got %v", class, transport, problems)
		}
	}
}

func TestMessagesShowTunneledAddress(t *testing.T) {
	targets := []v1alpha1.Target{{Addresses: []string{"240.1.0.2"}, TunneledAddress: "10.244.1.5"}}
	if got := WithoutAliases("240.1.0.2:80, 240.1.0.20:80", targets); got != "10.244.1.5:80, 240.1.0.20:80" {
		t.Errorf("got %q", got)
	}
}

func TestTargetsOutsideTheTunnelNeedARoute(t *testing.T) {
	tenant, f := tunneledTenant(t), &validator{}
	machine := &v1alpha1.Target{Name: "machine"}
	addresses := []netip.Addr{netip.MustParseAddr("10.1.0.1")}
	f.filterAllowed(0, machine, addresses, allowlistFor(tenant))
	if len(f.problems) != 1 || !strings.Contains(f.problems[0].Message, "a route") {
		t.Errorf("got %v", f.problems)
	}

	tenant.Spec.TargetCIDRs = []string{"10.1.0.0/16"}
	if len(f.filterAllowed(0, machine, addresses, allowlistFor(tenant))) != 1 {
		t.Error("the tunnel disables the routed path")
	}
}
