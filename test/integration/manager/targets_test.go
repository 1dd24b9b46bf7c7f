package manager_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// machineFinalizer is Cluster API's finalizer. Tests remove it themselves because no Cluster API
// controllers run.
const machineFinalizer = "machine.cluster.x-k8s.io"

// targetFixture is a LoadBalancer and an optional fake proxy in a namespace that belongs to no
// Tenant.
type targetFixture struct {
	*hub
	proxy *fakeProxy
	lb    *clusterv1.LoadBalancer
	// lastOctet is the last octet of the most recently assigned Machine or Node address.
	lastOctet int
}

// TestTargetLifecycle tests Machines and Nodes as targets, with the production RBAC rules.
func TestTargetLifecycle(t *testing.T) {
	t.Parallel()
	shared := newHub(t)
	if err := rbac.InstallClusterAPI(t.Context(), shared.RESTConfig()); err != nil {
		t.Fatal(err)
	}
	shared.InstallClusterAPIKinds(t, "Cluster", "Machine")
	// Scenarios that restart the manager run first, so that the others can share one manager.
	restart := shared.restarter(shared.startManager(app.LeaderElection{}))
	t.Run("rollout", func(t *testing.T) {
		h := &hub{Cluster: shared.Cluster, t: t, name: "rollout"}
		testRollout(h.newMachineFixture("192.0.2.0-192.0.2.3"), restart)
	})
	t.Run("service-backend", func(t *testing.T) {
		testMachinesWithServiceBackend(&hub{Cluster: shared.Cluster, t: t, name: "service-backend"}, restart)
	})
	t.Run("external-backend", func(t *testing.T) {
		testExternalBackend(&hub{Cluster: shared.Cluster, t: t, name: "external-backend"}, restart)
	})
	t.Run("readiness", func(t *testing.T) { testMachineReadiness(&hub{Cluster: shared.Cluster, t: t, name: "readiness"}) })

	// These scenarios mostly wait, and each has its own namespace and proxy pool.
	var running sync.WaitGroup
	slots := make(chan struct{}, 4)
	for i, scenario := range []struct {
		name string
		run  func(*targetFixture)
	}{
		{"drained", testDrainCommand}, {"paused", testPausedCluster}, {"deleted", testLoadBalancerDeletion}, {"hook-removed", testHookRemovedManually},
		{"selectors", testMachineSelectors}, {"maxwait", testMaxWait}, {"cluster-deleted", testClusterDeletion}, {"name-conflict", testTargetGroupNameConflict}, {"no-cluster-name", testWithoutClusterName}, {"sync-blocked", testSyncBlocked}, {"replacement", testLoadBalancerReplacement},
		{"hooktypes", testHookTypes}, {"control-plane-deleted", testControlPlaneDeletion}, {"machine-pool", testMachinePool},
		{"late-addresses", testLateAddresses}, {"dead-proxy", testDeadProxyBlocksMachine},
	} {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(scenario.name, func(t *testing.T) {
				h := &hub{Cluster: shared.Cluster, t: t, name: scenario.name}
				scenario.run(h.newMachineFixture(fmt.Sprintf("192.0.2.%d/30", 4*(i+1))))
			})
		})
	}
	running.Wait()

	for i, scenario := range []struct {
		name string
		run  func(*targetFixture)
	}{{"nodes", testNodeTargets}, {"invalid-node-spec", testInvalidNodeSpec}, {"kind-switch", testTargetKindSwitch}} {
		t.Run(scenario.name, func(t *testing.T) {
			h, addresses := &hub{Cluster: shared.Cluster, t: t, name: scenario.name}, fmt.Sprintf("192.0.2.%d/30", 200+4*i)
			if scenario.name == "kind-switch" {
				scenario.run(h.newMachineFixture(addresses))
			} else {
				scenario.run(h.newNodeFixture(addresses))
			}
		})
	}
	t.Run("node-service-backend", func(t *testing.T) {
		testNodesWithServiceBackend(&hub{Cluster: shared.Cluster, t: t, name: "node-service-backend"})
	})
	if !t.Failed() {
		shared.checkWriteLimits(map[string]int{"paused": 130, "selectors": 300, "name-conflict": 150, "hook-removed": 110})
		shared.checkManagerRBAC("fairlead-machines")
		shared.checkManagerRBAC("fairlead-nodes")
	}
	// These run last because they revoke permissions that the other scenarios need.
	t.Run("machine-rbac", func(t *testing.T) {
		h := &hub{Cluster: shared.Cluster, t: t, name: "machine-rbac"}
		testMachineRBACRevoked(h.newMachineFixture("192.0.2.128/30"))
	})
	t.Run("node-rbac", func(t *testing.T) {
		h := &hub{Cluster: shared.Cluster, t: t, name: "node-rbac"}
		testNodeRBACRevoked(h.newNodeFixture("192.0.2.132/30"))
	})
}

