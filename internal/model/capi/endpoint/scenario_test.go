package endpoint

import (
	"reflect"
	"testing"
)

var (
	test  = HostPort{"test.example.com", 443}
	vip   = HostPort{"192.0.2.7", 6443}
	elb   = HostPort{"my-cluster-1234567890.region.elb.amazonaws.com", 1234}
	infra = HostPort{"10.40.85.102", 1234}
)

// applyPlan simulates the controller's writes.
func applyPlan(f Input, p Plan) Input {
	if p.Cluster.IsComplete() {
		f.Cluster = p.Cluster
	}
	kept := f.explicit()
	if g := p.Generated; g != nil {
		kept = append(kept, ClusterEndpoint{Name: "my-cluster", HostPort: g.HostPort, Generated: true, Source: g.Source, Published: g.Equivalent(f.Cluster)})
	}
	f.Endpoints = kept
	if p.InfraCluster.IsComplete() {
		i := *f.InfraCluster
		i.Endpoint, f.InfraCluster = p.InfraCluster, &i
	}
	if p.LoadBalancer.IsComplete() || p.Provider.IsComplete() {
		l := *f.LoadBalancer
		if p.LoadBalancer.IsComplete() {
			l.Spec = p.LoadBalancer
		}
		if p.Provider.IsComplete() {
			v := *l.Provider
			v.Spec, l.Provider = p.Provider, &v
		}
		f.LoadBalancer = &l
	}
	return f
}

// converge applies plans until the state stops changing.
func converge(t testing.TB, f Input) (Input, Plan) {
	t.Helper()
	for range 6 {
		p := Decide(f)
		next := applyPlan(f, p)
		if reflect.DeepEqual(next, f) {
			return f, p
		}
		f = next
	}
	t.Fatalf("plan did not converge: input %+v, plan %+v", f, Decide(f))
	return f, Plan{}
}

func reasons(p Plan) []string {
	var out []string
	for _, x := range p.Problems {
		out = append(out, x.Reason)
	}
	return out
}

func lb(change ...func(*LoadBalancer)) *LoadBalancer {
	l := &LoadBalancer{Name: "my-cluster-control-plane-lb"}
	for _, f := range change {
		f(l)
	}
	return l
}

func allocated(l *LoadBalancer) { l.Allocated = vip }
func up(l *LoadBalancer)        { l.Allocated, l.Programmed = vip, true }
func provided(l *LoadBalancer)  { l.Provider = &Provider{} }
func spec(h HostPort) func(*LoadBalancer) {
	return func(l *LoadBalancer) { l.Spec = h }
}

