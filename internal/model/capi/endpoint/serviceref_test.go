package endpoint

import (
	"strings"
	"testing"
)

// If a ClusterEndpoint refers to a Service that has no address yet, the Cluster keeps its current
// endpoint. It does not switch to a LoadBalancer's endpoint.
func TestUnresolvedServiceReference(t *testing.T) {
	pending := &Problem{Reason: "ServicePending", Message: "it has no address yet: wait"}
	unresolved := func(primary bool) ClusterEndpoint {
		return ClusterEndpoint{Name: "a", Primary: primary, ServiceProblem: pending}
	}
	other := func(primary bool) ClusterEndpoint { return ClusterEndpoint{Name: "b", HostPort: elb, Primary: primary} }
	mirror := func(s Source) ClusterEndpoint {
		return ClusterEndpoint{Name: "my-cluster", HostPort: test, Generated: true, Source: s}
	}
	metal := &InfraCluster{Group: infrastructure, Kind: "Metal3Cluster", Name: "my-cluster"}
	for name, c := range map[string]struct {
		facts             Input
		cluster, mirrored HostPort
		infraEndpoint     HostPort
		problems          string
	}{
		"no other endpoint":                      {Input{Endpoints: []ClusterEndpoint{unresolved(false)}}, HostPort{}, HostPort{}, HostPort{}, "ServicePending"},
		"programmed LoadBalancer":                {Input{LoadBalancer: lb(up), Endpoints: []ClusterEndpoint{unresolved(false)}}, HostPort{}, HostPort{}, HostPort{}, "ServicePending"},
		"Cluster has an endpoint":                {Input{Cluster: test, Endpoints: []ClusterEndpoint{unresolved(false)}}, test, test, HostPort{}, "ServicePending"},
		"Cluster has an endpoint in use":         {Input{Cluster: test, InUse: true, Endpoints: []ClusterEndpoint{unresolved(false)}}, test, test, HostPort{}, "ServicePending"},
		"Cluster endpoint was cleared":           {Input{Endpoints: []ClusterEndpoint{unresolved(false), mirror(FromCluster)}}, test, test, HostPort{}, "ServicePending"},
		"generated endpoint was never published": {Input{LoadBalancer: lb(up), Endpoints: []ClusterEndpoint{unresolved(false), mirror(FromLoadBalancer)}}, HostPort{}, HostPort{}, HostPort{}, "ServicePending"},
		"partial endpoint":                       {Input{Cluster: HostPort{Host: "192.0.2.7"}, LoadBalancer: lb(up), Endpoints: []ClusterEndpoint{unresolved(false)}}, HostPort{Host: "192.0.2.7"}, HostPort{}, HostPort{}, "EndpointIncomplete,ServicePending"},
		"InfraCluster requires the endpoint":     {Input{Cluster: test, InfraCluster: metal, Endpoints: []ClusterEndpoint{unresolved(false)}}, test, test, HostPort{}, "ServicePending"},
		"unresolved endpoint is primary":         {Input{Endpoints: []ClusterEndpoint{unresolved(true), other(false)}}, HostPort{}, HostPort{}, HostPort{}, "ServicePending"},
		"other endpoint is primary":              {Input{Cluster: test, Endpoints: []ClusterEndpoint{unresolved(false), other(true)}}, elb, HostPort{}, HostPort{}, ""},
		"neither endpoint is primary":            {Input{Endpoints: []ClusterEndpoint{unresolved(false), other(false)}}, HostPort{}, HostPort{}, HostPort{}, ReasonNoPrimary},
		"the Cluster is paused":                  {Input{PauseReason: "the Cluster is paused", Endpoints: []ClusterEndpoint{unresolved(false)}}, HostPort{}, HostPort{}, HostPort{}, ""},
		"paused with a generated endpoint":       {Input{PauseReason: "the Cluster is paused", Cluster: test, Endpoints: []ClusterEndpoint{unresolved(false), mirror(FromCluster)}}, test, test, HostPort{}, ""},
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
			if f.LoadBalancer != nil && !strings.Contains(p.WaitReason, "ClusterEndpoint a") {
				t.Errorf("wait reason = %q, want it to mention ClusterEndpoint a", p.WaitReason)
			}
		})
	}
}
