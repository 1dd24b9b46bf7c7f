package placement

import (
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

func TestFitDistinguishesRemovalFromRestart(t *testing.T) {
	const affinity = `affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution:
  {nodeSelectorTerms: [{matchExpressions: [{key: edge, operator: Exists}]}]}}}`
	const noExecute = "spec: {taints: [{key: gpu, effect: NoExecute}]}"

	for _, c := range []struct {
		pod, node string
		want      Fit
	}{
		{"", "", PodReplaced},
		{"nodeSelector: {edge: a}", "", PodEvicted},
		{affinity, "", PodEvicted},
		{affinity, "metadata: {labels: {edge: a}}", PodReplaced},
		{"", noExecute, PodEvicted},
		{"tolerations: [{key: gpu, operator: Exists}]", noExecute, PodReplaced},
		{"", "spec: {taints: [{key: gpu, effect: NoSchedule}]}", PodNotReplaced},
		{"", "spec: {taints: [{key: gpu, effect: PreferNoSchedule}]}", PodReplaced},
		{"", "spec: {taints: [{key: node.kubernetes.io/unschedulable, effect: NoSchedule}]}", PodReplaced},
		{"", "spec: {taints: [{key: node.kubernetes.io/not-ready, effect: NoExecute}]}", PodReplaced},
		{"", "spec: {taints: [{key: node.kubernetes.io/out-of-service, effect: NoExecute}]}", PodEvicted},
	} {
		set, node := &appsv1.DaemonSet{}, &corev1.Node{}
		if err := yaml.UnmarshalStrict([]byte(c.pod), &set.Spec.Template.Spec); err != nil {
			t.Fatal(err)
		}
		if err := yaml.UnmarshalStrict([]byte(c.node), node); err != nil {
			t.Fatal(err)
		}
		if got := FitOf(set, node); got != c.want {
			t.Errorf("Pod %q on Node %q: got %s, want %s", c.pod, c.node, got, c.want)
		}
	}
}

func TestLabelAppliesOnlyToDaemonSetThatNamesIt(t *testing.T) {
	excluding := func(key string) string {
		return `affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution:
  {nodeSelectorTerms: [{matchExpressions: [{key: ` + key + `, operator: NotIn, values: [standby]}]}]}}}`
	}

	for pod, want := range map[string]bool{"": false, excluding("other"): false, excluding(Label): true} {
		set := &appsv1.DaemonSet{}
		if err := yaml.UnmarshalStrict([]byte(pod), &set.Spec.Template.Spec); err != nil {
			t.Fatal(err)
		}
		if got := UsesLabel(set); got != want {
			t.Errorf("Pod %q: got %t, want %t", pod, got, want)
		}
	}
}
