package agent_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func (w *testEnv) addNode(name, address string) *v1.Node {
	w.Helper()
	n := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{v1.LabelTopologyZone: "a"}}}
	w.must(w.tenant.api.Create(w.Context(), n))
	w.Cleanup(func() {
		if err := client.IgnoreNotFound(w.tenant.api.Delete(context.Background(), n)); err != nil {
			w.Error(err)
		}
	})
	w.patchNode(name, "status", fmt.Sprintf(`{"status":{"addresses":[{"type":"InternalIP","address":%q}],"conditions":[{"type":"Ready","status":"True"}]}}`, address))
	return n
}

func (w *testEnv) patchNode(name, subresource, merge string) {
	w.Helper()
	n := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
	p := client.RawPatch(types.MergePatchType, []byte(merge))
	if subresource == "" {
		w.must(w.tenant.api.Patch(w.Context(), n, p))
		return
	}
	w.must(w.tenant.api.SubResource(subresource).Patch(w.Context(), n, p))
}

// waitForNodes waits until the TargetGroup of the cluster's Nodes has exactly the given targets,
// written as name/address/state.
func (w *testEnv) waitForNodes(want ...string) {
	w.Helper()
	name := w.nodeGroup()
	w.eventually(fmt.Sprintf("TargetGroup %s with %q", name, want), func(ctx context.Context) error {
		g := &v1alpha1.TargetGroup{}
		if err := w.hub.api.Get(ctx, client.ObjectKey{Namespace: w.hubNamespace, Name: name}, g); err != nil {
			return err
		}
		got := []string{}
		for _, x := range g.Spec.Targets {
			got = append(got, x.Name+"/"+x.Addresses[0]+"/"+string(x.State))
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			return fmt.Errorf("got targets %q", got)
		}
		isSelected := g.Labels[v1alpha1.LabelTargets] == w.clusterID.Qualify(v1alpha1.TargetsNodes)
		if !isSelected || g.Spec.HealthCheck == nil || g.Spec.HealthCheck.Port != int32(w.tenant.KubeProxyPort()) {
			return fmt.Errorf("labels %v, check %+v", g.Labels, g.Spec.HealthCheck)
		}
		return nil
	})
}

func TestNodesAreTargets(t *testing.T) {
	w := newTestEnv(t)
	w.waitForNodes() // the group exists even without Nodes
	w.addNode("n1", "10.0.0.1")
	w.addNode("n2", "10.0.0.2")
	w.waitForNodes("n1/10.0.0.1/Serving", "n2/10.0.0.2/Serving")
	w.patchNode("n2", "", `{"spec":{"taints":[{"key":"ToBeDeletedByClusterAutoscaler","effect":"NoSchedule"}]}}`)
	w.waitForNodes("n1/10.0.0.1/Serving", "n2/10.0.0.2/Draining")
	w.patchNode("n1", "", `{"metadata":{"labels":{"node.kubernetes.io/exclude-from-external-load-balancers":""}}}`)
	w.waitForNodes("n2/10.0.0.2/Serving") // The only remaining Node stays Serving despite the autoscaler's taint.
	w.patchNode("n1", "", `{"metadata":{"labels":{"node.kubernetes.io/exclude-from-external-load-balancers":null},"annotations":{"loadbalancer.cluster.x-k8s.io/disabled":""}}}`)
	w.waitForNodes("n1/10.0.0.1/Draining", "n2/10.0.0.2/Serving")
	w.must(w.tenant.api.Delete(t.Context(), &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1"}}))
	w.waitForNodes("n2/10.0.0.2/Serving")
	// The agent reverts manual changes to the TargetGroup.
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: w.hubNamespace, Name: w.nodeGroup()}}
	w.must(w.hub.api.Patch(t.Context(), g, client.RawPatch(types.MergePatchType, []byte(`{"metadata":{"labels":null},"spec":{"targets":[]}}`))))
	w.waitForNodes("n2/10.0.0.2/Serving")
	w.must(w.hub.api.Delete(t.Context(), g))
	w.waitForNodes("n2/10.0.0.2/Serving")
}

