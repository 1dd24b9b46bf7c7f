package endpoint

import (
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestPrecedence(t *testing.T) {
	explicit := func(name string, h HostPort, primary bool) ClusterEndpoint {
		return ClusterEndpoint{Name: name, HostPort: h, Primary: primary}
	}
	mirror := func(h HostPort, s Source) ClusterEndpoint {
		return ClusterEndpoint{Name: "my-cluster", HostPort: h, Generated: true, Source: s}
	}
	metal := func(h HostPort) *InfraCluster {
		return &InfraCluster{Group: infrastructure, Kind: "Metal3Cluster", Name: "my-cluster", Endpoint: h}
	}
	aws := func(kind any) *InfraCluster {
		return &InfraCluster{Group: infrastructure, Kind: "AWSCluster", Name: "my-cluster", Spec: map[string]any{"controlPlaneLoadBalancer": map[string]any{"loadBalancerType": kind}}}
	}
	for name, c := range map[string]struct {
		facts         Input
		cluster       HostPort
		mirrored      HostPort // endpoint of the ClusterEndpoint generated for the LoadBalancer, if any
		infraEndpoint HostPort
		problems      string
	}{
		"nothing":                                        {Input{}, HostPort{}, HostPort{}, HostPort{}, ""},
		"generated endpoint follows the Cluster":         {Input{Cluster: test, Endpoints: []ClusterEndpoint{mirror(elb, FromCluster)}}, test, test, HostPort{}, ""},
		"explicit endpoint replaces the generated one":   {Input{Cluster: test, Endpoints: []ClusterEndpoint{mirror(test, FromCluster), explicit("a", test, false)}}, test, HostPort{}, HostPort{}, ""},
		"explicit endpoint overrides an unused one":      {Input{Cluster: test, Endpoints: []ClusterEndpoint{explicit("a", elb, false)}}, elb, HostPort{}, HostPort{}, ""},
		"explicit endpoint conflicts with one in use":    {Input{Cluster: test, InUse: true, Endpoints: []ClusterEndpoint{explicit("a", elb, false)}}, test, HostPort{}, HostPort{}, ReasonEndpointConflict},
		"conflicting endpoint is accepted":               {Input{Cluster: test, InUse: true, Accepted: elb, Endpoints: []ClusterEndpoint{explicit("a", elb, false)}}, elb, HostPort{}, HostPort{}, ""},
		"unrelated endpoint is accepted":                 {Input{Cluster: test, InUse: true, Accepted: vip, Endpoints: []ClusterEndpoint{explicit("a", elb, false)}}, test, HostPort{}, HostPort{}, ReasonEndpointConflict},
		"in use, but the Cluster has no endpoint":        {Input{InUse: true, Endpoints: []ClusterEndpoint{explicit("a", elb, false)}}, elb, HostPort{}, HostPort{}, ""},
		"two endpoints, one primary":                     {Input{Endpoints: []ClusterEndpoint{explicit("a", elb, false), explicit("b", test, true)}}, test, HostPort{}, HostPort{}, ""},
		"two endpoints, no primary":                      {Input{LoadBalancer: lb(up), Endpoints: []ClusterEndpoint{explicit("a", elb, false), explicit("b", test, false)}}, HostPort{}, HostPort{}, HostPort{}, ReasonNoPrimary},
		"two endpoints, both primary":                    {Input{Cluster: vip, Endpoints: []ClusterEndpoint{explicit("a", elb, true), explicit("b", test, true)}}, vip, HostPort{}, HostPort{}, ReasonNoPrimary},
		"endpoint without a host is ignored":             {Input{LoadBalancer: lb(up), Endpoints: []ClusterEndpoint{explicit("a", HostPort{}, true)}}, vip, vip, HostPort{}, ""},
		"explicit endpoint overrides allocated address":  {Input{LoadBalancer: lb(up), Endpoints: []ClusterEndpoint{explicit("a", elb, false)}}, elb, HostPort{}, HostPort{}, ""},
		"explicit endpoint conflicts with LoadBalancer":  {Input{LoadBalancer: lb(up, spec(test)), Endpoints: []ClusterEndpoint{explicit("a", elb, false)}}, elb, HostPort{}, HostPort{}, ReasonEndpointConflict},
		"cleared endpoint is restored":                   {Input{Endpoints: []ClusterEndpoint{mirror(test, FromCluster)}, LoadBalancer: lb(up)}, test, test, HostPort{}, ""},
		"published endpoint overrides allocated address": {Input{Endpoints: []ClusterEndpoint{{Name: "my-cluster", HostPort: test, Generated: true, Source: FromLoadBalancer, Published: true}}, LoadBalancer: lb(up)}, test, test, HostPort{}, ""},
		"unpublished endpoint is not restored":           {Input{Endpoints: []ClusterEndpoint{mirror(test, FromLoadBalancer)}, LoadBalancer: lb(up)}, vip, vip, HostPort{}, ""},
		"unpublished endpoint without a LoadBalancer":    {Input{Endpoints: []ClusterEndpoint{mirror(test, FromLoadBalancer)}}, HostPort{}, HostPort{}, HostPort{}, ""},
		"unpublished endpoint while paused":              {Input{PauseReason: "the Cluster is paused", Endpoints: []ClusterEndpoint{mirror(test, FromLoadBalancer)}, LoadBalancer: lb(up)}, HostPort{}, test, HostPort{}, ""},
		"restored if a kubeconfig exists":                {Input{MayHaveKubeconfig: true, Endpoints: []ClusterEndpoint{mirror(test, FromLoadBalancer)}, LoadBalancer: lb(up)}, test, test, HostPort{}, ""},
		"restored if the LoadBalancer has the endpoint":  {Input{Endpoints: []ClusterEndpoint{mirror(test, FromLoadBalancer)}, LoadBalancer: lb(up, spec(test))}, test, test, HostPort{}, ""},
		"endpoint from an unreadable InfraCluster":       {Input{Cluster: test, Endpoints: []ClusterEndpoint{mirror(test, FromInfraCluster)}}, test, test, HostPort{}, ReasonLegacyEndpoint},
		"partial endpoint is completed":                  {Input{Cluster: HostPort{Host: "192.0.2.7"}, LoadBalancer: lb(up)}, vip, vip, HostPort{}, ""},
		"partial endpoint does not match":                {Input{Cluster: HostPort{Host: "api.example.com"}, LoadBalancer: lb(up)}, HostPort{Host: "api.example.com"}, HostPort{}, HostPort{}, ReasonEndpointIncomplete},
		"partial endpoint without a LoadBalancer":        {Input{Cluster: HostPort{Port: 6443}}, HostPort{Port: 6443}, HostPort{}, HostPort{}, ReasonEndpointIncomplete},
		"paused": {Input{PauseReason: "the Cluster is paused", LoadBalancer: lb(up)}, HostPort{}, HostPort{}, HostPort{}, ""},
		"generated endpoint is kept while paused":         {Input{PauseReason: "the Cluster is paused", Cluster: test, Endpoints: []ClusterEndpoint{mirror(vip, FromLoadBalancer)}}, test, vip, HostPort{}, ""},
		"InfraCluster requires the endpoint":              {Input{LoadBalancer: lb(up), InfraCluster: metal(HostPort{})}, vip, vip, vip, ""},
		"InfraCluster has a different endpoint":           {Input{LoadBalancer: lb(up), InfraCluster: metal(infra)}, HostPort{}, HostPort{}, infra, ""},
		"InfraCluster has a different endpoint, too late": {Input{Cluster: vip, LoadBalancer: lb(up), InfraCluster: metal(infra)}, vip, vip, infra, ReasonInfraEndpointMismatch},
		"InfraCluster load balancer is disabled":          {Input{LoadBalancer: lb(up), InfraCluster: aws("disabled")}, vip, vip, vip, ""},
		"InfraCluster load balancer is enabled":           {Input{LoadBalancer: lb(up), InfraCluster: aws("nlb")}, vip, vip, HostPort{}, ReasonInfraManagesEndpoint},
		"InfraCluster load balancer is on by default":     {Input{LoadBalancer: lb(up), InfraCluster: &InfraCluster{Group: infrastructure, Kind: "AWSCluster"}}, vip, vip, HostPort{}, ReasonInfraManagesEndpoint},
		"InfraCluster must not be written":                {Input{LoadBalancer: lb(up), InfraCluster: &InfraCluster{Group: infrastructure, Kind: "DevCluster", Endpoint: infra}}, vip, vip, infra, ""},
		"InfraCluster always creates an endpoint":         {Input{LoadBalancer: lb(up), InfraCluster: &InfraCluster{Group: infrastructure, Kind: "GCPCluster"}}, vip, vip, HostPort{}, ReasonInfraManagesEndpoint},
		"unknown InfraCluster kind":                       {Input{LoadBalancer: lb(up), InfraCluster: &InfraCluster{Group: infrastructure, Kind: "FooCluster"}}, vip, vip, HostPort{}, ""},
		"known kind name in another API group":            {Input{LoadBalancer: lb(up), InfraCluster: &InfraCluster{Group: "example.com", Kind: "Metal3Cluster"}}, vip, vip, HostPort{}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f, p := converge(t, c.facts)
			assertEqual(t, "the Cluster", f.Cluster, c.cluster)
			mirrored := HostPort{}
			if g := f.generated(); g != nil {
				mirrored = g.HostPort
			}
			assertEqual(t, "the generated ClusterEndpoint", mirrored, c.mirrored)
			if f.InfraCluster != nil {
				assertEqual(t, "the InfraCluster", f.InfraCluster.Endpoint, c.infraEndpoint)
			}
			assertEqual(t, "problems", strings.Join(reasons(p), ","), c.problems)
			for _, x := range p.Problems {
				if !strings.Contains(x.Message, ": ") {
					t.Errorf("message %q does not suggest a fix", x.Message)
				}
			}
		})
	}
}

