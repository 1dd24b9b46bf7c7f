package targetgroup

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestMachineIsActiveIfHealthyOnAnyProxy(t *testing.T) {
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "g", UID: "g", Labels: map[string]string{v1alpha1.LabelGeneratedFrom: "Machine"}}}
	g.Spec.Targets = []v1alpha1.Target{{Name: "a", UID: "a", Addresses: []string{"10.0.0.1"}}}
	proxy := func(name string, applied proxystate.Version, expected ...v1alpha1.ReportedState) *proxystate.Proxy {
		r := &v1alpha1.ProxyReport{}
		for _, s := range expected {
			r.Targets = append(r.Targets, v1alpha1.ReportedTarget{TargetGroup: "g", GroupUID: "g", TargetUID: "a", Address: "10.0.0.1", Check: "TCP:6443", State: s})
		}
		return &proxystate.Proxy{Name: name, Live: true, Renewed: true, Reported: true, ReportsCurrent: true, Applied: proxystate.Vector{proxystate.TargetGroups: applied}, Reports: map[string]*v1alpha1.ProxyReport{"prod": r}}
	}
	for name, c := range map[string]struct {
		proxies     []*proxystate.Proxy
		state, says string
	}{
		"no proxy":             {nil, adding, "No running proxy"},
		"not applied":          {[]*proxystate.Proxy{proxy("p", 6)}, adding, "yet"},
		"not checked":          {[]*proxystate.Proxy{proxy("p", 7, v1alpha1.ReportedUnchecked)}, adding, "yet"},
		"applied and healthy":  {[]*proxystate.Proxy{proxy("p", 7)}, "", ""},
		"fails":                {[]*proxystate.Proxy{proxy("p", 7, v1alpha1.ReportedUnhealthy)}, unhealthy, "p:"},
		"healthy on one proxy": {[]*proxystate.Proxy{proxy("p", 7, v1alpha1.ReportedUnhealthy), proxy("q", 7)}, "", ""},
		"one proxy lags":       {[]*proxystate.Proxy{proxy("p", 6), proxy("q", 7)}, "", ""},
	} {
		s := buildStatus(statusInputs{group: g, version: 9, targetVersions: map[string]proxystate.Version{"a": 7}, proxies: c.proxies, now: metav1.Now()})
		got := v1alpha1.TargetStatus{}
		if len(s.Targets) == 1 {
			got = s.Targets[0]
		}
		if got.State != c.state || !strings.Contains(got.Message, c.says) || (s.TargetSummary == "1/1") != (c.state == "") {
			t.Errorf("%s: %s, %+v", name, s.TargetSummary, got)
		}
	}
}

func TestDelegatedGroupNeverReportsDrained(t *testing.T) {
	no := false
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "g", UID: "g"}}
	g.Spec.Targets = []v1alpha1.Target{
		{Name: "a", UID: "a", Addresses: []string{"10.0.0.1"}}, {Name: "b", UID: "b", Addresses: []string{"10.0.0.2"}, Ready: &no},
		{Name: "c", UID: "c", Addresses: []string{"10.0.0.3"}, State: v1alpha1.TargetDraining},
	}
	s := buildStatus(statusInputs{group: g, delegatedTo: "api", targetVersions: map[string]proxystate.Version{}, now: metav1.Now()})
	if len(s.Targets) != 2 || s.Targets[0].State != unhealthy || s.Targets[1].State != draining || !strings.Contains(s.Targets[1].Message, "LoadBalancer api") || s.TargetSummary != "1/3" {
		t.Errorf("%s: %+v", s.TargetSummary, s.Targets)
	}
}

// The controller records the resource version at which each target last changed. A change to one
// target must not advance the versions of the others, unless the controller missed a generation of
// the TargetGroup.
func TestTargetVersionsAreIndependent(t *testing.T) {
	r := &Reconciler{Versions: kube.NewVersions()}
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{UID: "g", Generation: 1, ResourceVersion: "5"}}
	has := func(version string, generation int64, targets ...v1alpha1.Target) map[string]proxystate.Version {
		g = g.DeepCopy()
		g.ResourceVersion, g.Generation, g.Spec.Targets = version, generation, targets
		return r.updateTargetVersions(g)
	}
	a, b := v1alpha1.Target{Name: "a", UID: "a", Addresses: []string{"10.0.0.1"}}, v1alpha1.Target{Name: "b", UID: "b", Addresses: []string{"10.0.0.2"}}
	leaves := a
	leaves.State = v1alpha1.TargetDraining
	for _, step := range []struct {
		what   string
		got    map[string]proxystate.Version
		wa, wb proxystate.Version
	}{
		{"a is added", has("5", 1, a), 5, 0},
		{"b is added", has("6", 2, a, b), 5, 6},
		{"a drains", has("7", 3, leaves, b), 7, 6},
		{"a status is written", has("8", 3, leaves, b), 7, 6},
		{"generations are missed", has("11", 6, leaves, b), 11, 11},
		{"b is removed", has("12", 7, leaves), 11, 0},
		{"b is added again", has("13", 8, leaves, b), 11, 13},
	} {
		if step.got["a"] != step.wa || step.got["b"] != step.wb {
			t.Errorf("%s: %v, want a at %d and b at %d", step.what, step.got, step.wa, step.wb)
		}
	}
	r.Forget(g)
	if len(r.targetVersions) > 0 {
		t.Errorf("got versions %v after Forget, want none", r.targetVersions)
	}
}
