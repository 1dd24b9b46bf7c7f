package translate

import (
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestAppliesToTargetGroup(t *testing.T) {
	nodes := &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Port: 10256, Path: "/healthz"}
	for _, c := range []struct {
		name     string
		own      *clusterv1.HealthCheck
		reported string
		want     bool
	}{
		{"same check", nodes, lb.Check{Kind: lb.CheckHTTP, Port: 10256, Path: "/healthz"}.String(), true},
		{"Service-specific check", nodes, lb.Check{Kind: lb.CheckHTTP, Port: 32000, Path: "/healthz"}.String(), false},
		{"another path", nodes, lb.Check{Kind: lb.CheckHTTP, Port: 10256, Path: "/"}.String(), false},
		{"another kind", nodes, lb.Check{Kind: lb.CheckTCP, Port: 10256}.String(), false},
		{"DNS failure", nodes, "DNS", true},
		{"group has no check", nil, lb.Check{Kind: lb.CheckTCP, Port: 31080}.String(), true},
		{"group has an invalid check", &clusterv1.HealthCheck{Type: "x"}, lb.Check{Kind: lb.CheckTCP, Port: 31080}.String(), true},
		{"traffic port", &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}, lb.Check{Kind: lb.CheckTCP, Port: 31080}.String(), true},
		{"traffic port, different type", &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}, lb.Check{Kind: lb.CheckHTTP, Port: 31080, Path: "/"}.String(), false},
		{"traffic port, default path", &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTPS}, lb.Check{Kind: lb.CheckHTTPS, Port: 31443, Path: "/"}.String(), true},
	} {
		if got := AppliesToTargetGroup(c.own, c.reported); got != c.want {
			t.Errorf("%s: AppliesToTargetGroup(%s) = %t", c.name, c.reported, got)
		}
	}
}

// A TCP health check without a port, as used for Nodes without kube-proxy, probes the target port
// of a TCP frontend. Frontends with other protocols get no health check.
func TestCheckDefaultsToTargetPort(t *testing.T) {
	group := &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}
	class := &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}
	for protocol, want := range map[lb.Protocol]string{lb.TCP: "TCP:31080", lb.UDP: "None", lb.SCTP: "None"} {
		if c := effectiveCheck(protocol, 31080, 0, nil, group, class); c.String() != want {
			t.Errorf("%s: %s", protocol, c)
		}
	}
	own := &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Port: 32000, Path: "/healthz"}
	if c := effectiveCheck(lb.UDP, 31080, 0, own, group, class); c.String() != "HTTP:32000/healthz" {
		t.Errorf("got %s, want the LoadBalancer's check", c)
	}
}

