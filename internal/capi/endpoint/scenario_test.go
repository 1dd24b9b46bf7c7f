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
func act(f Facts, p Plan) Facts {
	if p.Cluster.Whole() {
		f.Cluster = p.Cluster
	}
	kept := f.explicit()
	if g := p.Generated; g != nil {
		kept = append(kept, ClusterEndpoint{Name: "my-cluster", HostPort: g.HostPort, Generated: true, Source: g.Source, Surfaced: g.Same(f.Cluster)})
	}
	f.Endpoints = kept
	if p.InfraCluster.Whole() {
		i := *f.InfraCluster
		i.Endpoint, f.InfraCluster = p.InfraCluster, &i
	}
	if p.LoadBalancer.Whole() || p.Provider.Whole() {
		l := *f.LoadBalancer
		if p.LoadBalancer.Whole() {
			l.Spec = p.LoadBalancer
		}
		if p.Provider.Whole() {
			v := *l.Provider
			v.Spec, l.Provider = p.Provider, &v
		}
		f.LoadBalancer = &l
	}
	return f
}

// converge applies plans until the state stops changing.
func rest(t testing.TB, f Facts) (Facts, Plan) {
	t.Helper()
	for range 6 {
		p := Decide(f)
		next := act(f, p)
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

func granted(l *LoadBalancer)  { l.Granted = vip }
func up(l *LoadBalancer)       { l.Granted, l.Up = vip, true }
func provided(l *LoadBalancer) { l.Provider = &Provider{} }
func spec(h HostPort) func(*LoadBalancer) {
	return func(l *LoadBalancer) { l.Spec = h }
}

func is(t *testing.T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

// These are the three Cluster scenarios of the Cluster API load balancer proposal.
func TestClusterScenarios(t *testing.T) {
	t.Run("externally managed endpoint and control plane", func(t *testing.T) {
		// A Cluster with an endpoint and no LoadBalancer is not modified.
		f, p := rest(t, Facts{Cluster: test, InUse: true})
		is(t, "the Cluster", f.Cluster, test)
		is(t, "the ClusterEndpoint", *p.Generated, Generated{test, FromCluster})
		is(t, "problems", reasons(p), []string(nil))
	})
	t.Run("externally managed endpoint", func(t *testing.T) {
		// A LoadBalancer without an endpoint gets the Cluster's.
		f, p := rest(t, Facts{Cluster: test, LoadBalancer: lb(up)})
		is(t, "the LoadBalancer", f.LoadBalancer.Spec, test)
		is(t, "the Cluster", f.Cluster, test)
		is(t, "the ClusterEndpoint", *p.Generated, Generated{test, FromCluster})
		// A different endpoint on the LoadBalancer is a conflict.
		f, p = rest(t, Facts{Cluster: test, LoadBalancer: lb(up, spec(elb))})
		is(t, "problems", reasons(p), []string{ReasonEndpointConflict})
		is(t, "the Cluster", f.Cluster, test)
		is(t, "the LoadBalancer", f.LoadBalancer.Spec, elb)
		// An equivalent endpoint or a matching alternate endpoint is not a conflict.
		_, p = rest(t, Facts{Cluster: test, LoadBalancer: lb(up, spec(HostPort{"TEST.example.com.", 443}))})
		is(t, "problems", reasons(p), []string(nil))
		_, p = rest(t, Facts{Cluster: test, LoadBalancer: lb(up, spec(elb), func(l *LoadBalancer) { l.Alternates = []HostPort{test} })})
		is(t, "problems", reasons(p), []string(nil))
	})
	t.Run("Cluster API managed endpoint", func(t *testing.T) {
		// The Cluster gets no endpoint until the LoadBalancer is programmed.
		f, p := rest(t, Facts{LoadBalancer: lb()})
		is(t, "the Cluster", f.Cluster, HostPort{})
		is(t, "wait reason", p.Waits, "LoadBalancer my-cluster-control-plane-lb has no address yet")
		f, p = rest(t, Facts{LoadBalancer: lb(granted)})
		is(t, "the Cluster", f.Cluster, HostPort{})
		is(t, "wait reason", p.Waits, "LoadBalancer my-cluster-control-plane-lb is not programmed yet")
		// The endpoint is published as soon as the frontend exists, before any target is healthy.
		f, p = rest(t, Facts{LoadBalancer: lb(up)})
		is(t, "the Cluster", f.Cluster, vip)
		is(t, "the LoadBalancer", f.LoadBalancer.Spec, vip)
		is(t, "the ClusterEndpoint", *p.Generated, Generated{vip, FromLoadBalancer})
		is(t, "wait reason", p.Waits, "")
	})
}

// These are the two LoadBalancer scenarios of the Cluster API load balancer proposal.
func TestLoadBalancerScenarios(t *testing.T) {
	t.Run("externally managed endpoint", func(t *testing.T) {
		// The provider must not start before it has the user's endpoint.
		f := Facts{Cluster: test, LoadBalancer: lb(provided)}
		p := Decide(f)
		is(t, "ProviderMayStart", p.ProviderMayStart, false)
		is(t, "the provider object", p.Provider, test)
		f, p = rest(t, f)
		is(t, "ProviderMayStart", p.ProviderMayStart, true)
		is(t, "the provider object", f.LoadBalancer.Provider.Spec, test)
		// The LoadBalancer overrides the provider object until the external load balancer exists.
		f.LoadBalancer.Provider = &Provider{Spec: elb}
		f, _ = rest(t, f)
		is(t, "the provider object", f.LoadBalancer.Provider.Spec, test)
		f.LoadBalancer.Provider = &Provider{Spec: elb, Exists: true}
		f, p = rest(t, f)
		is(t, "the provider object", f.LoadBalancer.Provider.Spec, elb)
		is(t, "problems", reasons(p), []string{ReasonLBMatchesConfig})
	})
	t.Run("provider managed endpoint", func(t *testing.T) {
		f, p := rest(t, Facts{LoadBalancer: lb(provided)})
		is(t, "ProviderMayStart", p.ProviderMayStart, true)
		is(t, "the Cluster", f.Cluster, HostPort{})
		f.LoadBalancer = lb(func(l *LoadBalancer) { l.Granted, l.Up, l.Provider = elb, true, &Provider{Spec: elb, Exists: true} })
		f, p = rest(t, f)
		is(t, "the Cluster", f.Cluster, elb)
		is(t, "the LoadBalancer", f.LoadBalancer.Spec, elb)
		is(t, "problems", reasons(p), []string(nil))
	})
}