func assertEqual(t *testing.T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

// These are the three Cluster scenarios of the Cluster API load balancer proposal.
func TestClusterScenarios(t *testing.T) {
	t.Run("externally managed endpoint and control plane", func(t *testing.T) {
		// A Cluster with an endpoint and no LoadBalancer is not modified.
		f, p := converge(t, Input{Cluster: test, InUse: true})
		assertEqual(t, "the Cluster", f.Cluster, test)
		assertEqual(t, "the ClusterEndpoint", *p.Generated, Generated{test, FromCluster})
		assertEqual(t, "problems", reasons(p), []string(nil))
	})
	t.Run("externally managed endpoint", func(t *testing.T) {
		// A LoadBalancer without an endpoint gets the Cluster's endpoint.
		f, p := converge(t, Input{Cluster: test, LoadBalancer: lb(up)})
		assertEqual(t, "the LoadBalancer", f.LoadBalancer.Spec, test)
		assertEqual(t, "the Cluster", f.Cluster, test)
		assertEqual(t, "the ClusterEndpoint", *p.Generated, Generated{test, FromCluster})
		// It is a conflict if the LoadBalancer's endpoint differs from the Cluster's.
		f, p = converge(t, Input{Cluster: test, LoadBalancer: lb(up, spec(elb))})
		assertEqual(t, "problems", reasons(p), []string{ReasonEndpointConflict})
		assertEqual(t, "the Cluster", f.Cluster, test)
		assertEqual(t, "the LoadBalancer", f.LoadBalancer.Spec, elb)
		// The LoadBalancer does not conflict with the Cluster if it spells the same endpoint
		// differently, or lists the Cluster's endpoint as an alternate.
		_, p = converge(t, Input{Cluster: test, LoadBalancer: lb(up, spec(HostPort{"TEST.example.com.", 443}))})
		assertEqual(t, "problems", reasons(p), []string(nil))
		_, p = converge(t, Input{Cluster: test, LoadBalancer: lb(up, spec(elb), func(l *LoadBalancer) { l.Alternates = []HostPort{test} })})
		assertEqual(t, "problems", reasons(p), []string(nil))
	})
	t.Run("Cluster API managed endpoint", func(t *testing.T) {
		// The Cluster gets no endpoint until the LoadBalancer is programmed.
		f, p := converge(t, Input{LoadBalancer: lb()})
		assertEqual(t, "the Cluster", f.Cluster, HostPort{})
		assertEqual(t, "wait reason", p.WaitReason, "LoadBalancer my-cluster-control-plane-lb has no address yet")
		f, p = converge(t, Input{LoadBalancer: lb(allocated)})
		assertEqual(t, "the Cluster", f.Cluster, HostPort{})
		assertEqual(t, "wait reason", p.WaitReason, "LoadBalancer my-cluster-control-plane-lb is not programmed yet")
		// The Cluster gets the endpoint once the LoadBalancer is programmed, even without healthy
		// targets.
		f, p = converge(t, Input{LoadBalancer: lb(up)})
		assertEqual(t, "the Cluster", f.Cluster, vip)
		assertEqual(t, "the LoadBalancer", f.LoadBalancer.Spec, vip)
		assertEqual(t, "the ClusterEndpoint", *p.Generated, Generated{vip, FromLoadBalancer})
		assertEqual(t, "wait reason", p.WaitReason, "")
	})
}

// These two scenarios come from the Cluster API load balancer proposal.
func TestLoadBalancerScenarios(t *testing.T) {
	t.Run("externally managed endpoint", func(t *testing.T) {
		// The provider must not create the load balancer until the Cluster's endpoint is copied to the
		// provider object.
		f := Input{Cluster: test, LoadBalancer: lb(provided)}
		p := Decide(f)
		assertEqual(t, "ProviderMayStart", p.ProviderMayStart, false)
		assertEqual(t, "the provider object", p.Provider, test)
		f, p = converge(t, f)
		assertEqual(t, "ProviderMayStart", p.ProviderMayStart, true)
		assertEqual(t, "the provider object", f.LoadBalancer.Provider.Spec, test)
		// The controller overwrites the provider object's endpoint with the LoadBalancer's endpoint,
		// but only before the external load balancer is created.
		f.LoadBalancer.Provider = &Provider{Spec: elb}
		f, _ = converge(t, f)
		assertEqual(t, "the provider object", f.LoadBalancer.Provider.Spec, test)
		f.LoadBalancer.Provider = &Provider{Spec: elb, Exists: true}
		f, p = converge(t, f)
		assertEqual(t, "the provider object", f.LoadBalancer.Provider.Spec, elb)
		assertEqual(t, "problems", reasons(p), []string{ReasonLBMatchesConfig})
	})
	t.Run("provider managed endpoint", func(t *testing.T) {
		f, p := converge(t, Input{LoadBalancer: lb(provided)})
		assertEqual(t, "ProviderMayStart", p.ProviderMayStart, true)
		assertEqual(t, "the Cluster", f.Cluster, HostPort{})
		f.LoadBalancer = lb(func(l *LoadBalancer) {
			l.Allocated, l.Programmed, l.Provider = elb, true, &Provider{Spec: elb, Exists: true}
		})
		f, p = converge(t, f)
		assertEqual(t, "the Cluster", f.Cluster, elb)
		assertEqual(t, "the LoadBalancer", f.LoadBalancer.Spec, elb)
		assertEqual(t, "problems", reasons(p), []string(nil))
	})
}
