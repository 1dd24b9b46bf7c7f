package app

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

func TestPlacementDistinguishesRemovalFromRestart(t *testing.T) {
	const affinity = `affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution:
  {nodeSelectorTerms: [{matchExpressions: [{key: edge, operator: Exists}]}]}}}`
	const noExecute = "spec: {taints: [{key: gpu, effect: NoExecute}]}"

	for _, c := range []struct {
		pod, node string
		want      placement
	}{
		{"", "", podReplaced},
		{"nodeSelector: {edge: a}", "", podEvicted},
		{affinity, "", podEvicted},
		{affinity, "metadata: {labels: {edge: a}}", podReplaced},
		{"", noExecute, podEvicted},
		{"tolerations: [{key: gpu, operator: Exists}]", noExecute, podReplaced},
		{"", "spec: {taints: [{key: gpu, effect: NoSchedule}]}", podNotReplaced},
		{"", "spec: {taints: [{key: gpu, effect: PreferNoSchedule}]}", podReplaced},
		{"", "spec: {taints: [{key: node.kubernetes.io/unschedulable, effect: NoSchedule}]}", podReplaced},
		{"", "spec: {taints: [{key: node.kubernetes.io/not-ready, effect: NoExecute}]}", podReplaced},
		{"", "spec: {taints: [{key: node.kubernetes.io/out-of-service, effect: NoExecute}]}", podEvicted},
	} {
		set, node := &appsv1.DaemonSet{}, &corev1.Node{}
		if err := yaml.UnmarshalStrict([]byte(c.pod), &set.Spec.Template.Spec); err != nil {
			t.Fatal(err)
		}
		if err := yaml.UnmarshalStrict([]byte(c.node), node); err != nil {
			t.Fatal(err)
		}
		if got := placementOf(set, node); got != c.want {
			t.Errorf("Pod %q on Node %q: got %s, want %s", c.pod, c.node, got, c.want)
		}
	}
}

func TestOwnDrainRespectsAdministrator(t *testing.T) {
	proxy := &v1alpha1.Proxy{}
	expect := func(cause drainCause, want bool) {
		t.Helper()
		setDrainCause(proxy, cause)
		if proxy.Spec.Draining != want {
			t.Fatalf("with cause %q, spec.draining is %t", cause, proxy.Spec.Draining)
		}
	}

	expect(drainForCordon, true)
	proxy.Spec.Draining = false // drain proxy --undo
	expect(drainForCordon, false)
	expect(drainForRemoval, true)
	expect(noDrain, false)

	proxy.Spec.Draining = true // drain proxy
	expect(drainForCordon, true)
	expect(noDrain, true)
}
