package proxy

import (
	"net/netip"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestDirectForwardingCondition(t *testing.T) {
	const (
		probing     = clusterv1.ReasonProbingDirectForwarding
		unavailable = clusterv1.ReasonDirectForwardingUnavailable
		blocked     = clusterv1.ReasonDirectForwardingBlocked
		fine        = clusterv1.ReasonAsExpected
	)
	reporting := func(reasons ...string) *proxystate.Proxy {
		report := &v1alpha1.ProxyReport{}
		for _, reason := range reasons {
			report.Degraded = append(report.Degraded, v1alpha1.FrontendProblem{LoadBalancer: "web", Problem: v1alpha1.Problem{Reason: reason, Message: "cause"}})
		}
		return &proxystate.Proxy{
			Live: true, Renewed: true, Reported: true, ReportsCurrent: true,
			Subnets: []proxystate.Subnet{{Prefix: netip.MustParsePrefix("192.0.2.0/24")}},
			Reports: map[string]*v1alpha1.ProxyReport{"prod": report},
		}
	}
	restarting, elsewhere, full := reporting(), reporting(unavailable), reporting()
	restarting.Restarting = true
	elsewhere.Subnets[0].Prefix = netip.MustParsePrefix("198.51.100.0/24")
	full.Reports["prod"].Degraded = make([]v1alpha1.FrontendProblem, maxReportedProblems)

	for name, c := range map[string]struct {
		other            *proxystate.Proxy
		change           func(*evaluation)
		reason, degraded string
	}{
		"passed":          {other: reporting(), reason: fine, degraded: fine},
		"probing":         {other: reporting(probing), reason: probing, degraded: fine},
		"restarting":      {other: restarting, reason: probing, degraded: fine},
		"full report":     {other: full, reason: probing, degraded: fine},
		"failed":          {other: reporting(unavailable), reason: unavailable, degraded: fine},
		"another warning": {other: reporting(clusterv1.ReasonNoHealthyTargets, unavailable), reason: unavailable, degraded: clusterv1.ReasonNoHealthyTargets},
		"blocked":         {other: reporting(unavailable, blocked), reason: blocked, degraded: fine},
		"another subnet":  {other: elsewhere, reason: fine, degraded: fine},
		"direct with NAT": {other: reporting(unavailable), reason: unavailable, degraded: unavailable, change: func(f *evaluation) {
			f.LoadBalancer.Spec.Forwarding = clusterv1.ForwardingDirect
		}},
		"forbidden": {other: reporting(), reason: clusterv1.ReasonNotSupported, degraded: fine, change: func(f *evaluation) {
			f.Class.Spec.Proxy.SourceIP = v1alpha1.SourceIPMasquerade
		}},
		"other backend": {other: reporting(), reason: clusterv1.ReasonNotSupported, degraded: fine, change: func(f *evaluation) {
			f.Class.Spec = v1alpha1.LoadBalancerClassSpec{Service: &v1alpha1.ClassService{}}
		}},
		"host address": {other: reporting(), reason: clusterv1.ReasonNotSupported, degraded: fine, change: func(f *evaluation) {
			f.allocation.Entries[0].Address = netip.IPv4Unspecified()
			f.hosts = []clusterv1.LoadBalancerAddress{statusAddress(netip.MustParseAddr("192.0.2.1"), "hosts")}
		}},
	} {
		f := healthy()
		f.LoadBalancer.Spec.Forwarding = clusterv1.ForwardingProbeDirect
		f.Class = &v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{}}}
		if c.change != nil {
			c.change(&f)
		}
		pool := []*proxystate.Proxy{reporting(), c.other}
		f.alreadyProgrammed, f.programmed = true, proxystate.EvaluateProgrammed("prod", "web", proxystate.Vector{}, pool)

		s := f.status()
		f.setDirect(&s, pool)
		all := backend.Describe(&f.Request, s).Conditions
		direct := meta.FindStatusCondition(all, clusterv1.ConditionDirectForwarding)
		degraded := meta.FindStatusCondition(all, clusterv1.ConditionDegraded)
		if direct.Reason != c.reason || (direct.Status == metav1.ConditionTrue) != (c.reason == fine) || degraded.Reason != c.degraded {
			t.Errorf("%s: got %v and %v, want the reasons %s and %s", name, direct, degraded, c.reason, c.degraded)
		}
	}
}
