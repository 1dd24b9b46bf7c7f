package machines

import (
	"reflect"
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// node returns a typical ready Node with the given changes applied.
func node(change ...func(*corev1.Node)) *corev1.Node {
	n := &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{
			Name: "n", UID: "u", ResourceVersion: "1", Labels: map[string]string{corev1.LabelTopologyZone: "z", "role": "edge"},
			Annotations:   map[string]string{targetstate.StatusAnnotation: "ns/api=active", "example.com/cni": "x"},
			ManagedFields: []metav1.ManagedFieldsEntry{{Manager: "kubelet"}},
		},
		Spec: corev1.NodeSpec{PodCIDR: "10.1.0.0/24", Taints: []corev1.Taint{{Key: "example.com/other", Effect: corev1.TaintEffectNoSchedule}}},
		Status: corev1.NodeStatus{
			Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: "10.0.0.1"}, {Type: corev1.NodeHostName, Address: "n"}},
			Conditions: []corev1.NodeCondition{
				{Type: corev1.NodeMemoryPressure, Status: corev1.ConditionFalse}, {Type: corev1.NodeReady, Status: corev1.ConditionTrue},
			},
			Images: []corev1.ContainerImage{{Names: []string{"a"}, SizeBytes: 1}},
		},
	}
	for _, f := range change {
		f(n)
	}
	return n
}

func readiness(s corev1.ConditionStatus) func(*corev1.Node) {
	return func(n *corev1.Node) { n.Status.Conditions[1].Status = s }
}

func TestReadNode(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*corev1.Node)
		holds  func(m Machine) bool
	}{
		"plain": {func(*corev1.Node) {}, func(m Machine) bool {
			return m.Ready == "True" && m.Zone == "z" && len(m.Addresses) == 2 && m.Cause == ""
		}},
		"not ready":         {readiness(corev1.ConditionFalse), func(m Machine) bool { return m.Ready == "False" }},
		"readiness unknown": {readiness(corev1.ConditionUnknown), func(m Machine) bool { return m.Ready == "False" }},
		"no conditions":     {func(n *corev1.Node) { n.Status.Conditions = nil }, func(m Machine) bool { return m.Ready == "False" }},
		"scaled down":       {func(n *corev1.Node) { n.Spec.Taints[0].Key = targetstate.ScaleDownTaint }, func(m Machine) bool { return m.Cause == targetstate.ScaleDown }},
		"cordoned":          {func(n *corev1.Node) { n.Spec.Unschedulable = true }, func(m Machine) bool { return reflect.DeepEqual(m, ReadNode(node())) }},
		"disabled":          {func(n *corev1.Node) { n.Annotations[clusterv1.DisabledAnnotation] = "" }, func(m Machine) bool { return m.Disabled() }},
		"is deleted":        {func(n *corev1.Node) { n.DeletionTimestamp = &metav1.Time{} }, func(m Machine) bool { return m.Deleting }},
		"paused, moved": {func(n *corev1.Node) {
			n.Annotations[clusterv1.PausedAnnotation] = ""
			n.Annotations[clusterv1.MoveAnnotation] = ""
		}, func(m Machine) bool { return m.PauseReason() == "" }},
	} {
		n := node(c.change)
		read := ReadNode(n)
		if !c.holds(read) {
			t.Errorf("%s: %+v", name, read)
		}
		if n.Annotations["example.com/cni"] != "x" {
			t.Errorf("%s: ReadNode modified its input", name)
		}
		if trimmed := Trim(n); !reflect.DeepEqual(ReadNode(trimmed), read) || trimmed.Status.Images != nil || trimmed.ResourceVersion != "1" {
			t.Errorf("%s: Trim kept or dropped the wrong fields; ReadNode() = %+v", name, ReadNode(trimmed))
		}
	}
}

// newNodeInput returns the input for a LoadBalancer whose targets are the named Nodes, all active.
func newNodeInput(names ...string) Input {
	var all []Machine
	for _, name := range names {
		all = append(all, Machine{
			Name: name, UID: "uid-" + name, Labels: map[string]string{"role": "edge"}, Annotations: map[string]string{targetstate.StatusAnnotation: "ns/api=active,other/api=removing"},
			Addresses: []targetstate.Address{{Type: "InternalIP", Value: "10.0.0." + name}}, Ready: "True",
		})
	}
	f := newInput(all...)
	f.Kind, f.LoadBalancer.Spec.ClusterName = targetstate.Nodes, ""
	f.Shared = HookPolicy(f.Kind, f.LoadBalancer)
	f.Selects = func(m *Machine) bool { return m.Labels["role"] == "edge" }
	f.Groups[0].Object.Labels = map[string]string{v1alpha1.LabelGeneratedFrom: "Node"}
	return f
}

