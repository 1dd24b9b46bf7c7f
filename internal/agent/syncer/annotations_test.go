package syncer

import (
	"maps"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/skew"
)

func TestOnlyOwnedAnnotationsAreCleared(t *testing.T) {
	type annotations = map[string]string
	consent := func(value string) annotations { return annotations{v1alpha1.AnnotationMultiCluster: value} }

	for name, c := range map[string]struct {
		current, desired, wantApplied annotations
		wantMatch                     bool
	}{
		"unchanged":       {current: consent("web"), desired: consent("web"), wantApplied: consent("web"), wantMatch: true},
		"added":           {desired: consent("web"), wantApplied: consent("web")},
		"changed":         {current: consent("web"), desired: consent("shop"), wantApplied: consent("shop")},
		"withdrawn":       {current: consent("web"), wantApplied: consent("")},
		"already cleared": {current: consent(""), wantMatch: true},
		"not owned":       {current: annotations{"example.com/note": "x"}, wantMatch: true},
	} {
		current := LoadBalancer("web", c.current, clusterv1.LoadBalancerSpec{})
		desired := LoadBalancer("web", c.desired, clusterv1.LoadBalancerSpec{})

		if got := Matches(current, desired); got != c.wantMatch {
			t.Errorf("%s: Matches() = %t, want %t", name, got, c.wantMatch)
		}
		if got := annotationsToApply(current, desired); !maps.Equal(got, c.wantApplied) {
			t.Errorf("%s: annotationsToApply() = %v, want %v", name, got, c.wantApplied)
		}
	}
}

func TestObjectsAreMarkedWhileAgentLacksTenantSetting(t *testing.T) {
	const mark = "spec.future of the Tenant"
	newer := &v1alpha1.Tenant{}
	skew.SetUnknown(newer, skew.Unknown{Required: "spec.future"})
	marked := LoadBalancer("web", map[string]string{v1alpha1.AnnotationAgentLacks: mark}, clusterv1.LoadBalancerSpec{})

	for name, c := range map[string]struct {
		tenant  *v1alpha1.Tenant
		current *clusterv1.LoadBalancer
		want    string
	}{
		"unknown setting":     {tenant: newer, want: mark},
		"setting was removed": {tenant: &v1alpha1.Tenant{}, current: marked},
		"Tenant is not read":  {current: marked, want: mark},
	} {
		w := NewWriter(&Env{Defaults: fixedTenant{tenant: c.tenant}})
		desired := LoadBalancer("web", nil, clusterv1.LoadBalancerSpec{})
		got := skew.AgentLacks(w.withVersionAnnotations(Change{Desired: desired, Current: c.current}))
		if got != c.want || len(desired.Annotations) > 0 {
			t.Errorf("%s: got the mark %q and the original annotations %v, want %q and none", name, got, desired.Annotations, c.want)
		}
	}
}

func TestWriterRewritesObjectOncePerVersion(t *testing.T) {
	w := NewWriter(&Env{})
	current := LoadBalancer("web", nil, clusterv1.LoadBalancerSpec{})
	current.ResourceVersion = "1"
	skew.SetUnknown(current, skew.Unknown{Required: "spec.future", InSpec: true})
	if !w.needsRewrite(current) {
		t.Error("an object with an unknown field is not rewritten")
	}

	w.rewritten.Store(idOf(current), current.ResourceVersion)
	if w.needsRewrite(current) {
		t.Error("a rewrite that changed nothing is repeated")
	}

	current.ResourceVersion = "2"
	if !w.needsRewrite(current) {
		t.Error("a later version of the object is not rewritten")
	}
}
