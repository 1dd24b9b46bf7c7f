package manager_test

import (
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testLateAddresses checks that a Machine gets traffic while only its InfraMachine has addresses, as
// with Metal3, and that an annotation chooses among them. It removes the Machine again.
func testLateAddresses(f *targetFixture) {
	const (
		group      = "infrastructure.cluster.x-k8s.io"
		kind       = "Metal3Machine"
		name       = "late"
		annotation = "fairlead.dev/target-address"
	)
	f.Create(f.t, schemalessCRD(group, "v1beta1", kind))
	infra := newUnstructured(group+"/v1beta1", kind, f.name, name, map[string]any{"spec": map[string]any{}})
	poll.Eventually(f.t, waitTimeout, kind+" to be created", func(ctx ctx) error { return f.API.Create(ctx, infra) })

	m := f.newMachine(name, "prod")
	kubetest.Must(f.t, unstructured.SetNestedField(m.Object, kind, "spec", "infrastructureRef", "kind"))
	f.Create(f.t, m)
	f.waitForTarget(name, "waiting", "")

	f.update(infra, func(o client.Object) {
		o.(*unstructured.Unstructured).Object["status"] = map[string]any{"addresses": []any{
			map[string]any{"type": "InternalIP", "address": "10.0.0.201"},
			map[string]any{"type": "InternalIP", "address": "10.0.0.230"},
		}}
	})
	f.waitForTarget(name, "active", "10.0.0.201")

	// A mistake is reported, and the Machine keeps its traffic.
	f.annotate(m, annotation, "eth1")
	f.waitForSynced("False/NoAddress")
	message := meta.FindStatusCondition(f.lb.Status.Conditions, clusterv1.ConditionTargetsSynced).Message
	if !strings.Contains(message, "Machine "+name) || !strings.Contains(message, annotation) {
		f.t.Errorf("message %q does not name the Machine and the annotation", message)
	}
	f.waitForTarget(name, "active", "10.0.0.201")

	f.annotate(m, annotation, "10.0.0.224/27")
	f.waitForTarget(name, "active", "10.0.0.230")
	f.waitForSynced("True/AsExpected")

	f.Delete(f.t, m)
	f.waitForHookRemoval(m)
	f.finalize(m)
	f.eventually("the target to leave its TargetGroup", func(ctx ctx) error {
		targets, err := f.groupTargets(ctx)
		if _, listed := targets[name]; listed {
			return fmt.Errorf("got targets %+v", targets)
		}
		return err
	})
}

// waitForTarget waits until the LoadBalancer's status lists a target with the given state and address.
func (f *targetFixture) waitForTarget(name, state, address string) {
	f.t.Helper()
	matches := func(t clusterv1.TargetStatus) bool { return t.Name == name && t.State == state && t.Address == address }
	f.eventually(fmt.Sprintf("target %s to be %s at %q", name, state, address), func(ctx ctx) error {
		l := &clusterv1.LoadBalancer{}
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(f.lb), l); err != nil {
			return err
		}
		if !slices.ContainsFunc(l.Status.Targets, matches) {
			return fmt.Errorf("got targets %+v", l.Status.Targets)
		}
		return nil
	})
}
