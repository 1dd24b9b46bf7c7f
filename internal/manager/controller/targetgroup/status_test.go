package targetgroup

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// With externalTrafficPolicy Local, Nodes without a Pod fail the Service's health check by design.
// That must not mark them unhealthy in the shared TargetGroup.
func TestLoadBalancerHealthCheckDoesNotAffectGroup(t *testing.T) {
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "nodes-0", UID: "g"}}
	g.Spec.HealthCheck = &clusterv1.HealthCheck{Type: clusterv1.HealthCheckHTTP, Port: 10256, Path: "/healthz"}
	g.Spec.Targets = []v1alpha1.Target{{Name: "n1", UID: "u1", Addresses: []string{"10.0.0.1"}}, {Name: "n2", UID: "u2", Addresses: []string{"10.0.0.2"}}}
	fails := func(uid, address, check string) v1alpha1.ReportedTarget {
		return v1alpha1.ReportedTarget{TargetGroup: "nodes-0", GroupUID: "g", TargetUID: uid, Address: address, Check: check, State: v1alpha1.ReportedUnhealthy}
	}
	for _, c := range []struct {
		name    string
		members []v1alpha1.ReportedTarget
		want    string
	}{
		{"no local Pods", []v1alpha1.ReportedTarget{fails("u1", "10.0.0.1", "HTTP:32000/healthz"), fails("u2", "10.0.0.2", "HTTP:32000/healthz")}, "2/2"},
		{"one Node down", []v1alpha1.ReportedTarget{fails("u1", "10.0.0.1", "HTTP:10256/healthz"), fails("u1", "10.0.0.1", "HTTP:32000/healthz")}, "1/2"},
	} {
		r := &v1alpha1.ProxyReport{Targets: c.members}
		s := buildStatus(statusInputs{group: g, proxies: []*proxystate.Proxy{{Name: "edge-1", Live: true, Reports: map[string]*v1alpha1.ProxyReport{"prod": r}}}, now: metav1.Now()})
		healthy := meta.IsStatusConditionTrue(s.Conditions, v1alpha1.ConditionHealthy)
		if s.TargetSummary != c.want || healthy != (c.want == "2/2") {
			t.Errorf("%s: %s, %+v", c.name, s.TargetSummary, s)
		}
	}
}

func TestForbiddenTargetIsNotAFailedHealthCheck(t *testing.T) {
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "nodes-0", UID: "g"}}
	g.Spec.Targets = []v1alpha1.Target{{Name: "n1", UID: "u1", Addresses: []string{"10.0.0.1"}}}
	r := &v1alpha1.ProxyReport{Targets: []v1alpha1.ReportedTarget{{GroupUID: "g", TargetUID: "u1", Check: lb.PolicyCheck, State: v1alpha1.ReportedUnhealthy, Message: "it is in use"}}}
	s := buildStatus(statusInputs{group: g, proxies: []*proxystate.Proxy{{Name: "edge-1", Live: true, Reports: map[string]*v1alpha1.ProxyReport{"prod": r}}}, now: metav1.Now()})
	healthy := meta.FindStatusCondition(s.Conditions, v1alpha1.ConditionHealthy)
	if healthy.Reason != clusterv1.ReasonTargetNotAllowed || len(s.Targets) != 1 || s.Targets[0].Message != "On proxy edge-1, it is in use." {
		t.Errorf("got status %+v", s)
	}
}
