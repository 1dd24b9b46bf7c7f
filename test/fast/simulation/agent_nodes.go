package simulation

import (
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	groupName = "nodes"
	maxNodes  = 3
	drained   = "drained"
)

// node is a Node of a tenant cluster.
type node struct {
	uid, address string
	draining     bool
	// removing is true if the node is to be removed once it is drained.
	removing bool
}

func (a *agent) addNode() {
	for i := range maxNodes {
		name := fmt.Sprintf("n%d", i)
		if a.nodes[name] == nil {
			a.nodesCreated++
			a.nodes[name] = &node{uid: fmt.Sprintf("%s-%s-%d", a.namespace, name, a.nodesCreated), address: fmt.Sprintf("10.0.%d.%d", i, 1+a.w.n(100))}
			return
		}
	}
}

func (a *agent) renumber() {
	for _, name := range sortedNames(a.nodes) {
		if a.w.n(2) == 0 {
			a.nodes[name].address = fmt.Sprintf("10.0.9.%d", 1+a.w.n(100))
			return
		}
	}
}

// changeNodes randomly drains, undrains, removes or adds a node.
func (a *agent) changeNodes() {
	for _, name := range sortedNames(a.nodes) {
		n := a.nodes[name]
		if a.w.n(3) > 0 {
			continue
		}
		switch a.w.n(3) {
		case 0:
			n.draining = true
		case 1:
			n.draining, n.removing = true, true
		case 2:
			n.draining, n.removing = false, false
		}
		a.w.trace("node %s of %s: draining=%v removing=%v", n.uid, a.namespace, n.draining, n.removing)
		return
	}
	a.addNode()
}

func (a *agent) group() *v1alpha1.TargetGroup {
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: a.namespace, Name: groupName, Labels: map[string]string{"targets": groupName}}}
	for _, name := range sortedNames(a.nodes) {
		n := a.nodes[name]
		t := v1alpha1.Target{Name: name, UID: n.uid, Addresses: []string{n.address}}
		if n.draining {
			t.State = v1alpha1.TargetDraining
		}
		g.Spec.Targets = append(g.Spec.Targets, t)
	}
	return g
}

// stepGroup syncs the TargetGroup with the nodes. It returns false if there was nothing to do.
func (a *agent) stepGroup() bool {
	have := a.groups[groupName]
	if have == nil {
		_, err := a.link.create(a.group())
		return err == nil || a.w.n(2) == 0
	}
	for _, name := range sortedNames(a.nodes) {
		n := a.nodes[name]
		if n.removing && specHasTarget(have, n.uid, v1alpha1.TargetDraining) && statusHasTarget(have, n.uid, drained) {
			delete(a.nodes, name)
		}
	}
	want := a.group()
	if equality.Semantic.DeepEqual(have.Spec, want.Spec) {
		return false
	}
	uid := have.UID
	_, _ = a.link.request(func() (client.Object, error) {
		o, err := a.w.server.get(targetGroups, types.NamespacedName{Namespace: a.namespace, Name: groupName})
		if err != nil {
			return nil, err
		}
		next := o.(*v1alpha1.TargetGroup).DeepCopy()
		next.UID, next.Spec = uid, want.Spec
		return a.w.server.update(next)
	})
	return true
}
