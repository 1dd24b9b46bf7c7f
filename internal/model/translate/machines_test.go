package translate

import (
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/targetstate"
)

// A LoadBalancer can select Machines only if no Tenant owns its namespace. In a Tenant's namespace,
// validation reports that the Machine fields are ignored.
func TestMachines(t *testing.T) {
	for name, c := range map[string]struct {
		lb     func(*clusterv1.LoadBalancerSpec)
		class  func(*v1alpha1.LoadBalancerClass) *v1alpha1.LoadBalancerClass
		tenant *v1alpha1.Tenant
		yes    bool
		fields []string
	}{
		"by the Cluster's name": {yes: true},
		"by a label": {yes: true, lb: func(s *clusterv1.LoadBalancerSpec) {
			s.ClusterName, s.Selector.MatchLabels[clusterv1.ClusterNameLabel] = "", "prod"
		}},
		"Tenant namespace": {tenant: &v1alpha1.Tenant{}, fields: []string{"spec.addressTypes", "spec.machineHooks", "spec.targetKind"}},
		"Service backend":  {yes: true, class: withServiceBackend, lb: func(s *clusterv1.LoadBalancerSpec) { s.DrainTimeout = duration(time.Hour) }},
		"by a provider":    {yes: true, class: withTemplate("infrastructure.cluster.x-k8s.io", "FooLoadBalancerTemplate")},
		"by a reference": {yes: true, class: func(*v1alpha1.LoadBalancerClass) *v1alpha1.LoadBalancerClass { return nil }, lb: func(s *clusterv1.LoadBalancerSpec) {
			s.ClassName, s.InfrastructureRef = "", &clusterv1.ObjectReference{APIGroup: "infrastructure.cluster.x-k8s.io", Kind: "FooLoadBalancer", Name: "x"}
		}},
		"TargetGroups": {lb: func(s *clusterv1.LoadBalancerSpec) { s.ClusterName = "" }, fields: []string{"spec.addressTypes", "spec.machineHooks"}},
	} {
		l, class := validLoadBalancer(), validClass()
		l.Spec.ClusterName, l.Spec.MachineHooks, l.Spec.AddressTypes = "prod", &clusterv1.MachineHooks{}, []string{"InternalIP"}
		if c.lb != nil {
			c.lb(&l.Spec)
		}
		if c.class != nil {
			class = c.class(class)
		}
		if kind, _ := ResolvedKind(l, class, c.tenant); (kind == targetstate.Machines) != c.yes {
			t.Errorf("%s: %q", name, kind)
		}
		problems := Validate(l, class, c.tenant)
		var fields []string
		for _, p := range problems {
			fields = append(fields, p.Field)
			if p.Reason != clusterv1.ReasonNotSupported {
				t.Errorf("%s: %+v", name, p)
			}
		}
		if !slices.Equal(fields, c.fields) {
			t.Errorf("%s: %+v", name, problems)
		}
	}
}

func TestFrontendNamesTargetThatCanClaimItsAddress(t *testing.T) {
	objects := directObjects()
	b := builderServing(objects)

	for _, step := range []struct {
		virtualIPs  []string
		want        string
		wantProblem bool
	}{
		{virtualIPs: []string{"192.0.2.7"}, want: "node"},
		{virtualIPs: []string{"192.0.2.8"}},
		{virtualIPs: []string{"192.0.2.7/32"}, wantProblem: true},
		{virtualIPs: []string{"2001:db8::7", "192.0.2.7"}, want: "node"},
		{},
	} {
		group := objects.TargetGroups[0].DeepCopy()
		group.Spec.Targets[0].VirtualIPs = step.virtualIPs
		b.Set(group)

		shop := b.Config().Tenants["shop"]
		if got := shop.Frontends[0].PreviousHolder; got != step.want {
			t.Errorf("%q: got the holder %q, want %q", step.virtualIPs, got, step.want)
		}
		if got := shop.Problems; (len(got) > 0) != step.wantProblem {
			t.Errorf("%q: got the problems %v, want one: %t", step.virtualIPs, got, step.wantProblem)
		}
	}
}
