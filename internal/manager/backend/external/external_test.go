package external

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"k8s.io/apimachinery/pkg/api/meta"
)

func TestExternalLoadBalancerIsReady(t *testing.T) {
	for host, want := range map[string]string{"": "", "192.0.2.200": "IP 192.0.2.200 IPv4", "api.example.com": "Hostname api.example.com "} {
		req := &backend.Request{LoadBalancer: &clusterv1.LoadBalancer{}, Class: &v1alpha1.LoadBalancerClass{}, Selection: backend.Selection{Groups: make([]v1alpha1.TargetGroup, 1)}}
		req.Resolved, req.Class.Spec.HooksOnly = targetstate.Machines, &v1alpha1.ClassHooksOnly{}
		req.LoadBalancer.Spec = clusterv1.LoadBalancerSpec{Role: clusterv1.RoleControlPlane, Endpoint: &clusterv1.Endpoint{Host: host, Port: 6443}}
		status, err := Backend{}.Ensure(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		s := backend.Describe(req, status)
		got := ""
		for _, a := range s.Addresses {
			got += string(a.Type) + " " + a.Value + " " + string(a.Family)
		}
		for _, c := range []string{clusterv1.ConditionAccepted, clusterv1.ConditionAddressAllocated, clusterv1.ConditionProgrammed, clusterv1.ConditionReady} {
			if !meta.IsStatusConditionTrue(s.Conditions, c) {
				t.Errorf("%q: %+v", host, s.Conditions)
			}
		}
		if got != want || meta.IsStatusConditionTrue(s.Conditions, clusterv1.ConditionDegraded) {
			t.Errorf("%q: %q, %+v", host, got, s.Conditions)
		}
	}
}