// The ClusterEndpoint must still name the LoadBalancer as its source after the endpoint was copied
// to the InfraCluster.
func TestGeneratedEndpointKeepsSource(t *testing.T) {
	f, _ := converge(t, Input{LoadBalancer: lb(up), InfraCluster: &InfraCluster{Group: infrastructure, Kind: "Metal3Cluster", Name: "my-cluster"}})
	f.LoadBalancer = nil
	_, p := converge(t, f)
	assertEqual(t, "the source", p.Generated.Source, FromLoadBalancer)
	assertEqual(t, "the InfraCluster", f.InfraCluster.Endpoint, vip)
	assertEqual(t, "problems", reasons(p), []string(nil))
}

// The order matters because Cluster API copies an InfraCluster's endpoint to a Cluster that has
// none.
func TestClusterIsUpdatedBeforeInfraCluster(t *testing.T) {
	f := Input{LoadBalancer: lb(up), InfraCluster: &InfraCluster{Group: infrastructure, Kind: "Metal3Cluster", Name: "my-cluster"}}
	p := Decide(f)
	assertEqual(t, "the Cluster", p.Cluster, vip)
	assertEqual(t, "the InfraCluster", p.InfraCluster, HostPort{})
	assertEqual(t, "the InfraCluster", Decide(applyPlan(f, p)).InfraCluster, vip)
}