// newMachineFixture creates a proxy, a Cluster and its control plane LoadBalancer, which has no
// selector.
func (h *hub) newMachineFixture(addresses string, change ...func(*clusterv1.LoadBalancer)) *targetFixture {
	h.t.Helper()
	pool := h.newPool(addresses)
	pool.Spec.AllowedConsumers = &v1alpha1.AllowedConsumers{NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"kubernetes.io/metadata.name": h.name}}}
	h.Create(h.t, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: h.name}}, pool, h.newClass())
	c := h.newCluster("prod", nil)
	c.SetAnnotations(map[string]string{targetstate.NameAnnotation: "api"})
	f := &targetFixture{hub: h, proxy: h.startFakeProxy("edge"), lb: &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: "api"},
		Spec: clusterv1.LoadBalancerSpec{
			ClassName: h.name, ClusterName: "prod", Ports: []clusterv1.Port{{Port: 6443, TargetPort: 6443, Protocol: clusterv1.ProtocolTCP}},
		},
	}}
	f.proxy.renewOnRequest()
	for _, x := range change {
		x(f.lb)
	}
	h.Create(h.t, c, f.lb)
	return f
}

// eventually polls check until it returns nil, and syncs the fake proxy before each attempt.
func (f *targetFixture) eventually(what string, check func(ctx) error) {
	f.t.Helper()
	poll.Eventually(f.t, 4*waitTimeout, what, func(ctx ctx) error {
		if f.proxy != nil {
			if err := f.proxy.apply(ctx); err != nil {
				return err
			}
		}
		return check(ctx)
	})
}

func (f *targetFixture) newMachine(name, cluster string) *unstructured.Unstructured {
	m := newUnstructured("cluster.x-k8s.io/v1beta2", "Machine", f.name, name, map[string]any{"spec": map[string]any{
		"clusterName": cluster, "bootstrap": map[string]any{"dataSecretName": "none"},
		"infrastructureRef": map[string]any{"apiGroup": "infrastructure.cluster.x-k8s.io", "kind": "DevMachine", "name": name},
	}})
	m.SetLabels(map[string]string{targetstate.ClusterNameLabel: cluster, targetstate.ControlPlaneLabel: ""})
	m.SetFinalizers([]string{machineFinalizer})
	return m
}

// createMachine creates a control plane Machine with an address.
func (f *targetFixture) createMachine(name, cluster string) *unstructured.Unstructured {
	f.t.Helper()
	m := f.newMachine(name, cluster)
	f.Create(f.t, m)
	f.assignAddress(m)
	return m
}

// assignAddress sets the Machine's address, as an infrastructure provider would.
func (f *targetFixture) assignAddress(m *unstructured.Unstructured) {
	f.t.Helper()
	f.lastOctet++
	address := fmt.Sprintf("10.0.0.%d", f.lastOctet)
	poll.Eventually(f.t, waitTimeout, "Machine "+m.GetName()+" to have an address", func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(m), m); err != nil {
			return err
		}
		m.Object["status"] = map[string]any{"addresses": []any{
			map[string]any{"type": "Hostname", "address": m.GetName()}, map[string]any{"type": "InternalIP", "address": address + "/24"},
		}}
		return f.API.Status().Update(ctx, m)
	})
}

// waitForStates waits until the LoadBalancer's status lists exactly the given "name=state" targets.
func (f *targetFixture) waitForStates(want ...string) {
	f.t.Helper()
	f.eventually("targets "+strings.Join(want, " "), func(ctx ctx) error { return f.checkStates(ctx, want...) })
}

