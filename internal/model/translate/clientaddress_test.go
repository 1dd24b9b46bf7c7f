package translate

import (
	"fmt"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// builderServing returns a Builder that has translated a variant of directObjects.
func builderServing(o Objects) *Builder {
	b := New(Options{ProxyPool: "edge"})
	b.Set(o.Tenants[0])
	b.Set(o.Classes[0])
	b.Set(o.LoadBalancers[0])
	b.Set(o.TargetGroups[0])
	b.Set(o.Addresses[0])
	b.Config()
	return b
}

func TestClientsBehindExternalLoadBalancer(t *testing.T) {
	const nobody = "[224.0.0.0/32]"
	office, cdn, balancer := []string{"203.0.113.0/24"}, []string{"198.51.100.0/24"}, []string{"10.9.0.0/24"}
	for name, c := range map[string]struct {
		ranges, cdn, balancer     []string
		unknown, sources, trusted string
	}{
		"preserved":            {office, nil, nil, "", "[203.0.113.0/24]", "<nil>"},
		"hidden":               {office, nil, nil, "hidden", nobody, "<nil>"},
		"hidden, unrestricted": {[]string{"0.0.0.0/0"}, nil, nil, "hidden", "[]", "<nil>"},
		"hidden CDN":           {nil, cdn, nil, "hidden", "[]", "<nil>"},
		"header":               {office, nil, balancer, "", "[203.0.113.0/24]", "&{[]  [10.9.0.0/24]}"},
		"header and CDN":       {nil, cdn, balancer, "", "[]", "&{[198.51.100.0/24]  [10.9.0.0/24]}"},
		"forgeable header":     {office, cdn, balancer, "forgeable", nobody, "&{[]  [10.9.0.0/24]}"},
	} {
		o := objectsBehindProxies(v1alpha1.ClassIngress{TrustedProxies: c.cdn})
		spec := &o.LoadBalancers[0].Spec
		spec.SourceRanges = c.ranges
		if c.balancer != nil {
			spec.Ports = spec.Ports[1:]
		}
		o.Addresses[0].Spec.External = &v1alpha1.AddressExternal{Ports: []v1alpha1.ExternalPort{
			{Protocol: "TCP", Port: 22, NodePort: 31022},
			{Protocol: "TCP", Port: 80, NodePort: 31080},
		}}
		b := builderServing(o)

		address := o.Addresses[0].DeepCopy()
		address.Spec.External.ProxyProtocolFrom = c.balancer
		address.Spec.External.ClientUnknown = c.unknown
		b.Set(address)
		s := b.Config().Tenants["shop"]

		for _, f := range slices.Concat(s.Frontends, s.HTTPFrontends) {
			if got := fmt.Sprint(f.Sources); got != c.sources {
				t.Errorf("%s: port %d allows %s, want %s", name, f.ID.Port, got, c.sources)
			}
		}
		if got := fmt.Sprint(s.HTTPFrontends[0].TrustedProxies); got != c.trusted {
			t.Errorf("%s: got trusted proxies %s, want %s", name, got, c.trusted)
		}
		reported := slices.ContainsFunc(s.Rejected, func(p lb.Problem) bool { return p.Reason == clusterv1.ReasonAllClientsBlocked })
		if reported != (c.sources == nobody) {
			t.Errorf("%s: got problems %+v", name, s.Rejected)
		}
	}
}

func TestTargetsCannotEnterAnExternalLoadBalancer(t *testing.T) {
	const target, elsewhere = "10.1.0.4", "203.0.113.1"
	for name, c := range map[string]struct {
		public, port         string
		nodePort             int32
		isHubNode, forbidden bool
	}{
		"public address":                 {target, "TCP/80", 0, false, true},
		"node port of the hub":           {elsewhere, "TCP/80", 30022, true, true},
		"same port in another cluster":   {elsewhere, "TCP/80", 30022, false, false},
		"public port of a Node":          {target, "TCP/30022", 31000, true, true},
		"other port of a published Node": {target, "TCP/80", 31000, true, false},
	} {
		o := objectsBehindProxies(v1alpha1.ClassIngress{})
		if c.isHubNode {
			o.Tenants[0].Status.AllowedHubNodeAddresses = []string{target}
		}
		b := builderServing(o)

		other := &v1alpha1.Address{Spec: v1alpha1.AddressSpec{
			Address:  "198.19.0.1",
			Holders:  []v1alpha1.Holder{{Namespace: "bank", Name: "web", Ports: []string{c.port}}},
			Public:   []v1alpha1.PublicAddress{{IP: c.public}},
			External: &v1alpha1.AddressExternal{Ports: []v1alpha1.ExternalPort{{Protocol: "TCP", NodePort: c.nodePort}}},
		}}
		other.Name = other.Spec.Address
		b.Set(other)
		if got := len(b.Config().Tenants["shop"].Forbidden) > 0; got != c.forbidden {
			t.Errorf("%s: the target is forbidden: %t, want %t", name, got, c.forbidden)
		}

		b.Delete(other)
		if got := b.Config().Tenants["shop"].Forbidden; len(got) > 0 {
			t.Errorf("%s: got %+v after the release", name, got)
		}
	}
}
