package node_test

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/node"
)

func group(members int, notable ...v1alpha1.TargetStatus) *v1alpha1.TargetGroup {
	return &v1alpha1.TargetGroup{
		Spec:   v1alpha1.TargetGroupSpec{Targets: make([]v1alpha1.Target, members)},
		Status: v1alpha1.TargetGroupStatus{Targets: notable},
	}
}

func TestAllUnhealthy(t *testing.T) {
	failing := func(name, why string) v1alpha1.TargetStatus {
		return v1alpha1.TargetStatus{Name: name, State: "unhealthy", Message: why}
	}
	drains := v1alpha1.TargetStatus{Name: "d", State: "draining"}
	for _, c := range []struct {
		name   string
		groups []*v1alpha1.TargetGroup
		want   string
	}{
		{"none", nil, ""},
		{"empty", []*v1alpha1.TargetGroup{group(0)}, ""},
		{"all healthy", []*v1alpha1.TargetGroup{group(2)}, ""},
		{"one healthy", []*v1alpha1.TargetGroup{group(2, failing("a", "refused"))}, ""},
		{"healthy target in another group", []*v1alpha1.TargetGroup{group(1, failing("a", "refused")), group(1)}, ""},
		{"all drain", []*v1alpha1.TargetGroup{group(1, drains)}, ""},
		{"all unhealthy", []*v1alpha1.TargetGroup{group(2, failing("a", "refused"), failing("b", "")), group(0)}, "no Node passes its health check (a: refused; b)"},
		{"unhealthy or draining", []*v1alpha1.TargetGroup{group(2, failing("a", "refused"), drains)}, "no Node passes its health check (a: refused)"},
		{"many", []*v1alpha1.TargetGroup{group(4, failing("a", "x"), failing("b", "y"), failing("c", "z"), failing("d", "z"))}, "no Node passes its health check (a: x; b: y; and 2 more)"},
	} {
		if got, _ := node.AllUnhealthy(c.groups); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