func (f *targetFixture) checkStates(ctx ctx, want ...string) error {
	if err := f.API.Get(ctx, client.ObjectKeyFromObject(f.lb), f.lb); err != nil {
		return err
	}
	var got, active []string
	for _, t := range f.lb.Status.Targets {
		got = append(got, t.Name+"="+t.State)
		if t.State == string(targetstate.Active) {
			active = append(active, t.Name)
		}
	}
	if !slices.Equal(got, want) || !slices.Equal(active, f.lb.Status.ActiveTargets) || f.lb.Status.TargetSummary != fmt.Sprintf("%d/%d", len(active), len(want)) {
		return fmt.Errorf("got targets %v, active %v, summary %s: %+v", got, f.lb.Status.ActiveTargets, f.lb.Status.TargetSummary, f.lb.Status)
	}
	return nil
}

// groupTargets returns the targets of the generated TargetGroup by name.
func (f *targetFixture) groupTargets(ctx ctx) (map[string]v1alpha1.Target, error) {
	g := &v1alpha1.TargetGroup{}
	if err := f.API.Get(ctx, client.ObjectKey{Namespace: f.name, Name: f.lb.Name + "-targets-0"}, g); err != nil {
		return nil, err
	}
	out := map[string]v1alpha1.Target{}
	for _, t := range g.Spec.Targets {
		out[t.Name] = t
	}
	return out, nil
}

// waitForGroupTargets waits until the generated TargetGroup has exactly the given "name=state"
// targets.
func (f *targetFixture) waitForGroupTargets(want ...string) {
	f.t.Helper()
	f.eventually("TargetGroup targets "+strings.Join(want, " "), func(ctx ctx) error {
		have, err := f.groupTargets(ctx)
		if err != nil {
			return err
		}
		var got []string
		for _, name := range slices.Sorted(maps.Keys(have)) {
			got = append(got, name+"="+string(have[name].State))
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("got %v", got)
		}
		return nil
	})
}

func (f *targetFixture) hasHook(ctx ctx, m *unstructured.Unstructured) (bool, error) {
	err := f.API.Get(ctx, client.ObjectKeyFromObject(m), m)
	return targetstate.HasHook(m.GetAnnotations(), f.lb.Name), err
}

func (f *targetFixture) waitForHookRemoval(m *unstructured.Unstructured) {
	f.t.Helper()
	f.eventually("the hook of "+m.GetName()+" to be removed", func(ctx ctx) error {
		if still, err := f.hasHook(ctx, m); err != nil || still {
			return errors.Join(err, fmt.Errorf("got annotations %v", m.GetAnnotations()))
		}
		return nil
	})
}

// finalize completes a Machine's deletion, as Cluster API would.
func (f *targetFixture) finalize(m *unstructured.Unstructured) {
	f.t.Helper()
	f.update(m, func(o client.Object) { o.SetFinalizers(nil) })
	f.WaitDeleted(f.t, m)
}

// waitForDeletionBlocked waits until a deleted Machine is draining open connections, and checks
// that Fairlead's hook still blocks the deletion.
func (f *targetFixture) waitForDeletionBlocked(m *unstructured.Unstructured) {
	f.t.Helper()
	f.eventually("Machine "+m.GetName()+" to wait for the proxy", func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(f.lb), f.lb); err != nil {
			return err
		}
		for _, t := range f.lb.Status.Targets {
			if t.Name == m.GetName() && t.Reason == targetstate.ReasonDraining && strings.Contains(t.Message, "open connections") {
				return nil
			}
		}
		return fmt.Errorf("%+v", f.lb.Status.Targets)
	})
	if still, err := f.hasHook(f.t.Context(), m); err != nil || !still || m.GetAnnotations()[targetstate.StatusAnnotation] != string(targetstate.Removing) {
		f.t.Errorf("Machine %s has no hook: %v, %v", m.GetName(), m.GetAnnotations(), err)
	}
}

func (f *targetFixture) waitForConditions(wants ...string) {
	f.t.Helper()
	f.eventually(strings.Join(wants, ", "), func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(f.lb), f.lb); err != nil {
			return err
		}
		for _, want := range wants {
			if err := checkCondition(f.lb.Status.Conditions, want); err != nil {
				return err
			}
			if c := meta.FindStatusCondition(f.lb.Status.Conditions, strings.Split(want, "=")[0]); c.ObservedGeneration != f.lb.Generation {
				return fmt.Errorf("condition %s has observedGeneration %d, want %d", c.Type, c.ObservedGeneration, f.lb.Generation)
			}
		}
		return nil
	})
}

