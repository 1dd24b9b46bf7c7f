package translate

import (
	"net/netip"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// A user of the hub's cluster gives a Service the number of another namespace's node port, and makes
// kube-proxy ignore that Service. kube-proxy serves node ports on all addresses of the host. The data
// plane prevents this with the Service's own node port, so the user allocates none.
func TestDirectForwardingCannotReachNodePortsOfTheHub(t *testing.T) {
	for hostHasAddress, want := range map[bool]lb.Forwarding{true: lb.ForwardNAT, false: lb.ForwardDirect} {
		o := directObjects()
		o.Tenants[0].Spec.AllowHubNodes = true
		o.Classes[0].Spec.Proxy.AssignAddresses = hostHasAddress
		o.LoadBalancers[0].Spec.Ports[0].Port = 31999
		o.LoadBalancers[0].Spec.Ports[0].TargetPort = lb.DiscardPort
		o.LoadBalancers[0].Spec.HealthCheck = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP, Port: 32000}
		o.Addresses[0].Spec.Holders[0].Ports = []string{"TCP/31999"}

		s := Build(o, Options{ProxyPool: "edge", Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.4")}}).Tenants["shop"]
		if got, reported := s.Frontends[0].Forwarding, len(s.Rejected) > 0; got != want || reported != hostHasAddress {
			t.Errorf("host has the address: %t: got %q with problems %v, want %q", hostHasAddress, got, s.Rejected, want)
		}
		if len(s.Rejected) > 0 && s.Rejected[0].Reason != clusterv1.ReasonDirectForwardingBlocked {
			t.Errorf("got %v, which does not make the agent select Pod targets", s.Rejected)
		}
	}
}

func TestRejectedUpdateEndsDirectForwarding(t *testing.T) {
	options := Options{ProxyPool: "edge"}
	options.LastGood = Build(directObjects(), options)

	o := directObjects()
	o.LoadBalancers[0].Spec.Forwarding = ""
	options.Check = func(*lb.Snapshot) []lb.Problem {
		object := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: "shop", Name: o.LoadBalancers[0].Name}
		return []lb.Problem{{Object: object, Effect: lb.Rejected}}
	}
	if got := Build(o, options).Tenants["shop"].Frontends[0].Forwarding; got != lb.ForwardNAT {
		t.Errorf("got forwarding %q, want NAT", got)
	}
}
