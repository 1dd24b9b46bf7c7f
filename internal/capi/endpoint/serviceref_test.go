package endpoint

import (
	"strings"
	"testing"
)

// A ClusterEndpoint keeps its precedence while its Service provides no host and port. Meanwhile,
// the Cluster keeps its endpoint, and a generated ClusterEndpoint records it so that it can be
// restored.
func TestAServiceThatLacksSomething(t *testing.T) {
	pending := &Problem{Reason: "ServicePending", Message: "it has no address yet: wait"}
	lacking := func(primary bool) ClusterEndpoint {
		return ClusterEndpoint{Name: "a", Primary: primary, Lacks: pending}
	}
	other := func(primary bool) ClusterEndpoint { return ClusterEndpoint{Name: "b", HostPort: elb, Primary: primary} }
	mirror := func(s Source) ClusterEndpoint {
		return ClusterEndpoint{Name: "my-cluster", HostPort: test, Generated: true, Source: s}
	}
	metal := &InfraCluster{Group: infrastructure, Kind: "Metal3Cluster", Name: "my-cluster"}
	for name, c := range map[string]struct {
		facts             Facts
		cluster, mirrored HostPort
		told              HostPort
		problems          string
	}{
		"no other endpoint":                      {Facts{Endpoints: []ClusterEndpoint{lacking(false)}}, HostPort{}, HostPort{}, HostPort{}, "ServicePending"},
		"programmed LoadBalancer":                {Facts{LoadBalancer: lb(up), Endpoints: []ClusterEndpoint{lacking(false)}}, HostPort{}, HostPort{}, HostPort{}, "ServicePending"},
		"Cluster has an endpoint":                {Facts{Cluster: test, Endpoints: []ClusterEndpoint{lacking(false)}}, test, test, HostPort{}, "ServicePending"},
		"Cluster has an endpoint in use":         {Facts{Cluster: test, InUse: true, Endpoints: []ClusterEndpoint{lacking(false)}}, test, test, HostPort{}, "ServicePending"},
		"Cluster endpoint was cleared":           {Facts{Endpoints: []ClusterEndpoint{lacking(false), mirror(FromCluster)}}, test, test, HostPort{}, "ServicePending"},
		"generated endpoint was never published": {Facts{LoadBalancer: lb(up), Endpoints: []ClusterEndpoint{lacking(false), mirror(FromLoadBalancer)}}, HostPort{}, HostPort{}, HostPort{}, "ServicePending"},
		"partial endpoint":                       {Facts{Cluster: HostPort{Host: "192.0.2.7"}, LoadBalancer: lb(up), Endpoints: []ClusterEndpoint{lacking(false)}}, HostPort{Host: "192.0.2.7"}, HostPort{}, HostPort{}, "EndpointIncomplete,ServicePending"},
		"InfraCluster requires the endpoint":     {Facts{Cluster: test, InfraCluster: metal, Endpoints: []ClusterEndpoint{lacking(false)}}, test, test, HostPort{}, "ServicePending"},
		"unresolved endpoint is primary":         {Facts{Endpoints: []ClusterEndpoint{lacking(true), other(false)}}, HostPort{}, HostPort{}, HostPort{}, "ServicePending"},
		"other endpoint is primary":              {Facts{Cluster: test, Endpoints: []ClusterEndpoint{lacking(false), other(true)}}, elb, HostPort{}, HostPort{}, ""},
		"neither endpoint is primary":            {Facts{Endpoints: []ClusterEndpoint{lacking(false), other(false)}}, HostPort{}, HostPort{}, HostPort{}, ReasonNoPrimary},
		"the Cluster is paused":                  {Facts{Still: "the Cluster is paused", Endpoints: []ClusterEndpoint{lacking(false)}}, HostPort{}, HostPort{}, HostPort{}, ""},
		"paused with a generated endpoint":       {Facts{Still: "the Cluster is paused", Cluster: test, Endpoints: []ClusterEndpoint{lacking(false), mirror(FromCluster)}}, test, test, HostPort{}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f, p := rest(t, c.facts)
			is(t, "the Cluster", f.Cluster, c.cluster)
			mirrored := HostPort{}
			if g := f.generated(); g != nil {
				mirrored = g.HostPort
			}
			is(t, "the generated ClusterEndpoint", mirrored, c.mirrored)
			if f.InfraCluster != nil {
				is(t, "the InfraCluster", f.InfraCluster.Endpoint, c.told)
			}
			is(t, "problems", strings.Join(reasons(p), ","), c.problems)
			if f.LoadBalancer != nil && !strings.Contains(p.Waits, "ClusterEndpoint a") {
				t.Errorf("wait reason = %q, want it to mention ClusterEndpoint a", p.Waits)
			}
		})
	}
}