// waitForSynced waits until the TargetsSynced condition matches want ("Status/Reason").
func (f *targetFixture) waitForSynced(want string) {
	f.t.Helper()
	f.waitForConditions(clusterv1.ConditionTargetsSynced + "=" + want)
}

// testRollout replaces three control plane Machines one at a time. Each deletion must wait until
// the proxy reports no open connections. The manager restarts during the second drain.
func testRollout(f *targetFixture, restart func(meanwhile func())) {
	one := f.newMachine("a1", "prod")
	f.Create(f.t, one)
	f.waitForStates("a1=waiting")
	f.assignAddress(one)
	old := []*unstructured.Unstructured{one, f.createMachine("a2", "prod"), f.createMachine("a3", "prod")}
	f.waitForStates("a1=active", "a2=active", "a3=active")
	f.waitForConditions("Programmed=True", "Degraded=False")
	if f.lb.Status.TargetKind != "Machine.cluster.x-k8s.io" || !strings.Contains(f.lb.Status.TargetSelector, targetstate.NameLabel+"=api") {
		f.t.Errorf("unexpected targetKind %s or targetSelector %s", f.lb.Status.TargetKind, f.lb.Status.TargetSelector)
	}
	for i, m := range old {
		if still, err := f.hasHook(f.t.Context(), m); err != nil || !still || m.GetLabels()[targetstate.NameLabel] != "api" {
			f.t.Errorf("Machine %s: %v, %v, %v", m.GetName(), m.GetLabels(), m.GetAnnotations(), err)
		}
		name := fmt.Sprintf("b%d", i+1)
		f.createMachine(name, "prod")
		f.eventually(name+" to be active", func(ctx ctx) error {
			if err := f.API.Get(ctx, client.ObjectKeyFromObject(f.lb), f.lb); err != nil {
				return err
			}
			if !slices.Contains(f.lb.Status.ActiveTargets, name) {
				return fmt.Errorf("active: %v", f.lb.Status.ActiveTargets)
			}
			return nil
		})
		f.proxy.targetConns = map[string]int64{m.GetName(): 2}
		f.Delete(f.t, m)
		f.waitForDeletionBlocked(m)
		if i == 1 {
			restart(func() {
				f.proxy.targetConns = nil
				f.proxy.catchUp()
			})
		}
		f.proxy.targetConns = nil
		f.waitForHookRemoval(m)
		have, err := f.groupTargets(f.t.Context())
		if err != nil || have[m.GetName()].State != v1alpha1.TargetDraining || m.GetAnnotations()[targetstate.StatusAnnotation] != string(targetstate.Removed) {
			f.t.Errorf("Machine %s has target %+v and annotations %v, want Draining and removed (error: %v)", m.GetName(), have[m.GetName()], m.GetAnnotations(), err)
		}
		f.finalize(m)
	}
	f.waitForStates("b1=active", "b2=active", "b3=active")
	f.waitForGroupTargets("b1=Serving", "b2=Serving", "b3=Serving")

	// A Machine that is recreated with the same name is a new target.
	again := &unstructured.Unstructured{}
	again.SetGroupVersionKind(one.GroupVersionKind())
	again.SetNamespace(f.name)
	again.SetName("b3")
	f.Delete(f.t, again)
	f.waitForHookRemoval(again)
	f.finalize(again)
	again = f.createMachine("b3", "prod")
	f.eventually("target b3 to have the new Machine's UID", func(ctx ctx) error {
		have, err := f.groupTargets(ctx)
		if err == nil && have["b3"].UID != string(again.GetUID()) {
			return fmt.Errorf("got %+v", have["b3"])
		}
		return err
	})
	f.waitForStates("b1=active", "b2=active", "b3=active")
}