func TestConflictMessageNamesBothEndpoints(t *testing.T) {
	_, p := converge(t, Input{Cluster: test, InUse: true, Endpoints: []ClusterEndpoint{{Name: "a", HostPort: elb}}})
	for _, want := range []string{test.String(), elb.String(), "ClusterEndpoint a", "annotation"} {
		if !strings.Contains(p.Problems[0].Message, want) {
			t.Errorf("message %q does not contain %q", p.Problems[0].Message, want)
		}
	}
}

// For any input, Decide never writes an incomplete endpoint, never overwrites an endpoint in use
// without approval, and eventually stops writing.
func TestDecideConverges(t *testing.T) {
	some := []HostPort{{}, test, vip, elb, infra, {Host: "half.example.com"}, {Port: 6443}}
	rapid.Check(t, func(t *rapid.T) {
		h := func(name string) HostPort { return rapid.SampledFrom(some).Draw(t, name) }
		f := Input{
			Cluster: h("cluster"), InUse: rapid.Bool().Draw(t, "inUse"), MayHaveKubeconfig: rapid.Bool().Draw(t, "kubeconfig"), Accepted: h("accepted"), ControlPlane: h("controlPlane"),
			PauseReason: rapid.SampledFrom([]string{"", "", "", "the Cluster is paused"}).Draw(t, "still"),
		}
		if rapid.Bool().Draw(t, "infra") {
			rule := rapid.SampledFrom(InfraRules()).Draw(t, "push")
			f.InfraCluster = &InfraCluster{Group: rule.Group, Kind: rule.Kind, Name: "i", Endpoint: h("infraEndpoint")}
		}
		if rapid.Bool().Draw(t, "lb") {
			f.LoadBalancer = &LoadBalancer{Name: "l", Spec: h("spec"), Allocated: h("granted"), Programmed: rapid.Bool().Draw(t, "up")}
			if rapid.Bool().Draw(t, "provided") {
				f.LoadBalancer.Provider = &Provider{Spec: h("provider"), Exists: rapid.Bool().Draw(t, "exists")}
			}
		}
		for i := range rapid.IntRange(0, 2).Draw(t, "explicit") {
			e := ClusterEndpoint{Name: string(rune('a' + i)), HostPort: h("endpoint"), Primary: rapid.Bool().Draw(t, "primary")}
			if rapid.Bool().Draw(t, "lacks") {
				e.HostPort, e.ServiceProblem = HostPort{}, &Problem{Reason: "ServicePending", Message: "it has no address yet: wait"}
			}
			f.Endpoints = append(f.Endpoints, e)
		}
		if g := h("generated"); g.IsComplete() {
			f.Endpoints = append(f.Endpoints, ClusterEndpoint{Name: "my-cluster", HostPort: g, Generated: true, Source: rapid.SampledFrom([]Source{FromCluster, FromInfraCluster, FromControlPlane, FromLoadBalancer}).Draw(t, "source"), Published: rapid.Bool().Draw(t, "surfaced")})
		}
		before := f.Cluster
		for range 6 {
			p := Decide(f)
			for what, w := range map[string]HostPort{"Cluster": p.Cluster, "InfraCluster": p.InfraCluster, "LoadBalancer": p.LoadBalancer, "provider": p.Provider} {
				if !w.IsEmpty() && !w.IsComplete() {
					t.Fatalf("plan writes an incomplete endpoint to the %s: %+v", what, w)
				}
				if !w.IsEmpty() && f.PauseReason != "" {
					t.Fatalf("plan writes to the %s while paused", what)
				}
			}
			if before.IsComplete() && f.InUse && p.Cluster.IsComplete() && !p.Cluster.Equivalent(f.Accepted) {
				t.Fatalf("plan overwrites endpoint %s, which is in use, with %s", before, p.Cluster)
			}
			if p.InfraCluster.IsComplete() && p.Cluster.IsComplete() {
				t.Fatal("plan updates the InfraCluster before the Cluster has the endpoint")
			}
			if p.InfraCluster.IsComplete() && (f.InfraCluster.Endpoint.IsComplete() || InfraRuleFor(f.InfraCluster.Group, f.InfraCluster.Kind).Policy != PolicyPropagate) {
				t.Fatalf("unexpected write of %s to InfraCluster %+v", p.InfraCluster, f.InfraCluster)
			}
			if l := f.LoadBalancer; l != nil && l.Provider != nil && p.ProviderMayStart && l.Spec.IsComplete() && !l.Provider.Exists && !l.Provider.Spec.Equivalent(l.Spec) {
				t.Fatalf("provider may start with endpoint %s, want the LoadBalancer's endpoint %s", l.Provider.Spec, l.Spec)
			}
			f = applyPlan(f, p)
		}
		if p := Decide(f); p.Cluster.IsComplete() || p.InfraCluster.IsComplete() || p.LoadBalancer.IsComplete() || p.Provider.IsComplete() {
			t.Fatalf("plan did not converge: %+v", p)
		}
	})
}

