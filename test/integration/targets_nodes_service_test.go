package integration_test

import (
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testNodesWithServiceBackend checks that the Service backend routes to ready Nodes and keeps a
// removed Node as a terminating endpoint until the drain timeout.
func nodesByService(h *hub) {
	f := &fleetOf{hub: h, lb: h.overNodes(h.name)}
	f.lb.Spec.DrainTimeout = &metav1.Duration{Duration: time.Hour}
	h.Create(h.t, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: h.name}}, h.newServiceClass("ClusterIP"), f.lb)
	one, two := f.node("s1"), f.node("s2")
	f.states("s1=active", "s2=active")
	f.endpoints("api", "10.0.1.1 ready serving", "10.0.1.2 ready serving")

	ready := func(status corev1.ConditionStatus) {
		poll.Eventually(f.t, soon, "Node s1 to be ready: "+string(status), func(ctx ctx) error {
			if err := f.API.Get(ctx, client.ObjectKeyFromObject(one), one); err != nil {
				return err
			}
			one.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: status}}
			return f.API.Status().Update(ctx, one)
		})
	}
	ready(corev1.ConditionUnknown) // the kubelet is unreachable
	f.states("s1=unhealthy", "s2=active")
	f.endpoints("api", "10.0.1.1", "10.0.1.2 ready serving")
	ready(corev1.ConditionTrue)
	f.states("s1=active", "s2=active")

	f.changed(one, func(n *corev1.Node) { n.Annotations[clusterv1.DisabledAnnotation] = "" })
	f.states("s1=disabling", "s2=active")
	f.endpoints("api", "10.0.1.1 serving terminating", "10.0.1.2 ready serving")
	f.drainFor(time.Second)
	f.states("s1=disabled", "s2=active")
	f.changed(one, func(n *corev1.Node) { delete(n.Annotations, clusterv1.DisabledAnnotation) })
	f.states("s1=active", "s2=active")

	f.drainFor(time.Hour)
	f.Delete(f.t, one)
	f.places("s1=Draining", "s2=Serving")
	f.endpoints("api", "10.0.1.1 serving terminating", "10.0.1.2 ready serving")
	f.drainFor(time.Second)
	f.places("s2=Serving")
	f.noted(two, h.name+"/api="+string(lifecycle.Active))
	h.Delete(h.t, f.lb)
	h.WaitDeleted(h.t, f.lb)
	f.noted(two, "")
	h.Delete(h.t, two)
}
