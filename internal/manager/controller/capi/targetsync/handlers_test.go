package targetsync

import (
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/event"
)

func TestNodeChanged(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*corev1.Node)
		want   bool
	}{
		"a heartbeat":          {change: func(n *corev1.Node) { n.ResourceVersion, n.Status.Conditions[0].LastHeartbeatTime = "2", metav1.Now() }},
		"an image":             {change: func(n *corev1.Node) { n.Status.Images = []corev1.ContainerImage{{}} }},
		"a cordon":             {change: func(n *corev1.Node) { n.Spec.Unschedulable = true }},
		"unrelated annotation": {change: func(n *corev1.Node) { n.Annotations["example.com/x"] = "y" }},
		"unrelated taint":      {change: func(n *corev1.Node) { n.Spec.Taints = []corev1.Taint{{Key: "example.com/x"}} }},
		"unrelated condition":  {change: func(n *corev1.Node) { n.Status.Conditions[1].Status = corev1.ConditionTrue }},
		"readiness":            {change: func(n *corev1.Node) { n.Status.Conditions[0].Status = corev1.ConditionUnknown }, want: true},
		"an address": {change: func(n *corev1.Node) {
			n.Status.Addresses = []corev1.NodeAddress{{Type: "InternalIP", Address: "10.0.0.1"}}
		}, want: true},
		"a label":                  {change: func(n *corev1.Node) { n.Labels = map[string]string{"role": "edge"} }, want: true},
		"disabled annotation":      {change: func(n *corev1.Node) { n.Annotations[clusterv1.DisabledAnnotation] = "" }, want: true},
		"state annotation removed": {change: func(n *corev1.Node) { delete(n.Annotations, targetstate.StatusAnnotation) }, want: true},
		"scale-down taint":         {change: func(n *corev1.Node) { n.Spec.Taints = []corev1.Taint{{Key: targetstate.ScaleDownTaint}} }, want: true},
		"recreated":                {change: func(n *corev1.Node) { n.UID = "2" }, want: true},
		"deleted":                  {change: func(n *corev1.Node) { n.DeletionTimestamp = &metav1.Time{} }, want: true},
	} {
		n := &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: "n", UID: "1", ResourceVersion: "1", Annotations: map[string]string{targetstate.StatusAnnotation: "ns/api=active"}},
			Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{
				{Type: corev1.NodeReady, Status: corev1.ConditionTrue}, {Type: corev1.NodeDiskPressure, Status: corev1.ConditionFalse},
			}},
		}
		next := n.DeepCopy()
		c.change(next)
		if NodeChanged.Update(event.UpdateEvent{ObjectOld: n, ObjectNew: next}) != c.want {
			t.Errorf("%s: got %t, want %t", name, !c.want, c.want)
		}
	}
}

// A Node event enqueues every LoadBalancer that selects the Node, in any namespace. It also
// enqueues the LoadBalancers named in the Node's annotations, even if they no longer exist.
func TestMapNode(t *testing.T) {
	scheme := runtime.NewScheme()
	if err := clusterv1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	newLB := func(namespace, kind, role string) *clusterv1.LoadBalancer {
		return &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "api"}, Spec: clusterv1.LoadBalancerSpec{
			TargetKind: &clusterv1.KindReference{Kind: kind}, Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"role": role}},
		}}
	}
	all := newLB("all", "Node", "edge")
	all.Spec.Selector = &metav1.LabelSelector{}
	r := &Reconciler{Options: Options{Client: fake.NewClientBuilder().WithScheme(scheme).WithObjects(newLB("blue", "Node", "edge"), newLB("green", "Node", "db"), newLB("groups", "TargetGroup", "edge"), newLB("machines", "Machine", "edge"), all).Build()}}
	got := map[string]bool{}
	for _, x := range r.MapNode(t.Context(), &corev1.Node{ObjectMeta: metav1.ObjectMeta{
		Name: "n", Labels: map[string]string{"role": "edge"}, Annotations: map[string]string{targetstate.StatusAnnotation: "gone/api=active,odd=active"},
	}}) {
		got[x.String()] = true
	}
	if len(got) != 2 || !got["blue/api"] || !got["gone/api"] {
		t.Errorf("got %v, want blue/api and gone/api", got)
	}
}
