package manager_test

import (
	"errors"
	"fmt"
	"maps"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// newNodeFixture creates a proxy and a LoadBalancer that targets the hub's Nodes labeled
// role=<scenario name>.
func (h *hub) newNodeFixture(addresses string) *targetFixture {
	h.t.Helper()
	pool := h.newPool(addresses)
	pool.Spec.AllowedConsumers = &v1alpha1.AllowedConsumers{NamespaceSelector: &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{
		{Key: "kubernetes.io/metadata.name", Operator: metav1.LabelSelectorOpIn, Values: []string{h.name, h.name + "-too"}},
	}}}
	h.Create(h.t, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: h.name}}, pool, h.newClass())
	f := &targetFixture{hub: h, proxy: h.startFakeProxy("edge"), lb: h.newNodeLoadBalancer(h.name)}
	f.proxy.renewOnRequest()
	h.Create(h.t, f.lb)
	return f
}

func (h *hub) newNodeLoadBalancer(namespace string) *clusterv1.LoadBalancer {
	return &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "api"},
		Spec: clusterv1.LoadBalancerSpec{
			ClassName: h.name, TargetKind: &clusterv1.KindReference{Kind: "Node"}, Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"role": h.name}},
			Ports: []clusterv1.Port{{Port: 443, TargetPort: 30443, Protocol: clusterv1.ProtocolTCP}},
		},
	}
}

func (f *targetFixture) createNode(name string) *corev1.Node {
	f.t.Helper()
	f.lastOctet++
	n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{"role": f.name}}}
	f.Create(f.t, n)
	poll.Eventually(f.t, waitTimeout, "Node "+name+" to be ready", func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(n), n); err != nil {
			return err
		}
		n.Status.Addresses = []corev1.NodeAddress{{Type: corev1.NodeHostName, Address: name}, {Type: corev1.NodeInternalIP, Address: fmt.Sprintf("10.0.1.%d", f.lastOctet)}}
		n.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
		return f.API.Status().Update(ctx, n)
	})
	return n
}

func (f *targetFixture) updateNode(n *corev1.Node, change func(*corev1.Node)) {
	f.t.Helper()
	f.update(n, func(o client.Object) { change(o.(*corev1.Node)) })
}

func (f *targetFixture) waitForNodeStatus(n *corev1.Node, want string) {
	f.t.Helper()
	f.eventually(fmt.Sprintf("Node %s to have status annotation %q", n.Name, want), func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(n), n); err != nil {
			return err
		}
		if got := n.Annotations[targetstate.StatusAnnotation]; got != want {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
}

// waitForOpenConnections waits until the target is in the given state and is draining open
// connections.
func (f *targetFixture) waitForOpenConnections(name, state string) {
	f.t.Helper()
	f.eventually(name+" to drain", func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(f.lb), f.lb); err != nil {
			return err
		}
		for _, t := range f.lb.Status.Targets {
			if t.Name == name && t.State == state && t.Reason == targetstate.ReasonDraining && strings.Contains(t.Message, "open connections") {
				return nil
			}
		}
		return fmt.Errorf("%+v", f.lb.Status.Targets)
	})
}

