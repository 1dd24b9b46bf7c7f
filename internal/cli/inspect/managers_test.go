package inspect

import (
	"fmt"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
)

func TestManagersOnOneNodeAreReportedIfAnotherAcceptsThem(t *testing.T) {
	tainted := func(key string) *corev1.NodeSpec {
		return &corev1.NodeSpec{Taints: []corev1.Taint{{Key: key, Effect: corev1.TaintEffectNoSchedule}}}
	}
	for name, c := range map[string]struct {
		replicas []string
		nodeB    *corev1.NodeSpec
		want     string
	}{
		"together":        {[]string{"a", "a"}, &corev1.NodeSpec{}, "a"},
		"tolerated taint": {[]string{"a", "a"}, tainted("tolerated"), "a"},
		"other taint":     {[]string{"a", "a"}, tainted("gpu"), ""},
		"cordoned":        {[]string{"a", "a"}, &corev1.NodeSpec{Unschedulable: true}, ""},
		"single node":     {[]string{"a", "a"}, nil, ""},
		"single replica":  {[]string{"a"}, &corev1.NodeSpec{}, ""},
		"apart":           {[]string{"a", "b"}, &corev1.NodeSpec{}, ""},
	} {
		builder := fake.NewClientBuilder().WithObjects(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a"}})
		if c.nodeB != nil {
			builder.WithObjects(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "b"}, Spec: *c.nodeB})
		}
		for i, node := range c.replicas {
			pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: fmt.Sprint("manager-", i)}}
			pod.Labels = map[string]string{"app.kubernetes.io/name": "fairlead", "app.kubernetes.io/component": "manager"}
			pod.Spec.NodeName = node
			pod.Spec.Tolerations = []corev1.Toleration{{Key: "tolerated", Operator: corev1.TolerationOpExists}}
			pod.Status.Phase = corev1.PodRunning
			builder.WithObjects(pod)
		}

		hub, o := &Hub{Client: builder.Build()}, &Objects{}
		if err := hub.readManagerPlacement(t.Context(), o); err != nil || o.SharedManagerNode != c.want {
			t.Errorf("%s: got Node %q and error %v, want %q", name, o.SharedManagerNode, err, c.want)
		}
	}
}

func TestUnschedulableManagerIsWarning(t *testing.T) {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "standby"}}
	pod.Labels = map[string]string{"app.kubernetes.io/name": "fairlead", "app.kubernetes.io/component": "manager"}
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodScheduled, Reason: corev1.PodReasonUnschedulable}}

	hub, o := &Hub{Client: fake.NewClientBuilder().WithObjects(pod).Build()}, &Objects{}
	if err := hub.readManagerPlacement(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	if s, found := ManagerPlacement(o); !found || s.State != output.Warning {
		t.Errorf("got %+v, want a warning", s)
	}
}
