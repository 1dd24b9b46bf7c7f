package translate

import (
	"net/netip"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// hostPortObjects returns a LoadBalancer with two ports, and one Address per name. Each Address
// allocates a port on all proxy hosts.
func hostPortObjects(names ...string) Objects {
	o := Objects{
		Classes: []*v1alpha1.LoadBalancerClass{{
			ObjectMeta: metav1.ObjectMeta{Name: "edge"},
			Spec:       v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge", AssignAddresses: true}},
		}},
		LoadBalancers: []*clusterv1.LoadBalancer{{
			ObjectMeta: metav1.ObjectMeta{Namespace: "ops", Name: "web"},
			Spec: clusterv1.LoadBalancerSpec{
				ClassName: "edge", Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"a": "b"}},
				Ports: []clusterv1.Port{{Port: 20001, Protocol: clusterv1.ProtocolTCP}, {Port: 20002, Protocol: clusterv1.ProtocolTCP}},
			},
		}},
	}
	for _, name := range names {
		address, port := "0.0.0.0", "TCP/"+name[strings.LastIndexByte(name, '.')+1:]
		if strings.Contains(name, "ipv6") {
			address = "::"
		}
		o.Addresses = append(o.Addresses, &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.AddressSpec{
			Address: address, Pool: "hosts", ProxyPool: "edge", Phase: v1alpha1.AddressAllocated, Holders: []v1alpha1.Holder{{Namespace: "ops", Name: "web", Ports: []string{port}}},
		}})
	}
	return o
}

func served(p *lb.Config) string {
	var out []string
	for _, l := range p.Listeners {
		out = append(out, l.Socket.String())
	}
	return strings.Join(out, " ")
}

func TestHostPortsUseHostAddresses(t *testing.T) {
	one, other, six := netip.MustParseAddr("192.0.2.20"), netip.MustParseAddr("192.0.2.21"), netip.MustParseAddr("fd00::20")
	o := hostPortObjects("hosts-edge.ipv4.tcp.20001", "hosts-edge.ipv4.tcp.20002", "hosts-edge.ipv6.tcp.20001")
	for name, c := range map[string]struct {
		own  []netip.Addr
		want string
	}{
		"one address":   {[]netip.Addr{one}, "192.0.2.20:20001/TCP 192.0.2.20:20002/TCP"},
		"two addresses": {[]netip.Addr{other, one}, "192.0.2.20:20001/TCP 192.0.2.20:20002/TCP 192.0.2.21:20001/TCP 192.0.2.21:20002/TCP"},
		"dual-stack":    {[]netip.Addr{one, six}, "192.0.2.20:20001/TCP 192.0.2.20:20002/TCP [fd00::20]:20001/TCP"},
		"IPv6 only":     {[]netip.Addr{six}, "[fd00::20]:20001/TCP"},
	} {
		t.Run(name, func(t *testing.T) {
			p := Build(o, Options{ProxyPool: "edge", Addresses: c.own})
			if got := served(p); got != c.want {
				t.Errorf("served: %s, want %s", got, c.want)
			}
			s := p.Tenants["ops"]
			for _, f := range s.Frontends {
				if f.AssignAddress {
					t.Errorf("frontend %+v assigns an address that the host already has", f.ID)
				}
			}
			if len(s.Rejected) > 0 {
				t.Errorf("unexpected rejections: %+v", s.Rejected)
			}
		})
	}
}

func TestHostPortsRequireHostAddress(t *testing.T) {
	p := Build(hostPortObjects("hosts-edge.ipv4.tcp.20001"), Options{ProxyPool: "edge"})
	if len(p.Listeners) > 0 {
		t.Fatalf("served: %s", served(p))
	}
	for _, x := range p.Tenants["ops"].Rejected {
		if x.Reason == clusterv1.ReasonAddressNotLocal && strings.Contains(x.Message, "--address") {
			return
		}
	}
	t.Fatalf("%+v", p.Tenants["ops"].Rejected)
}

func TestAnnouncedPortWithProxyProtocolNeedsItsAddress(t *testing.T) {
	o := hostPortObjects()
	o.Classes[0].Spec.Proxy.AssignAddresses = false
	o.LoadBalancers[0].Spec.ProxyProtocol = "V2"
	o.LoadBalancers[0].Spec.ProxyProtocolPorts = []int32{20001}
	o.Addresses = []*v1alpha1.Address{{
		ObjectMeta: metav1.ObjectMeta{Name: "192.0.2.7"},
		Spec: v1alpha1.AddressSpec{
			Address:   "192.0.2.7",
			Pool:      "public",
			ProxyPool: "edge",
			Phase:     v1alpha1.AddressAllocated,
			Holders:   []v1alpha1.Holder{{Namespace: "ops", Name: "web", Ports: []string{"TCP/20001", "TCP/20002"}}},
		},
	}}

	frontends := Build(o, Options{ProxyPool: "edge", Announce: true}).Tenants["ops"].Frontends
	if len(frontends) != 2 || !frontends[0].AssignAddress || frontends[1].AssignAddress {
		t.Errorf("got %d frontends, want two, of which only the first assigns the address", len(frontends))
	}
}
