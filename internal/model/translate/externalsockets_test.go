package translate

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

func addressWithNodePort(ip, holder string, nodePort int32, public ...v1alpha1.PublicAddress) *v1alpha1.Address {
	a := directObjects().Addresses[0]
	a.Name, a.Spec.Address = ip, ip
	a.Spec.Holders[0].Name = holder
	a.Spec.Public = public
	a.Spec.External = &v1alpha1.AddressExternal{Ports: []v1alpha1.ExternalPort{{Protocol: "TCP", Port: 22, NodePort: nodePort}}}
	return a
}

func TestExternalSocketsFollowAddressesAndHost(t *testing.T) {
	b := New(Options{ProxyPool: "edge", Announce: true, Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.1")}})
	b.setAll(directObjects())
	expect := func(want, reason string) {
		t.Helper()
		s := b.Config().Tenants["shop"]
		f := s.Frontends[0]
		if got := fmt.Sprint(f.External); got != want {
			t.Errorf("got sockets %s, want %s", got, want)
		}
		if f.Announce != "" || f.AssignAddress || f.Forwarding != lb.ForwardNAT {
			t.Errorf("got %+v, want NAT on an address that is neither announced nor assigned", f)
		}
		if !slices.ContainsFunc(s.Rejected, func(p lb.Problem) bool { return p.Reason == reason }) {
			t.Errorf("got problems %v, want %s", s.Rejected, reason)
		}
	}
	const notDirect = clusterv1.ReasonDirectForwardingBlocked
	public := []v1alpha1.PublicAddress{{IP: "203.0.113.1", Routed: true}, {IP: "203.0.113.2"}, {IP: "2001:db8::1", Routed: true}}

	b.Set(addressWithNodePort("192.0.2.7", "web", 0, public...))
	expect("[]", notDirect)
	b.Set(addressWithNodePort("192.0.2.7", "web", 31000, public...))
	expect("[10.0.0.1:31000/TCP 203.0.113.1:22/TCP]", notDirect)

	b.Set(addressWithNodePort("192.0.2.8", "other", 31000))
	expect("[203.0.113.1:22/TCP]", clusterv1.ReasonPortInUse)
	b.Set(addressWithNodePort("192.0.2.8", "other", 31001, public...))
	expect("[10.0.0.1:31000/TCP]", clusterv1.ReasonPortInUse)
	b.Delete(addressWithNodePort("192.0.2.8", "other", 0))
	expect("[10.0.0.1:31000/TCP 203.0.113.1:22/TCP]", notDirect)

	b.SetLocalAddresses(lb.LocalAddresses{NodeIPs: []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.9.0.1")}})
	expect("[10.0.0.1:31000/TCP 10.9.0.1:31000/TCP 203.0.113.1:22/TCP]", notDirect)
}

func TestAddressBehindNATIsNotForwardedDirectly(t *testing.T) {
	b := New(Options{ProxyPool: "edge"})
	b.setAll(directObjects())
	usesNAT := func() bool { return b.Config().Tenants["shop"].Frontends[0].Forwarding == lb.ForwardNAT }
	if usesNAT() {
		t.Fatal("got NAT without a public address")
	}

	a := directObjects().Addresses[0]
	a.Spec.Public = []v1alpha1.PublicAddress{{IP: "203.0.113.7"}}
	b.Set(a)

	if !usesNAT() {
		t.Error("got direct forwarding, want NAT")
	}
}
