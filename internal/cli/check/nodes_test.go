package check

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestTargetNameCannotInjectCommand(t *testing.T) {
	const name = "$(touch${IFS}file)"
	group := &v1alpha1.TargetGroup{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: "prod-eu",
			Name:      "nodes",
			Labels:    map[string]string{v1alpha1.LabelTargets: v1alpha1.TargetsNodes},
		},
		Spec: v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: name}}},
	}
	facts := &Facts{Objects: &inspect.Objects{TargetGroups: []*v1alpha1.TargetGroup{group}}}

	const want = "fairlead explain node NODE --hub-namespace prod-eu"
	if got := explainCommand(facts, "prod-eu", name); got != want {
		t.Errorf("explainCommand = %q, want %q", got, want)
	}
}
