package drain

import (
	"context"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/clitest"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/model/targetstate"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// groupOfNodes returns a TargetGroup that is generated from Nodes for the LoadBalancer "api".
func groupOfNodes(namespace string, names ...string) *v1alpha1.TargetGroup {
	g := groupOfMachines("api", names...)
	g.Namespace, g.UID, g.Labels[v1alpha1.LabelGeneratedFrom] = namespace, types.UID("uid-of-"+namespace), "Node"
	return g
}

// Draining a hub Node annotates it, then waits until the LoadBalancers in every namespace have
// drained it.
func TestDrainOfNodes(t *testing.T) {
	group := groupOfNodes("blue", "n1", "n2")
	kube := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: metav1.NamespaceSystem}}
	h := clitest.FakeHub(t, nil, kube, group, groupOfNodes("green", "n1"), clitest.NodeNamed("n1", "blue/api=active,green/api=active"), clitest.NodeNamed("n2", "blue/api=active"))
	one := Targets{Namespace: "blue", Group: group.Name, Target: "n1"}
	d, err := plan(t, h, one)
	if err != nil || d.RejectIfUnsafe() || strings.Join(d.Groups, " ") != "blue/api-targets-0 green/api-targets-0" || len(d.Targets) != 2 {
		t.Fatalf("%+v, %v", d, err)
	}
	if blocker, err := Apply(t.Context(), h, one, false); blocker != "" || err != nil {
		t.Fatal(blocker, err)
	}
	if _, is := clitest.GetNode(t, h, "n1").Annotations[clusterv1.DisabledAnnotation]; !is {
		t.Error("n1 lacks the disabled annotation")
	}
	if _, is := clitest.GetNode(t, h, "n2").Annotations[clusterv1.DisabledAnnotation]; is {
		t.Error("n2 has the disabled annotation, want it only on n1")
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Nanosecond)
	defer cancel()
	if err := d.Wait(ctx, h, one, time.Hour, func(*Result) {}); err != nil {
		t.Error(err)
	}
	// Simulate the manager reporting progress in the Node's status annotation.
	out := func(status string) *inspect.Objects {
		n := clitest.GetNode(t, h, "n1")
		n.Annotations[targetstate.StatusAnnotation] = status
		if err := h.Client.Update(t.Context(), n); err != nil {
			t.Fatal(err)
		}
		o := &inspect.Objects{}
		for _, namespace := range []string{"blue", "green"} {
			g := groupOfNodes(namespace, "n1")
			g.Spec.Targets[0].State = v1alpha1.TargetDraining
			g.Status = v1alpha1.TargetGroupStatus{
				Targets:    []v1alpha1.TargetStatus{{Name: "n1", UID: "uid-n1", State: inspect.TargetDrained}},
				Conditions: []metav1.Condition{{Type: v1alpha1.ConditionHealthy, Status: metav1.ConditionTrue, ObservedGeneration: 1}},
			}
			o.TargetGroups = append(o.TargetGroups, g)
		}
		if o.Machines, err = listMachines(t.Context(), h, targetstate.Nodes, "blue"); err != nil {
			t.Fatal(err)
		}
		return o
	}
	d.UpdateProgress(out("blue/api=disabled,green/api=disabling"))
	if d.State != Draining || !strings.Contains(d.Message, "waiting for the manager to confirm removal") {
		t.Errorf("%s: %s", d.State, d.Message)
	}
	d.UpdateProgress(out("blue/api=disabled,green/api=disabled"))
	if d.State != Drained {
		t.Errorf("%s: %s", d.State, d.Message)
	}
	if blocker, err := Apply(t.Context(), h, one, true); blocker != "" || err != nil {
		t.Fatal(blocker, err)
	}
	if _, is := clitest.GetNode(t, h, "n1").Annotations[clusterv1.DisabledAnnotation]; is {
		t.Error("n1 still has the disabled annotation after undo")
	}
	if _, err := plan(t, h, Targets{Namespace: "blue", Group: group.Name, Target: "n9"}); err == nil || !strings.Contains(err.Error(), "kubectl annotate node n9 ") {
		t.Errorf("draining an unknown target: got %v, want a kubectl annotate hint", err)
	}
}
