package install

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestReplicasShareNodeOnlyIfTaintsLeaveNoOther(t *testing.T) {
	for taint, want := range map[string]bool{
		"example.com/gpu":                       true,
		"node-role.kubernetes.io/etcd":          true,
		"node-role.kubernetes.io/control-plane": false,
		corev1.TaintNodeUnschedulable:           false,
		corev1.TaintNodeNotReady:                false,
	} {
		withFixture(t, func(f *fixture) {
			tainted := &corev1.Node{ObjectMeta: named("", "tainted")}
			tainted.Spec.Taints = []corev1.Taint{{Key: taint, Effect: corev1.TaintEffectNoSchedule}}
			f.clusterAPI.add(tainted, &corev1.Node{ObjectMeta: named("", "worker")})

			f.join(prodOptions())

			policy := f.agentDeployment().Spec.Template.Spec.TopologySpreadConstraints[0].NodeTaintsPolicy
			if got := policy != nil; got != want {
				f.Errorf("with the taint %s, nodeTaintsPolicy is set: %t, want %t", taint, got, want)
			}
		})
	}
}

func TestJoinDoesNotWaitForUnschedulableStandby(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(prodOptions())
		d := f.agentDeployment()
		d.Status.Replicas = 2
		d.Status.UpdatedReplicas = 2
		d.Status.AvailableReplicas = 1
		f.must(f.clusterAPI.store.Status().Update(f.ctx, d))
		standby := &corev1.Pod{ObjectMeta: inSystemNamespace("standby")}
		standby.Labels = d.Spec.Template.Labels
		f.clusterAPI.add(standby)
		f.expectError(f.hub.checkAgentRolledOut(f.ctx, f.cluster), "its Pods are starting")

		standby.Status.Conditions = []corev1.PodCondition{
			{Type: corev1.PodScheduled, Reason: corev1.PodReasonUnschedulable, Message: "no nodes"},
		}
		f.must(f.clusterAPI.store.Status().Update(f.ctx, standby))
		f.progress = nil

		f.must(f.hub.checkAgentRolledOut(f.ctx, f.cluster))
		if len(f.progress) != 1 || !strings.Contains(f.progress[0], "no standby replica") {
			f.Errorf("got progress %q, want a warning", f.progress)
		}
	})
}
