package gateway

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"github.com/google/go-cmp/cmp"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

func TestGatewayPublishesHostnamesAndWarnsOfReplacedAddresses(t *testing.T) {
	g := &graph.Gateway{Parent: &graph.Parent{}, Current: &clusterv1.LoadBalancer{}}
	g.Current.Status.Addresses = []clusterv1.LoadBalancerAddress{{Value: "lb.example.com"}, {Value: "192.0.2.7"}}
	want := []gwv1.GatewayStatusAddress{
		{Type: new(gwv1.HostnameAddressType), Value: "lb.example.com"},
		{Type: new(gwv1.IPAddressType), Value: "192.0.2.7"},
	}

	if diff := cmp.Diff(want, g.AssignedAddresses()); diff != "" {
		t.Errorf("addresses (-want +got):\n%s", diff)
	}
	if addressChange(want[:1], want[1:]) == nil {
		t.Error("got no warning for a replaced hostname")
	}
	if warning := addressChange(want[:1], want); warning != nil {
		t.Errorf("got warning %v for an added address", warning)
	}
}