// testNodeTargets checks that Nodes are drained when they are disabled, deselected or excluded. The
// Nodes are targets of two LoadBalancers that have the same name in different namespaces.
func testNodeTargets(f *targetFixture) {
	n1, n2, n3 := f.createNode("n1"), f.createNode("n2"), f.createNode("n3")
	f.waitForSynced("False/Forbidden")
	if err := rbac.InstallNodes(f.t.Context(), f.RESTConfig()); err != nil {
		f.t.Fatal(err)
	}
	f.waitForSynced("True/AsExpected")
	f.waitForStates("n1=active", "n2=active", "n3=active")
	f.waitForConditions("Programmed=True", "Degraded=False")
	if f.lb.Status.TargetKind != "Node" || f.lb.Status.TargetSelector != "role="+f.name {
		f.t.Errorf("unexpected targetKind %s or targetSelector %s", f.lb.Status.TargetKind, f.lb.Status.TargetSelector)
	}
	f.waitForNodeStatus(n1, f.name+"/api=active")
	f.Create(f.t, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: f.name + "-too"}})
	f.proxy.extraNamespaces = []string{f.name + "-too"}
	other := f.newNodeLoadBalancer(f.name + "-too")
	f.Create(f.t, other)
	f.waitForNodeStatus(n1, f.name+"-too/api=active,"+f.name+"/api=active")

	f.proxy.targetConns = map[string]int64{"n1": 1}
	f.updateNode(n1, func(n *corev1.Node) { n.Annotations[clusterv1.DisabledAnnotation] = "" })
	f.waitForOpenConnections("n1", string(targetstate.Disabling))
	f.proxy.targetConns = nil
	f.waitForStates("n1=disabled", "n2=active", "n3=active")
	f.updateNode(n1, func(n *corev1.Node) { delete(n.Annotations, clusterv1.DisabledAnnotation) })
	f.waitForStates("n1=active", "n2=active", "n3=active")

	f.proxy.targetConns = map[string]int64{"n1": 1}
	f.updateNode(n1, func(n *corev1.Node) { delete(n.Labels, "role") })
	f.waitForOpenConnections("n1", string(targetstate.Removing))
	f.proxy.targetConns = nil
	f.waitForStates("n2=active", "n3=active")
	f.waitForGroupTargets("n2=Serving", "n3=Serving")
	f.waitForNodeStatus(n1, "")
	f.updateNode(n1, func(n *corev1.Node) {
		n.Labels = map[string]string{"role": f.name, corev1.LabelNodeExcludeBalancers: ""}
	})
	f.updateNode(n2, func(n *corev1.Node) { n.Labels[corev1.LabelNodeExcludeBalancers] = "" })
	f.waitForStates("n3=active")
	for _, n := range []*corev1.Node{n1, n2} {
		f.updateNode(n, func(n *corev1.Node) { delete(n.Labels, corev1.LabelNodeExcludeBalancers); n.Spec.Unschedulable = true })
	}
	f.waitForStates("n1=active", "n2=active", "n3=active")
	f.waitForGroupTargets("n1=Serving", "n2=Serving", "n3=Serving")
	testNodeCleanup(f, other, n1, n2, n3)
}

// testInvalidNodeSpec checks that a LoadBalancer with Node targets is invalid if it has an empty
// selector or sets clusterName. Its existing targets must stay unchanged.
func testInvalidNodeSpec(f *targetFixture) {
	f.createNode("w1")
	f.createNode("w2")
	f.waitForStates("w1=active", "w2=active")
	setSelector := func(s *metav1.LabelSelector, cluster string) {
		f.update(f.lb, func(o client.Object) {
			spec := &o.(*clusterv1.LoadBalancer).Spec
			spec.Selector, spec.ClusterName = s, cluster
		})
	}
	right := f.lb.Spec.Selector
	setSelector(&metav1.LabelSelector{}, "")
	f.waitForSynced("False/Invalid")
	third := f.createNode("w4")
	f.waitForGroupTargets("w1=Serving", "w2=Serving")
	setSelector(right, "prod")
	f.waitForSynced("False/Invalid")
	f.waitForConditions("Degraded=True/Invalid")
	f.waitForGroupTargets("w1=Serving", "w2=Serving")
	f.waitForNodeStatus(third, "")
	setSelector(right, "")
	f.waitForSynced("True/AsExpected")
	f.waitForStates("w1=active", "w2=active", "w4=active")
	f.Delete(f.t, third)
	f.waitForGroupTargets("w1=Serving", "w2=Serving")
}

