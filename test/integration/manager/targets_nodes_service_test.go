package manager_test

import (
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testNodesWithServiceBackend tests a LoadBalancer that is implemented by a Service in the hub. The
// Service must route to ready Nodes, and keep a removed Node as a terminating endpoint until the
// drain timeout.
func testNodesWithServiceBackend(h *hub) {
	f := &targetFixture{hub: h, lb: h.newNodeLoadBalancer(h.name)}
	f.lb.Spec.DrainTimeout = &metav1.Duration{Duration: time.Hour}
	h.Create(h.t, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: h.name}}, h.newServiceClass("ClusterIP"), f.lb)
	one, two := f.createNode("s1"), f.createNode("s2")
	f.waitForStates("s1=active", "s2=active")
	f.waitForEndpointSlices("api", "10.0.1.1 ready serving", "10.0.1.2 ready serving")

	ready := func(status corev1.ConditionStatus) {
		poll.Eventually(f.t, waitTimeout, "Node s1 to be ready: "+string(status), func(ctx ctx) error {
			if err := f.API.Get(ctx, client.ObjectKeyFromObject(one), one); err != nil {
				return err
			}
			one.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: status}}
			return f.API.Status().Update(ctx, one)
		})
	}
	ready(corev1.ConditionUnknown) // the kubelet is unreachable
	f.waitForStates("s1=unhealthy", "s2=active")
	f.waitForEndpointSlices("api", "10.0.1.1", "10.0.1.2 ready serving")
	ready(corev1.ConditionTrue)
	f.waitForStates("s1=active", "s2=active")

	f.updateNode(one, func(n *corev1.Node) { n.Annotations[clusterv1.DisabledAnnotation] = "" })
	f.waitForStates("s1=disabling", "s2=active")
	f.waitForEndpointSlices("api", "10.0.1.1 serving terminating", "10.0.1.2 ready serving")
	f.setDrainTimeout(time.Second)
	f.waitForStates("s1=disabled", "s2=active")
	f.updateNode(one, func(n *corev1.Node) { delete(n.Annotations, clusterv1.DisabledAnnotation) })
	f.waitForStates("s1=active", "s2=active")

	f.setDrainTimeout(time.Hour)
	f.Delete(f.t, one)
	f.waitForGroupTargets("s1=Draining", "s2=Serving")
	f.waitForEndpointSlices("api", "10.0.1.1 serving terminating", "10.0.1.2 ready serving")
	f.setDrainTimeout(time.Second)
	f.waitForGroupTargets("s2=Serving")
	f.waitForNodeStatus(two, h.name+"/api="+string(targetstate.Active))
	h.Delete(h.t, f.lb)
	h.WaitDeleted(h.t, f.lb)
	f.waitForNodeStatus(two, "")
	h.Delete(h.t, two)
}
