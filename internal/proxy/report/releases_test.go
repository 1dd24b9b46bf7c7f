package report

import (
	"net/netip"
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// An Address for a single port can be released while other ports on the same IP are served.
func TestPortsAreReleasedIndependently(t *testing.T) {
	at, own := netip.MustParseAddr("192.0.2.7"), netip.MustParseAddr("192.0.2.20")
	frontend := func(a netip.Addr, port uint16) lb.FrontendID {
		return lb.FrontendID{Tenant: "shop", LoadBalancer: "web", Address: a, Protocol: lb.TCP, Port: port}
	}
	listener := func(f lb.FrontendID) *lb.Listener {
		return &lb.Listener{Socket: f.Socket(), Frontends: []lb.FrontendID{f}}
	}
	config := &lb.Config{Listeners: []*lb.Listener{listener(frontend(at, 80)), listener(frontend(own, 20001))}}
	for name, c := range map[string]struct {
		address string
		want    v1alpha1.ReportedState
		open    int64
	}{
		"192.0.2.7":                 {"192.0.2.7", v1alpha1.ReportedDraining, 3},
		"192.0.2.7.tcp.80":          {"192.0.2.7", v1alpha1.ReportedDraining, 0},
		"192.0.2.7.tcp.443":         {"192.0.2.7", v1alpha1.ReportedDraining, 3},
		"192.0.2.7.tcp.8443":        {"192.0.2.7", v1alpha1.ReportedGone, 0},
		"192.0.2.7.udp.80":          {"192.0.2.7", v1alpha1.ReportedGone, 0},
		"hosts-edge.ipv4.tcp.20001": {"0.0.0.0", v1alpha1.ReportedDraining, 0},
		"hosts-edge.ipv4.tcp.20002": {"0.0.0.0", v1alpha1.ReportedGone, 0},
		"hosts-edge.ipv4.tcp.20003": {"0.0.0.0", v1alpha1.ReportedDraining, 1},
		"hosts-edge.ipv6.tcp.20001": {"::", v1alpha1.ReportedGone, 0},
	} {
		a := &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: name, UID: "uid"}, Spec: v1alpha1.AddressSpec{
			Address: c.address, ProxyPool: "edge", Phase: v1alpha1.AddressReleasing, Holders: []v1alpha1.Holder{{Namespace: "shop", Name: "web"}},
		}}
		got := &content{}
		addReleasing(&State{
			Config: config, HostAddresses: []netip.Addr{own}, Releasing: []*v1alpha1.Address{a},
			Observation: dataplane.Observation{Closing: map[lb.FrontendID]int64{frontend(at, 443): 3, frontend(own, 20003): 1}},
		}, func(string) *content { return got })
		if len(got.Addresses) != 1 || got.Addresses[0].State != c.want || got.Addresses[0].OpenConnections != c.open {
			t.Errorf("%s: %+v, want %s with %d open", name, got.Addresses, c.want, c.open)
		}
	}
}

// An open listener or connection blocks the release of the Address that it uses, and of no other.
// It does not matter which LoadBalancer it belongs to.
func TestReleaseBlockers(t *testing.T) {
	own := netip.MustParseAddr("192.0.2.20")
	_, x := proxytest.LoadBalancer("shop", "web", "192.0.2.20")
	_, y := proxytest.OnHosts("ops", "game", 20001)
	_, same := proxytest.OnHosts("shop", "web", 80)
	x.Spec.Phase = v1alpha1.AddressReleasing
	leaving := y.DeepCopy()
	leaving.Spec.Phase = v1alpha1.AddressReleasing
	sameLeaving := same.DeepCopy()
	sameLeaving.Spec.Phase = v1alpha1.AddressReleasing
	frontend := func(namespace lb.TenantID, name string, port uint16) lb.FrontendID {
		return lb.FrontendID{Tenant: namespace, LoadBalancer: name, Address: own, Protocol: lb.TCP, Port: port}
	}
	for name, c := range map[string]struct {
		beside, releasing []*v1alpha1.Address
		listens           lb.FrontendID
		closes            lb.FrontendID
		want              v1alpha1.ReportedState
	}{
		"holder's listener":                        {listens: frontend("shop", "web", 80), want: v1alpha1.ReportedDraining},
		"holder's connections":                     {closes: frontend("shop", "web", 80), want: v1alpha1.ReportedDraining},
		"a former holder's connections":            {closes: frontend("shop", "old", 80), want: v1alpha1.ReportedDraining},
		"connections from before this process":     {closes: lb.FrontendID{Address: own}, want: v1alpha1.ReportedDraining},
		"listener without an allocation":           {listens: frontend("ops", "game", 20002), beside: []*v1alpha1.Address{y}, want: v1alpha1.ReportedDraining},
		"listener of another Address":              {listens: frontend("ops", "game", 20001), beside: []*v1alpha1.Address{y}, want: v1alpha1.ReportedGone},
		"connections of another Address":           {closes: frontend("ops", "game", 20001), beside: []*v1alpha1.Address{y}, want: v1alpha1.ReportedGone},
		"connections of another releasing Address": {closes: frontend("ops", "game", 20001), releasing: []*v1alpha1.Address{leaving}, want: v1alpha1.ReportedGone},
		"same LoadBalancer on another Address":     {listens: frontend("shop", "web", 80), beside: []*v1alpha1.Address{same}, want: v1alpha1.ReportedGone},
		"same LoadBalancer releases both":          {closes: frontend("shop", "web", 80), releasing: []*v1alpha1.Address{sameLeaving}, want: v1alpha1.ReportedDraining},
	} {
		t.Run(name, func(t *testing.T) {
			s := &State{Config: &lb.Config{}, HostAddresses: []netip.Addr{own}, Releasing: append([]*v1alpha1.Address{x}, c.releasing...), HostAllocations: c.beside}
			if c.listens.Port != 0 {
				s.Config.Listeners = []*lb.Listener{{Socket: c.listens.Socket(), Frontends: []lb.FrontendID{c.listens}}}
			}
			if c.closes.Address.IsValid() {
				s.Observation.Closing = map[lb.FrontendID]int64{c.closes: 1}
			}
			got := map[string]*content{"shop": {}, "ops": {}}
			addReleasing(s, func(ns string) *content { return got[ns] })
			i := slices.IndexFunc(got["shop"].Addresses, func(a v1alpha1.ReportedAddress) bool { return a.Name == x.Name })
			if i < 0 || got["shop"].Addresses[i].State != c.want {
				t.Errorf("%+v, want %s", got["shop"].Addresses, c.want)
			}
		})
	}
}