// testNodeCleanup checks that deleting a LoadBalancer removes it from the Nodes' status
// annotations.
func testNodeCleanup(f *targetFixture, other *clusterv1.LoadBalancer, nodes ...*corev1.Node) {
	f.Delete(f.t, other)
	f.WaitDeleted(f.t, other)
	for _, n := range nodes {
		f.waitForNodeStatus(n, f.name+"/api=active")
	}
	f.Delete(f.t, f.lb)
	f.eventually("the LoadBalancer and its generated objects to be deleted", func(ctx ctx) error {
		for _, o := range []client.Object{f.lb, &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: f.name, Name: "api-targets-0"}}} {
			if err := f.API.Get(ctx, client.ObjectKeyFromObject(o), o); client.IgnoreNotFound(err) != nil || err == nil {
				return errors.Join(err, fmt.Errorf("%T still exists", o))
			}
		}
		return nil
	})
	for _, n := range nodes {
		f.waitForNodeStatus(n, "")
		f.Delete(f.t, n)
	}
}

// testTargetKindSwitch switches a LoadBalancer from Machines to Nodes and back. The old targets
// must serve until a new one is active, and then be drained.
func testTargetKindSwitch(f *targetFixture) {
	m := f.createMachine("a1", "prod")
	f.waitForStates("a1=active")
	f.proxy.targetConns = map[string]int64{"a1": 1}
	before := f.lb.Spec.DeepCopy()
	f.update(f.lb, func(o client.Object) {
		spec := &o.(*clusterv1.LoadBalancer).Spec
		spec.ClusterName, spec.TargetKind, spec.Selector = "", &clusterv1.KindReference{Kind: "Node"}, &metav1.LabelSelector{MatchLabels: map[string]string{"role": f.name}}
	})
	f.waitForSynced("False/ReconciliationPaused")
	f.waitForGroupTargets("a1=Serving")
	n := f.createNode("turned-1")
	f.waitForStates("turned-1=active")
	f.waitForGroupTargets("a1=Draining", "turned-1=Serving")
	if held, err := f.hasHook(f.t.Context(), m); err != nil || !held {
		f.t.Errorf("Machine lost its hook while connections are open: %v, %v", m.GetAnnotations(), err)
	}
	f.proxy.targetConns = nil
	f.waitForHookRemoval(m)
	f.waitForGroupTargets("turned-1=Serving")
	f.eventually("the Machine's status annotation to be removed", func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(m), m); err != nil || m.GetAnnotations()[targetstate.StatusAnnotation] != "" {
			return errors.Join(err, fmt.Errorf("%v", m.GetAnnotations()))
		}
		return nil
	})
	f.update(f.lb, func(o client.Object) { o.(*clusterv1.LoadBalancer).Spec = *before })
	f.waitForStates("a1=active")
	f.waitForGroupTargets("a1=Serving")
	f.waitForNodeStatus(n, "")
	f.Delete(f.t, n)
}

// testNodeRBACRevoked checks that the manager reports Forbidden and leaves the targets unchanged
// while it cannot read Nodes.
func testNodeRBACRevoked(f *targetFixture) {
	f.createNode("r1")
	n := f.createNode("r2")
	f.waitForStates("r1=active", "r2=active")
	b := &rbacv1.ClusterRoleBinding{}
	if err := f.API.Get(f.t.Context(), client.ObjectKey{Name: "fairlead-nodes"}, b); err != nil {
		f.t.Fatal(err)
	}
	f.Delete(f.t, b.DeepCopy())
	f.waitForSynced("False/Forbidden")
	f.Delete(f.t, n)
	f.update(f.lb, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.IdleTimeout = &metav1.Duration{Duration: 1 << 36}
	})
	f.waitForSynced("False/Forbidden") // wait until the status reflects the updated spec
	f.waitForGroupTargets("r1=Serving", "r2=Serving")
	f.Create(f.t, &rbacv1.ClusterRoleBinding{ObjectMeta: metav1.ObjectMeta{Name: b.Name, Labels: maps.Clone(b.Labels)}, RoleRef: b.RoleRef, Subjects: b.Subjects})
	f.waitForSynced("True/AsExpected")
	f.waitForStates("r1=active")
	f.waitForGroupTargets("r1=Serving")
}