func TestParse(t *testing.T) {
	for in, want := range map[string]HostPort{
		"api.example.com:6443": {"api.example.com", 6443}, "[fd00::7]:443": {"fd00::7", 443},
		"": {}, "api.example.com": {}, "api.example.com:": {}, ":6443": {}, "api.example.com:0": {}, "api.example.com:70000": {}, "fd00::7": {},
	} {
		got, err := Parse(in)
		if got != want || (err == nil) != want.IsComplete() {
			t.Errorf("%q: %+v, %v", in, got, err)
		}
		if want.IsComplete() && got.String() != in {
			t.Errorf("Parse(%q).String() = %q, want the input", in, got)
		}
	}
	if !(HostPort{"fd00::7", 1}).Equivalent(HostPort{"fd00:0::7", 1}) || (HostPort{"a", 1}).Equivalent(HostPort{"a", 2}) {
		t.Error("Equivalent must ignore IP address notation and compare ports")
	}
}

func TestInfraRulesAreValid(t *testing.T) {
	seen := map[string]bool{}
	for _, p := range InfraRules() {
		if seen[p.Group+p.Kind] || p.Policy == "" || p.Policy != PolicyPropagate && len(p.Settings) > 0 {
			t.Errorf("%+v", p)
		}
		seen[p.Group+p.Kind] = true
		for _, s := range p.Settings {
			// A setting may require its default, but every version needs one that does not.
			byDefault := &InfraCluster{Group: p.Group, Kind: p.Kind, Version: s.Version}
			if !strings.HasPrefix(s.Field, "spec.") || len(byDefault.missingSettings()) == 0 {
				t.Errorf("%s: %+v", p.Kind, s)
			}
		}
	}
}