func TestPlanForNodes(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Input)
		want   []string
		// status is the expected status annotation of the first Node.
		status    string
		unchanged bool
	}{
		"steady state": {want: []string{"0:1=Serving", "0:2=Serving"}, unchanged: true},
		"another kind": {change: func(f *Input) { f.Groups[0].Object.Labels[v1alpha1.LabelGeneratedFrom] = "Machine" }, want: []string{"0:1=Serving", "0:2=Serving"}},
		"disabled": {
			change: func(f *Input) { f.Machines[0].Annotations[clusterv1.DisabledAnnotation] = "" }, want: []string{"0:1=Draining", "0:2=Serving"}, status: "ns/api=disabling,other/api=removing",
		},
		"unselected":  {change: func(f *Input) { f.Machines[0].Labels = nil }, want: []string{"0:1=Draining", "0:2=Serving"}, status: "ns/api=removing,other/api=removing"},
		"is gone":     {change: func(f *Input) { f.Machines = f.Machines[1:] }, want: []string{"0:1=Draining", "0:2=Serving"}},
		"all gone":    {change: func(f *Input) { f.Machines = nil }, want: []string{"0:1=Serving", "0:2=Serving"}, unchanged: true},
		"scaled down": {change: func(f *Input) { f.Machines[0].Cause = targetstate.ScaleDown }, want: []string{"0:1=Draining", "0:2=Serving"}, status: "ns/api=removing,other/api=removing"},
		"all scaled down": {change: func(f *Input) {
			f.Machines[0].Cause, f.Machines[1].Cause = targetstate.ScaleDown, targetstate.ScaleDown
		}, want: []string{"0:1=Serving", "0:2=Serving"}, unchanged: true},
		"recreated": {
			change: func(f *Input) { f.Machines[0].UID, f.Machines[0].Annotations = "new", nil }, want: []string{"0:1=Serving", "0:2=Serving"}, status: "ns/api=adding",
		},
		"not ready, and checked": {change: func(f *Input) { f.Machines[0].Ready = "False" }, want: []string{"0:1=Serving", "0:2=Serving"}, unchanged: true},
		"target of another LoadBalancer": {
			change: func(f *Input) {
				f.Machines[0].Annotations, f.Machines[0].Labels = map[string]string{targetstate.StatusAnnotation: "other/api=active"}, nil
				f.Groups[0].Object.Spec.Targets = f.Groups[0].Object.Spec.Targets[1:]
			}, want: []string{"0:2=Serving"}, unchanged: true,
		},
	} {
		f := newNodeInput("1", "2")
		if c.change != nil {
			c.change(&f)
		}
		if AllMissingMessage(f) != "" {
			f.Shared.FrozenReason = AllMissingMessage(f)
		}
		p := NewPlan(f)
		if got := placed(p); !slices.Equal(got, c.want) || p.HasChanges(f) == c.unchanged {
			t.Errorf("%s: %v, changes: %t", name, got, p.HasChanges(f))
		}
		if c.status != "" {
			if got := p.Targets[0].Annotations(f.LoadBalancer)[targetstate.StatusAnnotation]; got != c.status {
				t.Errorf("%s: status annotation = %q, want %q", name, got, c.status)
			}
		}
		for _, m := range p.Targets {
			if m.Hook || m.Kind != targetstate.Nodes {
				t.Errorf("%s: %+v", name, m)
			}
		}
	}
	f := newNodeInput("1", "2")
	f.NoHealthChecks, f.Machines[0].Ready = true, "False"
	if got := NewPlan(f).Groups[0][0].Ready; got == nil || *got {
		t.Error("want Ready = false for an unready Node when there are no health checks")
	}
	// The target of a deleted Node is dropped once it is drained or maxWait elapses.
	f = newNodeInput("1", "2")
	f.Machines, f.Groups[0].Object.Spec.Targets[0].State = f.Machines[1:], v1alpha1.TargetDraining
	f.Groups[0].Proxies[0].Applied = nil
	if got := placed(NewPlan(f)); len(got) != 2 {
		t.Errorf("got targets %v, want 2 until the proxy confirms the drain", got)
	}
	f.Waited = func(string) time.Duration { return DefaultMaxWait }
	if got := placed(NewPlan(f)); len(got) != 1 {
		t.Errorf("%v", got)
	}
}
