package translate

import (
	"net/netip"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// directObjects returns a tenant's LoadBalancer that asks to forward port 22 directly to 10.1.0.4.
func directObjects() Objects {
	labels := map[string]string{"app": "web"}
	return Objects{
		Tenants: []*v1alpha1.Tenant{{ObjectMeta: metav1.ObjectMeta{Name: "shop"}, Spec: v1alpha1.TenantSpec{TargetCIDRs: []string{"10.1.0.0/16"}}}},
		Classes: []*v1alpha1.LoadBalancerClass{{
			ObjectMeta: metav1.ObjectMeta{Name: "edge"},
			Spec:       v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}},
		}},
		LoadBalancers: []*clusterv1.LoadBalancer{{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"},
			Spec: clusterv1.LoadBalancerSpec{
				ClassName:  "edge",
				Forwarding: clusterv1.ForwardingDirect,
				Selector:   &metav1.LabelSelector{MatchLabels: labels},
				Ports:      []clusterv1.Port{{Port: 22, TargetPort: 30022}},
			},
		}},
		TargetGroups: []*v1alpha1.TargetGroup{{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "nodes", Labels: labels},
			Spec:       v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: "node", UID: "uid", Addresses: []string{"10.1.0.4"}}}},
		}},
		Addresses: []*v1alpha1.Address{{
			ObjectMeta: metav1.ObjectMeta{Name: "192.0.2.7"},
			Spec: v1alpha1.AddressSpec{
				Address: "192.0.2.7", Pool: "public", ProxyPool: "edge", Phase: v1alpha1.AddressAllocated,
				Holders: []v1alpha1.Holder{{Namespace: "shop", Name: "web", Ports: []string{"TCP/22", "SCTP/22"}}},
			},
		}},
	}
}

func TestForwardingOfFrontend(t *testing.T) {
	type spec = clusterv1.LoadBalancerSpec
	probe := func(s *spec) { s.Forwarding = clusterv1.ForwardingProbeDirect }
	for name, c := range map[string]struct {
		sourceIP v1alpha1.SourceIPMode
		change   func(*spec)
		want     lb.Forwarding
		warns    bool
	}{
		"direct":            {want: lb.ForwardDirect},
		"unset":             {change: func(s *spec) { s.Forwarding = "" }},
		"probe":             {change: probe, want: lb.ForwardProbeDirect},
		"forced":            {sourceIP: v1alpha1.SourceIPDirect, want: lb.ForwardDirect},
		"forced probe":      {sourceIP: v1alpha1.SourceIPDirect, change: probe},
		"forbidden":         {sourceIP: v1alpha1.SourceIPMasquerade, warns: true},
		"preserved":         {sourceIP: v1alpha1.SourceIPPreserve, warns: true},
		"SCTP":              {change: func(s *spec) { s.Ports[0].Protocol = clusterv1.ProtocolSCTP }, warns: true},
		"PROXY protocol":    {change: func(s *spec) { s.ProxyProtocol = "V2" }, warns: true},
		"weighted backends": {change: func(s *spec) { s.Ports[0].Backends = []clusterv1.PortBackend{{Weight: 1}} }, warns: true},
	} {
		o := directObjects()
		o.Classes[0].Spec.Proxy.SourceIP = c.sourceIP
		if c.change != nil {
			c.change(&o.LoadBalancers[0].Spec)
		}

		s := Build(o, Options{ProxyPool: "edge"}).Tenants["shop"]
		warns := slices.ContainsFunc(s.Problems, func(p lb.Problem) bool { return p.Field == forwardingField })
		if len(s.Frontends) != 1 || s.Frontends[0].Forwarding != c.want || warns != c.warns {
			t.Errorf("%s: got frontends %+v and problems %v, want %q", name, s.Frontends, s.Problems, c.want)
		}
	}
}

func TestDirectForwardingCannotReachHostPorts(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Objects)
		want   lb.Forwarding
	}{
		"tenant":           {change: func(*Objects) {}},
		"no Tenant":        {change: func(o *Objects) { o.Tenants = nil }},
		"address not held": {change: func(o *Objects) { o.Classes[0].Spec.Proxy.AssignAddresses = false }, want: lb.ForwardDirect},
		"hub's cluster":    {change: func(o *Objects) { o.Tenants[0].Spec.AllowHubNodes = true }, want: lb.ForwardDirect},
		"hub's cluster without node ports": {change: func(o *Objects) {
			o.Tenants[0].Spec.AllowHubNodes = true
			spec := &o.LoadBalancers[0].Spec
			spec.Ports[0].TargetPort = lb.DiscardPort
			spec.HealthCheck = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP, Port: 32000}
		}},
	} {
		o := directObjects()
		o.Classes[0].Spec.Proxy.AssignAddresses = true
		c.change(&o)

		s := Build(o, Options{ProxyPool: "edge", Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.4")}}).Tenants["shop"]
		reported := len(s.Rejected) > 0
		if got := s.Frontends[0].Forwarding; got != c.want || reported != (c.want == lb.ForwardNAT) {
			t.Errorf("%s: got %q with problems %v, want %q", name, got, s.Rejected, c.want)
		}
	}
}

func TestDirectForwardingEndsWhenHostGetsAddress(t *testing.T) {
	b := New(Options{ProxyPool: "edge", Addresses: []netip.Addr{netip.MustParseAddr("10.1.0.4")}})
	b.setAll(directObjects())

	b.SetLocalAddresses(lb.LocalAddresses{Ranges: parsePrefixes([]string{"192.0.2.0/24"})})
	if got := b.Config().Tenants["shop"].Frontends[0].Forwarding; got != lb.ForwardNAT {
		t.Errorf("got %q, which reaches the host's port 22", got)
	}
}

func TestConnectionRateQuotaBecomesLimit(t *testing.T) {
	rate := int32(100)
	tenant := &v1alpha1.Tenant{Spec: v1alpha1.TenantSpec{Quota: &v1alpha1.TenantQuota{NewConnectionsPerSecond: &rate}}}
	if got := limitsOf(tenant); got != (lb.Limits{NewConnectionsPerSecond: 100}) {
		t.Errorf("got %+v", got)
	}
}