func TestDrainFollowsTaintAndAnnotation(t *testing.T) {
	w := newTestEnv(t)
	w.addNode("n1", "10.0.0.1")
	w.addNode("n2", "10.0.0.2")
	w.patchNode("n2", "", `{"spec":{"taints":[{"key":"ToBeDeletedByClusterAutoscaler","effect":"NoSchedule"}]}}`)
	w.waitForNodes("n1/10.0.0.1/Serving", "n2/10.0.0.2/Draining")
	w.patchNode("n2", "", `{"spec":{"taints":[{"key":"ToBeDeletedByClusterAutoscaler","effect":"NoSchedule","value":"1700000000"}]}}`)
	w.waitForNodes("n1/10.0.0.1/Serving", "n2/10.0.0.2/Serving") // the agent ignores an autoscaler taint that is more than an hour old
	w.patchNode("n2", "", `{"metadata":{"annotations":{"loadbalancer.cluster.x-k8s.io/disabled":""}}}`)
	w.waitForNodes("n1/10.0.0.1/Serving", "n2/10.0.0.2/Draining")
	w.patchNode("n2", "", `{"metadata":{"annotations":{"loadbalancer.cluster.x-k8s.io/disabled":null}}}`)
	w.waitForNodes("n1/10.0.0.1/Serving", "n2/10.0.0.2/Serving")
	w.patchNode("n2", "", fmt.Sprintf(`{"spec":{"taints":[{"key":"ToBeDeletedByClusterAutoscaler","effect":"NoSchedule","value":"%d"}]}}`, time.Now().Unix()))
	w.waitForNodes("n1/10.0.0.1/Serving", "n2/10.0.0.2/Draining") // A new timestamp in the taint restarts the drain.
}

func TestNodeHeartbeatsCauseNoWrites(t *testing.T) {
	w := newTestEnv(t)
	w.addNode("n1", "10.0.0.1")
	w.waitForNodes("n1/10.0.0.1/Serving")
	count := w.countWrites()
	for i := range 20 {
		w.patchNode("n1", "status", fmt.Sprintf(`{"status":{"conditions":[{"type":"Ready","status":"True"},{"type":"MemoryPressure","status":"False","lastHeartbeatTime":"2026-01-01T00:00:%02dZ"}],"images":[{"names":["x:%d"]}]}}`, i, i))
	}
	w.addNode("n2", "10.0.0.2")
	w.waitForNodes("n1/10.0.0.1/Serving", "n2/10.0.0.2/Serving")
	if got := count.writes(); len(got) != 1 {
		t.Errorf("unexpected number of writes (%d):%s", len(got), formatWrites(got))
	}
}

func TestNodeMustHaveBeenReady(t *testing.T) {
	w := newTestEnv(t)
	const notReady = `{"status":{"conditions":[{"type":"Ready","status":"False"}]}}`
	w.addNode("n1", "10.0.0.1")
	w.waitForNodes("n1/10.0.0.1/Serving")
	w.stop()
	w.patchNode("n1", "status", notReady)
	w.addNode("n2", "10.0.0.2")
	w.patchNode("n2", "status", notReady)
	w.addNode("n3", "10.0.0.3")
	w.start()
	w.waitForNodes("n1/10.0.0.1/Serving", "n3/10.0.0.3/Serving")
	w.patchNode("n2", "status", `{"status":{"conditions":[{"type":"Ready","status":"True"}]}}`)
	w.waitForNodes("n1/10.0.0.1/Serving", "n2/10.0.0.2/Serving", "n3/10.0.0.3/Serving")
}

func TestNodeAddressType(t *testing.T) {
	w := newTestEnv(t)
	w.stop()
	w.nodeAddressType = v1.NodeExternalIP
	w.start()
	w.addNode("n1", "10.0.0.1")
	w.waitForNodes("n1/10.0.0.1/Serving")
	w.patchNode("n1", "status", `{"status":{"addresses":[{"type":"InternalIP","address":"10.0.0.1"},{"type":"ExternalIP","address":"192.0.2.1"}]}}`)
	w.waitForNodes("n1/192.0.2.1/Serving")
}
