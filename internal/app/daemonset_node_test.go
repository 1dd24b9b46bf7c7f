package app

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/drain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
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
	scheme, err := kubeclient.Scheme()
	if err != nil {
		t.Fatal(err)
	}
	proxy := &v1alpha1.Proxy{}
	proxy.Name = "hub-1"

	expect := func(cause drainCause, want bool) {
		t.Helper()
		setDrainCause(proxy, cause)
		if proxy.Spec.Draining != want {
			t.Fatalf("with cause %q, spec.draining is %t", cause, proxy.Spec.Draining)
		}
	}

	drainProxy := func(draining bool) {
		t.Helper()
		hub := &inspect.Hub{Client: fake.NewClientBuilder().WithScheme(scheme).WithObjects(proxy).Build()}
		if err := drain.SetProxyDraining(t.Context(), hub, proxy.Name, draining); err != nil {
			t.Fatal(err)
		}
		if err := hub.Client.Get(t.Context(), client.ObjectKeyFromObject(proxy), proxy); err != nil {
			t.Fatal(err)
		}
	}

	expect(drainForCordon, true)
	drainProxy(false)
	expect(drainForCordon, false)
	expect(drainForRemoval, true)
	expect(noDrain, false)

	// A drain outlasts the cordon, whichever came first.
	expect(drainForCordon, true)
	drainProxy(true)
	expect(drainForCordon, true)
	expect(noDrain, true)
	expect(drainForCordon, true)
	expect(noDrain, true)

	expect(drainForCordon, true)
	drainProxy(false)
	expect(drainForCordon, false)
}
