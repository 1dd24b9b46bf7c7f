package cli

import (
	"context"
	"maps"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/lifecycle"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// nodeNamed returns a Node with the given load balancer status annotation.
func nodeNamed(name, status string) *corev1.Node {
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID("uid-" + name), Annotations: map[string]string{lifecycle.StatusAnnotation: status, "example.com/x": "y"}}}
}

// groupOfNodes returns a TargetGroup that is generated from Nodes for the LoadBalancer "api".
func groupOfNodes(namespace string, names ...string) *v1alpha1.TargetGroup {
	g := groupOfMachines("api", names...)
	g.Namespace, g.UID, g.Labels[v1alpha1.LabelGeneratedFrom] = namespace, types.UID("uid-of-"+namespace), "Node"
	return g
}

func nodeOf(t *testing.T, h *Hub, name string) *corev1.Node {
	t.Helper()
	n := &corev1.Node{}
	if err := h.client.Get(t.Context(), types.NamespacedName{Name: name}, n); err != nil {
		t.Fatal(err)
	}
	return n
}

// Draining a hub Node annotates it, then waits until the LoadBalancers in every namespace have
// drained it.
func TestDrainOfNodes(t *testing.T) {
	group := groupOfNodes("blue", "n1", "n2")
	kube := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: metav1.NamespaceSystem}}
	h := drainHub(t, nil, kube, group, groupOfNodes("green", "n1"), nodeNamed("n1", "blue/api=active,green/api=active"), nodeNamed("n2", "blue/api=active"))
	one := Targets{Namespace: "blue", Group: group.Name, Target: "n1"}
	d, err := plan(t, h, one)
	if err != nil || d.RejectIfUnsafe() || strings.Join(d.Groups, " ") != "blue/api-targets-0 green/api-targets-0" || len(d.Targets) != 2 {
		t.Fatalf("%+v, %v", d, err)
	}
	if blocker, err := h.DrainTargets(t.Context(), one, false); blocker != "" || err != nil {
		t.Fatal(blocker, err)
	}
	if _, is := nodeOf(t, h, "n1").Annotations[clusterv1.DisabledAnnotation]; !is {
		t.Error("n1 lacks the disabled annotation")
	}
	if _, is := nodeOf(t, h, "n2").Annotations[clusterv1.DisabledAnnotation]; is {
		t.Error("n2 has the disabled annotation, want it only on n1")
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Nanosecond)
	defer cancel()
	if err := d.Wait(ctx, h, one, time.Hour, func(*Drain) {}); err != nil {
		t.Error(err)
	}
	// Simulate the manager reporting progress in the Node's status annotation.
	out := func(status string) *Objects {
		n := nodeOf(t, h, "n1")
		n.Annotations[lifecycle.StatusAnnotation] = status
		if err := h.client.Update(t.Context(), n); err != nil {
			t.Fatal(err)
		}
		o := &Objects{}
		for _, namespace := range []string{"blue", "green"} {
			g := groupOfNodes(namespace, "n1")
			g.Spec.Targets[0].State = v1alpha1.TargetDraining
			g.Status = v1alpha1.TargetGroupStatus{
				Targets:    []v1alpha1.TargetStatus{{Name: "n1", UID: "uid-n1", State: stateDrained}},
				Conditions: []metav1.Condition{{Type: v1alpha1.ConditionHealthy, Status: metav1.ConditionTrue, ObservedGeneration: 1}},
			}
			o.TargetGroups = append(o.TargetGroups, g)
		}
		if o.Machines, err = h.listMachines(t.Context(), lifecycle.Nodes, "blue"); err != nil {
			t.Fatal(err)
		}
		return o
	}
	d.UpdateProgress(out("blue/api=disabled,green/api=disabling"))
	if d.State != DrainDraining || !strings.Contains(d.Message, "waiting for the manager to confirm removal") {
		t.Errorf("%s: %s", d.State, d.Message)
	}
	d.UpdateProgress(out("blue/api=disabled,green/api=disabled"))
	if d.State != DrainDrained {
		t.Errorf("%s: %s", d.State, d.Message)
	}
	if blocker, err := h.DrainTargets(t.Context(), one, true); blocker != "" || err != nil {
		t.Fatal(blocker, err)
	}
	if _, is := nodeOf(t, h, "n1").Annotations[clusterv1.DisabledAnnotation]; is {
		t.Error("n1 still has the disabled annotation after undo")
	}
	if _, err := plan(t, h, Targets{Namespace: "blue", Group: group.Name, Target: "n9"}); err == nil || !strings.Contains(err.Error(), "kubectl annotate node n9 ") {
		t.Errorf("draining an unknown target: got %v, want a kubectl annotate hint", err)
	}
}

// The cleanup removes only Fairlead's annotations from Nodes, and works without the Machine CRD.
func TestCleanupRemovesNodeAnnotations(t *testing.T) {
	h := drainHub(t, nil, nodeNamed("n1", "blue/api=active,green/api=active"), nodeNamed("n2", "unrelated value"))
	l, err := h.Cleanup(t.Context(), CleanupOptions{}, func(CleanupLine) {})
	if err != nil || l.State != CleanupDone || len(l.Machines) != 1 || l.Machines[0].String() != "Node n1" || l.Message != "cleaned up 0 Machines and 1 Node" {
		t.Fatalf("%+v, %v", l, err)
	}
	for name, want := range map[string]map[string]string{"n1": {"example.com/x": "y"}, "n2": nodeNamed("n2", "unrelated value").Annotations} {
		if got := nodeOf(t, h, name).Annotations; !maps.Equal(got, want) {
			t.Errorf("%s has %v", name, got)
		}
	}
	if l, err := h.Cleanup(t.Context(), CleanupOptions{}, func(CleanupLine) {}); err != nil || l.State != CleanupDone || !strings.Contains(l.Message, "nothing to clean up") {
		t.Errorf("%+v, %v", l, err)
	}
	// Agents never annotate Nodes, so cleaning up after an agent leaves Nodes unchanged.
	h = drainHub(t, clusterAPIKinds, client.Object(nodeNamed("n1", "blue/api=active")))
	if l, err := h.Cleanup(t.Context(), CleanupOptions{Agent: true}, func(CleanupLine) {}); err != nil || len(l.Machines) != 0 {
		t.Errorf("%+v, %v", l, err)
	}
}