// testPausedCluster checks that targets and Machine deletion hooks do not change while the Cluster
// is paused, even if Machines are deleted.
func testPausedCluster(f *targetFixture) {
	m, lost := f.createMachine("a1", "prod"), f.createMachine("a2", "prod")
	f.waitForStates("a1=active", "a2=active")
	c := f.newCluster("prod", nil)
	pause := func(on bool) {
		f.update(c, func(o client.Object) {
			if err := unstructured.SetNestedField(o.(*unstructured.Unstructured).Object, on, "spec", "paused"); err != nil {
				f.t.Error(err)
			}
		})
	}
	pause(true)
	f.waitForSynced("False/ReconciliationPaused")
	f.waitForConditions("Degraded=True/ReconciliationPaused")
	f.Delete(f.t, m)
	f.Delete(f.t, lost)
	f.finalize(lost)
	f.update(f.lb, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.IdleTimeout = &metav1.Duration{Duration: 1 << 36}
	})
	f.waitForSynced("False/ReconciliationPaused")
	f.waitForGroupTargets("a1=Serving", "a2=Serving")
	if still, err := f.hasHook(f.t.Context(), m); err != nil || !still {
		f.t.Errorf("%v, %v", m.GetAnnotations(), err)
	}
	pause(false)
	f.waitForSynced("True/AsExpected")
	f.waitForHookRemoval(m)
	f.finalize(m)
	f.waitForGroupTargets()
	f.waitForConditions("Degraded=True/NoTargets")
}

// testLoadBalancerDeletion checks that deleting a LoadBalancer removes its deletion hooks from the
// Machines, even if connections are open.
func testLoadBalancerDeletion(f *targetFixture) {
	m, other := f.createMachine("a1", "prod"), f.createMachine("a2", "prod")
	f.waitForStates("a1=active", "a2=active")
	f.proxy.targetConns = map[string]int64{"a1": 1}
	f.Delete(f.t, m)
	f.waitForDeletionBlocked(m)
	f.Delete(f.t, f.lb)
	f.waitForHookRemoval(m)
	f.eventually("the LoadBalancer and its generated objects to be deleted", func(ctx ctx) error {
		for _, o := range []client.Object{f.lb, &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: f.name, Name: "api-targets-0"}}} {
			if err := f.API.Get(ctx, client.ObjectKeyFromObject(o), o); client.IgnoreNotFound(err) != nil || err == nil {
				return errors.Join(err, fmt.Errorf("%T still exists", o))
			}
		}
		return nil
	})
	f.waitForHookRemoval(other)
	if a := other.GetAnnotations(); a[targetstate.StatusAnnotation] != "" || a[targetstate.NameAnnotation] != "" {
		f.t.Errorf("leftover annotations: %v", a)
	}
}

// testHookRemovedManually checks that the manager restores a deletion hook that a user removes,
// unless the Machine is being deleted. Such a Machine is still drained.
func testHookRemovedManually(f *targetFixture) {
	m := f.createMachine("a1", "prod")
	f.createMachine("a2", "prod")
	f.waitForStates("a1=active", "a2=active")
	key := targetstate.HookKey(clusterv1.HookPreDrain, "api")
	strip := func() { f.annotate(m, key, "-") }
	strip()
	f.eventually("the hook to be back", func(ctx ctx) error {
		if has, err := f.hasHook(ctx, m); err != nil || !has {
			return errors.Join(err, errors.New("the hook is missing"))
		}
		return nil
	})
	f.proxy.targetConns = map[string]int64{"a1": 1}
	f.Delete(f.t, m)
	f.waitForDeletionBlocked(m)
	strip()
	f.waitForGroupTargets("a1=Draining", "a2=Serving")
	f.proxy.targetConns = nil
	f.waitForStates("a1=removed", "a2=active")
	if has, err := f.hasHook(f.t.Context(), m); err != nil || has {
		f.t.Errorf("%v, %v", m.GetAnnotations(), err)
	}
	f.finalize(m)
	f.waitForGroupTargets("a2=Serving")
}

