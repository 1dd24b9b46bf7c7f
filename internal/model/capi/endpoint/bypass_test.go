package endpoint

import (
	"slices"
	"strings"
	"testing"
)

func TestBypassIsReported(t *testing.T) {
	serving := func(l *LoadBalancer) {
		up(l)
		l.Addresses = []string{vip.Host}
	}
	for name, c := range map[string]struct {
		kind, version string
		spec          map[string]any
		endpoint      HostPort
		// fix is part of the expected message, or "" if the LoadBalancer is not bypassed.
		fix string
	}{
		"KubeVirt":          {kind: "KubevirtCluster", endpoint: infra, fix: "controlPlaneServiceTemplate"},
		"Docker":            {kind: "DockerCluster", endpoint: infra, fix: "paused"},
		"OpenStack v1beta1": {kind: "OpenStackCluster", version: "v1beta1", endpoint: infra, fix: "with spec.disableAPIServerFloatingIP=true in"},
		"OpenStack v1beta2": {kind: "OpenStackCluster", version: "v1beta2", endpoint: infra, fix: "with spec.apiServer.enableFloatingIP=false in"},
		"OpenStack with Octavia": {
			kind:    "OpenStackCluster",
			version: "v1beta2",
			spec: map[string]any{"apiServer": map[string]any{
				"enableFloatingIP":    false,
				"managedLoadBalancer": map[string]any{"enabled": true},
			}},
			endpoint: infra,
			fix:      "with spec.apiServer.managedLoadBalancer.enabled=false in",
		},
		"DNS name of an unknown kind": {kind: "FooCluster", endpoint: elb, fix: "create a ClusterEndpoint"},
		"user's other address":        {kind: "VSphereCluster", endpoint: infra, fix: "spec.addresses"},
		"user's DNS name":             {kind: "Metal3Cluster", endpoint: test},
		"the LoadBalancer's address":  {kind: "FooCluster", endpoint: HostPort{vip.Host, 443}},
	} {
		t.Run(name, func(t *testing.T) {
			f, p := converge(t, Input{
				Cluster:      c.endpoint,
				LoadBalancer: lb(serving),
				InfraCluster: &InfraCluster{Group: infrastructure, Kind: c.kind, Version: c.version, Spec: c.spec, Endpoint: c.endpoint},
			})

			at := slices.Index(reasons(p), ReasonLoadBalancerBypassed)
			assertEqual(t, "bypassed", at >= 0, c.fix != "")
			assertEqual(t, "the LoadBalancer adopted the endpoint", f.LoadBalancer.Spec == c.endpoint, c.fix == "")
			if at >= 0 && !strings.Contains(p.Problems[at].Message, c.fix) {
				t.Errorf("message %q does not contain %q", p.Problems[at].Message, c.fix)
			}

			// A user's ClusterEndpoint confirms the endpoint.
			f.Endpoints = append(f.Endpoints, ClusterEndpoint{Name: "mine", HostPort: c.endpoint})
			_, p = converge(t, f)
			assertEqual(t, "bypassed despite a ClusterEndpoint", slices.Contains(reasons(p), ReasonLoadBalancerBypassed), false)
		})
	}
}

func TestHostedControlPlaneBypassesLoadBalancer(t *testing.T) {
	_, p := converge(t, Input{Cluster: test, ControlPlane: test, LoadBalancer: lb(up)})
	assertEqual(t, "problems", reasons(p), []string{ReasonLoadBalancerBypassed})
}

func TestAdviceForAWSClusterWarnsAboutMachines(t *testing.T) {
	for reason, c := range map[string]struct{ cluster, infraCluster HostPort }{
		ReasonInfraManagesEndpoint: {cluster: vip},
		ReasonLoadBalancerBypassed: {cluster: elb, infraCluster: elb},
	} {
		p := Decide(Input{
			Cluster:      c.cluster,
			LoadBalancer: lb(up),
			InfraCluster: &InfraCluster{Group: infrastructure, Kind: "AWSCluster", Endpoint: c.infraCluster},
		})

		at := slices.Index(reasons(p), reason)
		if at < 0 || !strings.Contains(p.Problems[at].Message, "creates no Machines") {
			t.Errorf("got %+v, want %s with a warning about Machines", p.Problems, reason)
		}
	}
}