func TestControlPlaneDefaultsToReadyz(t *testing.T) {
	tcp := &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}
	for name, c := range map[string]struct {
		protocol          lb.Protocol
		own, group, class *clusterv1.HealthCheck
		want              string
	}{
		"by default":         {protocol: lb.TCP, want: "HTTPS:6443/readyz"},
		"not over UDP":       {protocol: lb.UDP, want: "None"},
		"LoadBalancer check": {protocol: lb.TCP, own: tcp, want: "TCP:6443"},
		"TargetGroup check":  {protocol: lb.TCP, group: tcp, want: "TCP:6443"},
		"class check":        {protocol: lb.TCP, class: tcp, want: "TCP:6443"},
	} {
		got := effectiveCheck(c.protocol, 6443, 6443, c.own, c.group, c.class)
		if got.String() != c.want || got.Lenient != (name == "by default") {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// If one of three API servers hangs, a third of all requests fail until the health check notices.
// It must notice within 6 seconds, which loses as many requests as a full 2-second outage. A server
// that takes 2 seconds to respond must still pass the check.
func TestReadyzDetectsHungAPIServer(t *testing.T) {
	c := toCheck(Readyz(), 6443)
	latest := 11*c.Interval/10 + time.Duration(c.Fall)*c.Timeout // Jitter adds up to 10% to the interval.
	if shared := latest / 3; shared > 2*time.Second {
		t.Errorf("detection takes %s and loses %s of requests, want at most 2s lost", latest, shared)
	}
	if c.Timeout < 2*time.Second {
		t.Errorf("got timeout %s, want at least 2s", c.Timeout)
	}
}

// A port such as RKE2's 9345 opens before the API server is ready, so it must not be checked itself.
func TestAllControlPlanePortsFollowAPIServer(t *testing.T) {
	for name, c := range map[string]struct {
		ports    []clusterv1.Port
		endpoint *clusterv1.Endpoint
		want     uint16
	}{
		"standard port": {ports: []clusterv1.Port{{Port: 9345}, {Port: 443, TargetPort: 6443}}, want: 6443},
		"first port":    {ports: []clusterv1.Port{{Port: 8443}, {Port: 9345}}, want: 8443},
		"endpoint's port": {
			ports:    []clusterv1.Port{{Port: 9345}, {Port: 443, TargetPort: 8443}},
			endpoint: &clusterv1.Endpoint{Host: "api.example.com", Port: 443},
			want:     8443,
		},
	} {
		l := &clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{
			Role:        clusterv1.RoleControlPlane,
			ClusterName: "prod",
			Ports:       c.ports,
			Endpoint:    c.endpoint,
		}}
		if got := effectiveCheck(lb.TCP, 9345, apiServerPort(l), nil, nil, nil); got != toCheck(Readyz(), c.want) {
			t.Errorf("%s: proxies run %s, want /readyz on port %d", name, got, c.want)
		}
		if got := toCheck(ProviderHealthCheck(l, nil), 9345); got.Port != c.want {
			t.Errorf("%s: providers run %s, want /readyz on port %d", name, got, c.want)
		}
	}
}

func TestAPIServerPortDependsOnRoleAndTargets(t *testing.T) {
	for name, c := range map[string]struct {
		role    clusterv1.Role
		cluster string
		port    int32
		want    uint16
	}{
		"a control plane's Machines":                  {clusterv1.RoleControlPlane, "prod", 443, 443},
		"a control plane's TargetGroups on port 6443": {clusterv1.RoleControlPlane, "", 6443, 6443},
		"a control plane's TargetGroups on any other": {clusterv1.RoleControlPlane, "", 8132, 0},
		"a workload's Machines":                       {clusterv1.RoleWorkload, "prod", 6443, 0},
		"Machines of no role":                         {"", "prod", 6443, 0},
	} {
		spec := clusterv1.LoadBalancerSpec{Role: c.role, ClusterName: c.cluster, Ports: []clusterv1.Port{{Port: c.port}}}
		if got := apiServerPort(&clusterv1.LoadBalancer{Spec: spec}); got != c.want {
			t.Errorf("%s: got port %d, want %d", name, got, c.want)
		}
	}
}

// Providers get the same health check as proxies, if a single check can cover all ports.
func TestProviderHealthCheck(t *testing.T) {
	tcp, http := &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}, &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Path: "/ok"}
	for name, c := range map[string]struct {
		role       clusterv1.Role
		ports      []clusterv1.Protocol
		cluster    string
		own, class *clusterv1.HealthCheck
		want       string
	}{
		"LoadBalancer check":              {role: clusterv1.RoleControlPlane, cluster: "prod", own: tcp, class: http, want: "TCP:6443"},
		"class check":                     {role: clusterv1.RoleControlPlane, cluster: "prod", class: http, want: "HTTP:6443/ok"},
		"invalid class check":             {cluster: "prod", class: &clusterv1.HealthCheck{Type: "Ping"}},
		"class TCP check with a UDP port": {ports: []clusterv1.Protocol{clusterv1.ProtocolUDP}, class: tcp},
		"control plane":                   {role: clusterv1.RoleControlPlane, cluster: "prod", want: "HTTPS:6443/readyz"},
		"control plane with TCP ports":    {role: clusterv1.RoleControlPlane, cluster: "prod", ports: []clusterv1.Protocol{"", clusterv1.ProtocolTCP}, want: "HTTPS:6443/readyz"},
		"control plane with a UDP port":   {role: clusterv1.RoleControlPlane, cluster: "prod", ports: []clusterv1.Protocol{"", clusterv1.ProtocolUDP}},
		"control plane with TargetGroups": {role: clusterv1.RoleControlPlane, want: "HTTPS:6443/readyz"},
		"workload":                        {role: clusterv1.RoleWorkload, cluster: "prod"},
	} {
		l := &clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{Role: c.role, ClusterName: c.cluster, HealthCheck: c.own}}
		for _, p := range c.ports {
			l.Spec.Ports = append(l.Spec.Ports, clusterv1.Port{Port: 6443, Protocol: p})
		}
		got := ""
		if h := ProviderHealthCheck(l, c.class); h != nil {
			got = toCheck(h, 6443).String()
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
	if slices.Contains(Readyz().AdditionalStatusCodes, 403) {
		t.Error("providers accept status 403, which a starting API server sends")
	}
	if c := toCheck(Readyz(), 6443); !c.Lenient || c.AdditionalStatusCodes != "" {
		t.Errorf("proxies run %+v, want a lenient check that accepts no error by its status alone", c)
	}
}

// Equal checks share a probe, whose result would depend on the fallback of only one of their tenants.
func TestChecksWithFallbacksBelongToOneTenant(t *testing.T) {
	nodes := &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Port: kubeProxyHealthPort}
	for name, check := range map[string]*clusterv1.HealthCheck{"API servers": Readyz(), "Nodes": nodes} {
		o := directObjects()
		o.LoadBalancers[0].Spec.HealthCheck = check
		b := New(Options{ProxyPool: "edge", Announce: true})
		b.setAll(o)

		s := b.Config().Tenants["shop"]
		if got := s.Pools[s.Frontends[0].Pool].Check.Tenant; got != "shop" {
			t.Errorf("%s: the check belongs to tenant %q, want shop", name, got)
		}
	}
}