// testMachineSelectors checks that bad selectors and unknown target kinds are reported and never
// send traffic to the wrong Machines.
func testMachineSelectors(f *targetFixture) {
	f.Create(f.t, f.newCluster("other", nil))
	first := f.createMachine("a1", "prod")
	second, third := f.createMachine("a2", "prod"), f.createMachine("a3", "prod")
	foreign := f.createMachine("x1", "other")
	f.waitForStates("a1=active", "a2=active", "a3=active")
	leaves := func(m *unstructured.Unstructured) {
		f.Delete(f.t, m)
		f.waitForHookRemoval(m)
		f.finalize(m)
	}
	setSelector := func(s *metav1.LabelSelector, cluster string) {
		f.update(f.lb, func(o client.Object) {
			spec := &o.(*clusterv1.LoadBalancer).Spec
			spec.Selector, spec.ClusterName = s, cluster
			spec.TargetKind = &clusterv1.KindReference{APIGroup: "cluster.x-k8s.io", Kind: "Machine"}
		})
	}
	everything := &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{Key: targetstate.ClusterNameLabel, Operator: metav1.LabelSelectorOpExists}}}
	setSelector(everything, "prod")
	f.waitForSynced("False/MachineClusterMismatch")
	f.waitForStates("a1=active", "a2=active", "a3=active")
	setSelector(everything, "")
	f.waitForSynced("False/MachineClusterMismatch")
	f.waitForGroupTargets("a1=Serving", "a2=Serving", "a3=Serving")
	leaves(second)
	f.waitForGroupTargets("a1=Serving", "a3=Serving")
	setSelector(&metav1.LabelSelector{}, "")
	f.waitForSynced("False/Invalid")
	f.waitForGroupTargets("a1=Serving", "a3=Serving")
	leaves(third)
	f.waitForGroupTargets("a1=Serving")
	setSelector(&metav1.LabelSelector{MatchLabels: map[string]string{targetstate.ClusterNameLabel: "nonexistent"}}, "")
	f.waitForSynced("False/ClusterNotFound")
	f.waitForGroupTargets("a1=Serving")
	setSelector(&metav1.LabelSelector{MatchLabels: map[string]string{"app": "nothing"}}, "prod")
	f.waitForSynced("True/AsExpected")
	f.waitForGroupTargets()
	f.waitForConditions("Degraded=True/NoTargets")
	setSelector(nil, "prod")
	f.waitForStates("a1=active")
	if has, err := f.hasHook(f.t.Context(), foreign); err != nil || has {
		f.t.Errorf("another Cluster's Machine has %v, %v", foreign.GetAnnotations(), err)
	}

	// An unknown target kind leaves targets and hooks unchanged.
	f.update(f.lb, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.TargetKind = &clusterv1.KindReference{APIGroup: "cluster.x-k8s.io", Kind: "Moose"}
	})
	f.waitForSynced("False/Invalid")
	f.createMachine("a4", "prod")
	f.update(f.lb, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.IdleTimeout = &metav1.Duration{Duration: time.Minute}
	})
	f.waitForSynced("False/Invalid") // wait for a reconcile after the Machine's creation
	f.waitForStates("a1=active")
	f.waitForGroupTargets("a1=Serving")
	if has, err := f.hasHook(f.t.Context(), first); err != nil || !has {
		f.t.Errorf("Machine a1 has no hook: %v, %v", first.GetAnnotations(), err)
	}
	setSelector(nil, "prod")
	f.waitForSynced("True/AsExpected")
	f.waitForStates("a1=active", "a4=active")
}

// testMaxWait checks that a LoadBalancer can let a Machine's deletion proceed after
// spec.machineHooks.maxWait, even though the drain has not finished.
func testMaxWait(f *targetFixture) {
	m := f.createMachine("a1", "prod")
	f.createMachine("a2", "prod")
	f.waitForStates("a1=active", "a2=active")
	f.proxy.targetConns = map[string]int64{"a1": 1}
	f.Delete(f.t, m)
	f.waitForDeletionBlocked(m)
	f.setMaxWait(0, clusterv1.OnMaxWaitRelease)
	f.waitForHookRemoval(m)
	f.waitForGroupTargets("a1=Draining", "a2=Serving")
}

// testClusterDeletion checks that Machine deletion does not wait for a drain when the whole Cluster
// is being deleted.
func testClusterDeletion(f *targetFixture) {
	m := f.createMachine("a1", "prod")
	f.waitForStates("a1=active")
	f.proxy.targetConns = map[string]int64{"a1": 1}
	c := f.newCluster("prod", nil)
	f.update(c, func(o client.Object) { o.SetFinalizers([]string{"cluster.cluster.x-k8s.io"}) })
	f.Delete(f.t, m)
	f.waitForDeletionBlocked(m)
	f.Delete(f.t, c)
	f.waitForHookRemoval(m)
	f.finalize(m)
	f.waitForGroupTargets()
	f.update(c, func(o client.Object) { o.SetFinalizers(nil) })
	f.WaitDeleted(f.t, c)
	f.Delete(f.t, f.lb)
	f.WaitDeleted(f.t, f.lb)
}
