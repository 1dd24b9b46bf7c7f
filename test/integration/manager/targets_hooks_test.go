package manager_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	controlplanev1 "fairlead.dev/fairlead/api/controlplane/v1beta1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func (f *targetFixture) setMaxWait(wait time.Duration, then clusterv1.OnMaxWait) {
	f.t.Helper()
	f.update(f.lb, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.MachineHooks = &clusterv1.MachineHooks{MaxWait: &metav1.Duration{Duration: wait}, OnMaxWait: then}
	})
}

func (f *targetFixture) setHookType(by clusterv1.HookType) {
	f.t.Helper()
	f.update(f.lb, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.MachineHooks = &clusterv1.MachineHooks{Type: by}
	})
}

// testHookTypes checks that Machines get the configured Cluster API deletion hook (pre-drain or
// pre-terminate), and are still drained when hooks are disabled.
func testHookTypes(f *targetFixture) {
	one, two := f.createMachine("a1", "prod"), f.createMachine("a2", "prod")
	f.waitForStates("a1=active", "a2=active")
	// Cluster API defines these annotation prefixes.
	const drain, terminate = "pre-drain.delete.hook.machine.cluster.x-k8s.io", "pre-terminate.delete.hook.machine.cluster.x-k8s.io"
	hooks := func(m *unstructured.Unstructured, want ...string) {
		f.t.Helper()
		f.eventually(fmt.Sprintf("Machine %s to have the hooks %v", m.GetName(), want), func(ctx ctx) error {
			err := f.API.Get(ctx, client.ObjectKeyFromObject(m), m)
			var got []string
			for key, value := range m.GetAnnotations() {
				if value == targetstate.HookValue {
					when, _, _ := strings.Cut(key, "/")
					got = append(got, when)
				}
			}
			if err == nil && !slices.Equal(got, want) {
				err = fmt.Errorf("got %v", got)
			}
			return err
		})
	}
	hooks(one, drain)
	f.setHookType(clusterv1.HookPreTerminate)
	hooks(one, terminate)
	hooks(two, terminate)
	f.proxy.targetConns = map[string]int64{"a1": 1, "a2": 1}
	f.Delete(f.t, one)
	f.waitForDeletionBlocked(one)
	hooks(one, terminate)
	f.setHookType(clusterv1.HookNone)
	hooks(one)
	hooks(two)
	f.waitForGroupTargets("a1=Draining", "a2=Serving")
	f.createMachine("a3", "prod")
	f.Delete(f.t, two)
	f.waitForStates("a1=removing", "a2=removing", "a3=active")
	hooks(two)
	f.finalize(one)
	f.finalize(two)
	f.waitForGroupTargets("a1=Draining", "a2=Draining", "a3=Serving")
	f.proxy.targetConns = nil
	f.waitForGroupTargets("a3=Serving")
}

// testControlPlaneDeletion checks that Machine deletion does not wait for a drain when the whole
// control plane is being deleted.
func testControlPlaneDeletion(f *targetFixture) {
	c := f.newCluster("prod", nil)
	f.update(c, func(o client.Object) { f.setControlPlaneRef(o.(*unstructured.Unstructured), "ExternalControlPlane") })
	plane := &controlplanev1.ExternalControlPlane{ObjectMeta: metav1.ObjectMeta{Namespace: f.name, Name: "prod", Finalizers: []string{"example.com/held"}}}
	f.Create(f.t, plane)
	m := f.createMachine("a1", "prod")
	f.waitForStates("a1=active")
	f.proxy.targetConns = map[string]int64{"a1": 1}
	f.Delete(f.t, m)
	f.waitForDeletionBlocked(m)
	f.Delete(f.t, plane)
	f.waitForHookRemoval(m)
	f.waitForGroupTargets("a1=Draining")
	f.finalize(m)
	f.waitForGroupTargets()
	f.update(plane, func(o client.Object) { o.SetFinalizers(nil) })
}
