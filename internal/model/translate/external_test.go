package translate

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// A class for an externally managed load balancer accepts only Machine targets and no traffic
// settings.
func TestValidateExternalBackend(t *testing.T) {
	type spec = clusterv1.LoadBalancerSpec
	for name, c := range map[string]struct {
		change func(*spec)
		tenant *v1alpha1.Tenant
		field  string
		effect lb.Effect
	}{
		"Machines":           {},
		"TargetGroups":       {change: func(s *spec) { s.ClusterName = "" }, field: "spec.targetKind", effect: lb.Rejected},
		"Nodes":              {change: func(s *spec) { s.ClusterName, s.TargetKind = "", &clusterv1.KindReference{Kind: "Node"} }, field: "spec.targetKind", effect: lb.Rejected},
		"Tenant namespace":   {tenant: &v1alpha1.Tenant{}, field: "spec.targetKind", effect: lb.Rejected},
		"sources":            {change: func(s *spec) { s.SourceRanges = []string{"10.0.0.0/8"} }, field: "spec.sourceRanges", effect: lb.Rejected},
		"the PROXY protocol": {change: func(s *spec) { s.ProxyProtocol = "V2" }, field: "spec.proxyProtocol", effect: lb.Rejected},
		"a check":            {change: func(s *spec) { s.HealthCheck = &clusterv1.HealthCheck{Type: "TCP"} }, field: "spec.healthCheck", effect: lb.Degraded},
		"drain timeout":      {change: func(s *spec) { s.DrainTimeout = duration(1) }, field: "spec.drainTimeout", effect: lb.Degraded},
		"an address":         {change: func(s *spec) { s.Addresses = []string{"192.0.2.1"} }, field: "spec.addresses", effect: lb.Degraded},
		"session affinity":   {change: func(s *spec) { s.SessionAffinity = clusterv1.SessionAffinityClientIP }, field: "spec.sessionAffinity", effect: lb.Degraded},
	} {
		l, class := validLoadBalancer(), validClass()
		class.Spec = v1alpha1.LoadBalancerClassSpec{HooksOnly: &v1alpha1.ClassHooksOnly{InfrastructureRef: clusterv1.ObjectReference{Kind: "F5Pool", Name: "x"}}}
		l.Spec = spec{ClassName: class.Name, ClusterName: "prod", Ports: l.Spec.Ports}
		if c.change != nil {
			c.change(&l.Spec)
		}
		found := c.field == ""
		for _, p := range Validate(l, class, c.tenant) {
			found = found || p.Field == c.field && p.Effect == c.effect
			if p.Field != c.field {
				t.Errorf("%s: %+v", name, p)
			}
		}
		if !found {
			t.Errorf("%s: no problem reported for %s", name, c.field)
		}
		if belongsToPool(l, class, "edge") {
			t.Errorf("%s: belongsToPool = true, want false", name)
		}
	}
	class := &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{HooksOnly: &v1alpha1.ClassHooksOnly{}, AddressPools: []string{"x"}, Defaults: &v1alpha1.ClassDefaults{}}}
	if p := ValidateClass(class); len(p) != 2 || p[0].Effect != lb.Degraded || p[1].Effect != lb.Degraded {
		t.Errorf("%+v", p)
	}
}
