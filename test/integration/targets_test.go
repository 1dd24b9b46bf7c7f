package integration_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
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
type fleetOf struct {
	*hub
	proxy *standin
	lb    *clusterv1.LoadBalancer
	// lastOctet is the last octet of the most recently assigned Machine or Node address.
	next int
}

// TestTargetLifecycle tests Machines and Nodes as targets, with the production RBAC rules.
func TestMembers(t *testing.T) {
	t.Parallel()
	whole := newHub(t)
	if err := rbac.InstallClusterAPI(t.Context(), whole.RESTConfig()); err != nil {
		t.Fatal(err)
	}
	whole.InstallClusterAPIKinds(t, "Cluster", "Machine")
	whole.name = "rollout"
	// Scenarios that restart the manager run first. The rest share the last manager.
	restart := whole.restarting(whole.manager(app.LeaderElection{}))
	rollout(whole.fleet("192.0.2.0/30"), restart)
	t.Run("service-backend", func(t *testing.T) {
		machinesByService(&hub{Cluster: whole.Cluster, t: t, name: "service-backend"}, restart)
	})
	t.Run("external-backend", func(t *testing.T) {
		machinesOfOthers(&hub{Cluster: whole.Cluster, t: t, name: "external-backend"}, restart)
	})
	t.Run("readiness", func(t *testing.T) { machinesBefore(&hub{Cluster: whole.Cluster, t: t, name: "readiness"}) })
	for i, story := range []struct {
		name string
		tell func(*fleetOf)
	}{
		{"drained", drainedMachine}, {"paused", pausedCluster}, {"deleted", deletedLoadBalancer}, {"hook-removed", strippedHook},
		{"selectors", machineSelectors}, {"maxwait", maxWait}, {"cluster-deleted", leavingCluster}, {"name-conflict", takenName}, {"no-cluster-name", unnamedCluster}, {"sync-blocked", unclearProxies}, {"replacement", exchanged},
		{"hooktypes", hookTypes}, {"control-plane-deleted", leavingControlPlane},
	} {
		t.Run(story.name, func(t *testing.T) {
			h := &hub{Cluster: whole.Cluster, t: t, name: story.name}
			story.tell(h.fleet(fmt.Sprintf("192.0.2.%d/30", 4*(i+1))))
		})
	}
	for i, story := range []struct {
		name string
		tell func(*fleetOf)
	}{{"nodes", nodesBehind}, {"invalid-node-spec", wrongNodes}, {"kind-switch", turnedToNodes}} {
		t.Run(story.name, func(t *testing.T) {
			h, addresses := &hub{Cluster: whole.Cluster, t: t, name: story.name}, fmt.Sprintf("192.0.2.%d/30", 200+4*i)
			if story.name == "kind-switch" {
				story.tell(h.fleet(addresses))
			} else {
				story.tell(h.nodesOf(addresses))
			}
		})
	}
	t.Run("node-service-backend", func(t *testing.T) {
		nodesByService(&hub{Cluster: whole.Cluster, t: t, name: "node-service-backend"})
	})
	if !t.Failed() {
		whole.calm(map[string]int{"paused": 130, "selectors": 300, "name-conflict": 150, "hook-removed": 110})
		whole.rightsAreUsed("fairlead-machines")
		whole.rightsAreUsed("fairlead-nodes")
	}
	// These run last because they revoke permissions that the other scenarios need.
	t.Run("machine-rbac", func(t *testing.T) {
		h := &hub{Cluster: whole.Cluster, t: t, name: "machine-rbac"}
		rightsTaken(h.fleet("192.0.2.128/30"))
	})
	t.Run("node-rbac", func(t *testing.T) {
		h := &hub{Cluster: whole.Cluster, t: t, name: "node-rbac"}
		nodeRightsTaken(h.nodesOf("192.0.2.132/30"))
	})
}

// newMachineFixture creates a proxy, a Cluster and its control plane LoadBalancer, which has no
// selector.
func (h *hub) fleet(addresses string, change ...func(*clusterv1.LoadBalancer)) *fleetOf {
	h.t.Helper()
	pool := h.newPool(addresses)
	pool.Spec.Use = &v1alpha1.PoolUse{NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"kubernetes.io/metadata.name": h.name}}}
	h.Create(h.t, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: h.name}}, pool, h.newClass())
	c := h.newCluster("prod", nil)
	c.SetAnnotations(map[string]string{lifecycle.NameAnnotation: "api"})
	f := &fleetOf{hub: h, proxy: h.proxy("edge"), lb: &clusterv1.LoadBalancer{
		ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: "api"},
		Spec: clusterv1.LoadBalancerSpec{
			ClassName: h.name, ClusterName: "prod", Ports: []clusterv1.Port{{Port: 6443, TargetPort: 6443, Protocol: clusterv1.ProtocolTCP}},
		},
	}}
	f.proxy.beat()
	for _, x := range change {
		x(f.lb)
	}
	h.Create(h.t, c, f.lb)
	return f
}

// eventually polls check until it returns nil, and syncs the fake proxy before each attempt.
func (f *fleetOf) until(what string, check func(ctx) error) {
	f.t.Helper()
	poll.Eventually(f.t, 4*soon, what, func(ctx ctx) error {
		if f.proxy != nil {
			if err := f.proxy.apply(ctx); err != nil {
				return err
			}
		}
		return check(ctx)
	})
}

func (f *fleetOf) newMachine(name, cluster string) *unstructured.Unstructured {
	m := object("cluster.x-k8s.io/v1beta2", "Machine", f.name, name, map[string]any{"spec": map[string]any{
		"clusterName": cluster, "bootstrap": map[string]any{"dataSecretName": "none"},
		"infrastructureRef": map[string]any{"apiGroup": "infrastructure.cluster.x-k8s.io", "kind": "DevMachine", "name": name},
	}})
	m.SetLabels(map[string]string{lifecycle.ClusterNameLabel: cluster, lifecycle.ControlPlaneLabel: ""})
	m.SetFinalizers([]string{machineFinalizer})
	return m
}

// createMachine creates a control plane Machine with an address.
func (f *fleetOf) machine(name, cluster string) *unstructured.Unstructured {
	f.t.Helper()
	m := f.newMachine(name, cluster)
	f.Create(f.t, m)
	f.addressed(m)
	return m
}

// assignAddress sets the Machine's address, as an infrastructure provider would.
func (f *fleetOf) addressed(m *unstructured.Unstructured) {
	f.t.Helper()
	f.next++
	address := fmt.Sprintf("10.0.0.%d", f.next)
	poll.Eventually(f.t, soon, "Machine "+m.GetName()+" to have an address", func(ctx ctx) error {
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
func (f *fleetOf) states(want ...string) {
	f.t.Helper()
	f.until("targets "+strings.Join(want, " "), func(ctx ctx) error { return f.has(ctx, want...) })
}

func (f *fleetOf) has(ctx ctx, want ...string) error {
	if err := f.API.Get(ctx, client.ObjectKeyFromObject(f.lb), f.lb); err != nil {
		return err
	}
	var got, active []string
	for _, t := range f.lb.Status.Targets {
		got = append(got, t.Name+"="+t.State)
		if t.State == string(lifecycle.Active) {
			active = append(active, t.Name)
		}
	}
	if !slices.Equal(got, want) || !slices.Equal(active, f.lb.Status.ActiveTargets) || f.lb.Status.Members != fmt.Sprintf("%d/%d", len(active), len(want)) {
		return fmt.Errorf("got targets %v, active %v, summary %s: %+v", got, f.lb.Status.ActiveTargets, f.lb.Status.Members, f.lb.Status)
	}
	return nil
}

// groupTargets returns the targets of the generated TargetGroup by name.
func (f *fleetOf) placed(ctx ctx) (map[string]v1alpha1.Target, error) {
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
func (f *fleetOf) places(want ...string) {
	f.t.Helper()
	f.until("TargetGroup targets "+strings.Join(want, " "), func(ctx ctx) error {
		have, err := f.placed(ctx)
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

func (f *fleetOf) hooked(ctx ctx, m *unstructured.Unstructured) (bool, error) {
	err := f.API.Get(ctx, client.ObjectKeyFromObject(m), m)
	return lifecycle.Hooked(m.GetAnnotations(), f.lb.Name), err
}

func (f *fleetOf) unhooks(m *unstructured.Unstructured) {
	f.t.Helper()
	f.until("the hook of "+m.GetName()+" to be removed", func(ctx ctx) error {
		if still, err := f.hooked(ctx, m); err != nil || still {
			return errors.Join(err, fmt.Errorf("got annotations %v", m.GetAnnotations()))
		}
		return nil
	})
}

// finalize completes a Machine's deletion, as Cluster API would.
func (f *fleetOf) collect(m *unstructured.Unstructured) {
	f.t.Helper()
	f.change(m, func(o client.Object) { o.SetFinalizers(nil) })
	f.WaitDeleted(f.t, m)
}

// waitForDeletionBlocked waits until a deleted Machine is draining open connections, and checks
// that it still has its hook.
func (f *fleetOf) held(m *unstructured.Unstructured) {
	f.t.Helper()
	f.until("Machine "+m.GetName()+" to wait for the proxy", func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(f.lb), f.lb); err != nil {
			return err
		}
		for _, t := range f.lb.Status.Targets {
			if t.Name == m.GetName() && t.Reason == lifecycle.ReasonDraining && strings.Contains(t.Message, "open connections") {
				return nil
			}
		}
		return fmt.Errorf("%+v", f.lb.Status.Targets)
	})
	if still, err := f.hooked(f.t.Context(), m); err != nil || !still || m.GetAnnotations()[lifecycle.StatusAnnotation] != string(lifecycle.Removing) {
		f.t.Errorf("Machine %s has no hook: %v, %v", m.GetName(), m.GetAnnotations(), err)
	}
}

// waitForConditions waits until the LoadBalancer has the given conditions for its current
// generation.
func (f *fleetOf) says(wants ...string) {
	f.t.Helper()
	f.until(strings.Join(wants, ", "), func(ctx ctx) error {
		if err := f.API.Get(ctx, client.ObjectKeyFromObject(f.lb), f.lb); err != nil {
			return err
		}
		for _, want := range wants {
			if err := condition(f.lb.Status.Conditions, want); err != nil {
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
func (f *fleetOf) followed(want string) {
	f.t.Helper()
	f.says(clusterv1.ConditionTargetsSynced + "=" + want)
}

// testRollout replaces three control plane Machines one at a time. Each keeps its hook until the
// proxy reports no open connections. The manager restarts during the second drain.
func rollout(f *fleetOf, restart func(meanwhile func())) {
	one := f.newMachine("a1", "prod")
	f.Create(f.t, one)
	f.states("a1=waiting")
	f.addressed(one)
	old := []*unstructured.Unstructured{one, f.machine("a2", "prod"), f.machine("a3", "prod")}
	f.states("a1=active", "a2=active", "a3=active")
	f.says("Programmed=True", "Degraded=False")
	if f.lb.Status.TargetKind != "Machine.cluster.x-k8s.io" || !strings.Contains(f.lb.Status.TargetSelector, lifecycle.NameLabel+"=api") {
		f.t.Errorf("unexpected targetKind %s or targetSelector %s", f.lb.Status.TargetKind, f.lb.Status.TargetSelector)
	}
	for i, m := range old {
		if still, err := f.hooked(f.t.Context(), m); err != nil || !still || m.GetLabels()[lifecycle.NameLabel] != "api" {
			f.t.Errorf("Machine %s: %v, %v, %v", m.GetName(), m.GetLabels(), m.GetAnnotations(), err)
		}
		name := fmt.Sprintf("b%d", i+1)
		f.machine(name, "prod")
		f.until(name+" to be active", func(ctx ctx) error {
			if err := f.API.Get(ctx, client.ObjectKeyFromObject(f.lb), f.lb); err != nil {
				return err
			}
			if !slices.Contains(f.lb.Status.ActiveTargets, name) {
				return fmt.Errorf("active: %v", f.lb.Status.ActiveTargets)
			}
			return nil
		})
		f.proxy.busy = map[string]int64{m.GetName(): 2}
		f.Delete(f.t, m)
		f.held(m)
		if i == 1 {
			restart(func() {
				f.proxy.busy = nil
				f.proxy.catchUp()
			})
		}
		f.proxy.busy = nil
		f.unhooks(m)
		have, err := f.placed(f.t.Context())
		if err != nil || have[m.GetName()].State != v1alpha1.TargetDraining || m.GetAnnotations()[lifecycle.StatusAnnotation] != string(lifecycle.Removed) {
			f.t.Errorf("Machine %s has target %+v and annotations %v, want Draining and removed (error: %v)", m.GetName(), have[m.GetName()], m.GetAnnotations(), err)
		}
		f.collect(m)
	}
	f.states("b1=active", "b2=active", "b3=active")
	f.places("b1=Serving", "b2=Serving", "b3=Serving")

	// A Machine that is recreated with the same name is a new target.
	again := &unstructured.Unstructured{}
	again.SetGroupVersionKind(one.GroupVersionKind())
	again.SetNamespace(f.name)
	again.SetName("b3")
	f.Delete(f.t, again)
	f.unhooks(again)
	f.collect(again)
	again = f.machine("b3", "prod")
	f.states("b1=active", "b2=active", "b3=active")
	if have, err := f.placed(f.t.Context()); err != nil || have["b3"].UID != string(again.GetUID()) {
		f.t.Errorf("%+v, %v", have["b3"], err)
	}
}

// testPausedCluster checks that targets and hooks do not change while the Cluster is paused, even
// if Machines are deleted.
func pausedCluster(f *fleetOf) {
	m, lost := f.machine("a1", "prod"), f.machine("a2", "prod")
	f.states("a1=active", "a2=active")
	c := f.newCluster("prod", nil)
	pause := func(on bool) {
		f.change(c, func(o client.Object) {
			if err := unstructured.SetNestedField(o.(*unstructured.Unstructured).Object, on, "spec", "paused"); err != nil {
				f.t.Error(err)
			}
		})
	}
	pause(true)
	f.followed("False/ReconciliationPaused")
	f.says("Degraded=True/ReconciliationPaused")
	f.Delete(f.t, m)
	f.Delete(f.t, lost)
	f.collect(lost)
	f.change(f.lb, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.IdleTimeout = &metav1.Duration{Duration: 1 << 36}
	})
	f.followed("False/ReconciliationPaused")
	f.places("a1=Serving", "a2=Serving")
	if still, err := f.hooked(f.t.Context(), m); err != nil || !still {
		f.t.Errorf("%v, %v", m.GetAnnotations(), err)
	}
	pause(false)
	f.followed("True/AsExpected")
	f.unhooks(m)
	f.collect(m)
	f.places()
	f.says("Degraded=True/NoTargets")
}

// testLoadBalancerDeletion checks that deleting a LoadBalancer removes its hooks even if
// connections are open.
func deletedLoadBalancer(f *fleetOf) {
	m, other := f.machine("a1", "prod"), f.machine("a2", "prod")
	f.states("a1=active", "a2=active")
	f.proxy.busy = map[string]int64{"a1": 1}
	f.Delete(f.t, m)
	f.held(m)
	f.Delete(f.t, f.lb)
	f.unhooks(m)
	f.until("the LoadBalancer and its generated objects to be deleted", func(ctx ctx) error {
		for _, o := range []client.Object{f.lb, &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: f.name, Name: "api-targets-0"}}} {
			if err := f.API.Get(ctx, client.ObjectKeyFromObject(o), o); client.IgnoreNotFound(err) != nil || err == nil {
				return errors.Join(err, fmt.Errorf("%T still exists", o))
			}
		}
		return nil
	})
	f.unhooks(other)
	if a := other.GetAnnotations(); a[lifecycle.StatusAnnotation] != "" || a[lifecycle.NameAnnotation] != "" {
		f.t.Errorf("leftover annotations: %v", a)
	}
}

// testHookRemovedManually checks that a manually removed hook is restored unless the Machine is
// being deleted. Such a Machine is still drained.
func strippedHook(f *fleetOf) {
	m := f.machine("a1", "prod")
	f.machine("a2", "prod")
	f.states("a1=active", "a2=active")
	key := lifecycle.HookKey(clusterv1.HookPreDrain, "api")
	strip := func() { f.annotated(m, key, "-") }
	strip()
	f.until("the hook to be back", func(ctx ctx) error {
		if has, err := f.hooked(ctx, m); err != nil || !has {
			return errors.Join(err, errors.New("the hook is missing"))
		}
		return nil
	})
	f.proxy.busy = map[string]int64{"a1": 1}
	f.Delete(f.t, m)
	f.held(m)
	strip()
	f.places("a1=Draining", "a2=Serving")
	f.proxy.busy = nil
	f.states("a1=removed", "a2=active")
	if has, err := f.hooked(f.t.Context(), m); err != nil || has {
		f.t.Errorf("%v, %v", m.GetAnnotations(), err)
	}
	f.collect(m)
	f.places("a2=Serving")
}

// testMachineSelectors checks that bad selectors and unknown target kinds are reported and never
// send traffic to the wrong Machines.
func machineSelectors(f *fleetOf) {
	f.Create(f.t, f.newCluster("other", nil))
	first := f.machine("a1", "prod")
	second, third := f.machine("a2", "prod"), f.machine("a3", "prod")
	foreign := f.machine("x1", "other")
	f.states("a1=active", "a2=active", "a3=active")
	leaves := func(m *unstructured.Unstructured) {
		f.Delete(f.t, m)
		f.unhooks(m)
		f.collect(m)
	}
	selects := func(s *metav1.LabelSelector, cluster string) {
		f.change(f.lb, func(o client.Object) {
			spec := &o.(*clusterv1.LoadBalancer).Spec
			spec.Selector, spec.ClusterName = s, cluster
			spec.TargetKind = &clusterv1.KindReference{APIGroup: "cluster.x-k8s.io", Kind: "Machine"}
		})
	}
	everything := &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{Key: lifecycle.ClusterNameLabel, Operator: metav1.LabelSelectorOpExists}}}
	selects(everything, "prod")
	f.followed("False/MachineClusterMismatch")
	f.states("a1=active", "a2=active", "a3=active")
	selects(everything, "")
	f.followed("False/MachineClusterMismatch")
	f.places("a1=Serving", "a2=Serving", "a3=Serving")
	leaves(second)
	f.places("a1=Serving", "a3=Serving")
	selects(&metav1.LabelSelector{}, "")
	f.followed("False/Invalid")
	f.places("a1=Serving", "a3=Serving")
	leaves(third)
	f.places("a1=Serving")
	selects(&metav1.LabelSelector{MatchLabels: map[string]string{lifecycle.ClusterNameLabel: "nonexistent"}}, "")
	f.followed("False/ClusterNotFound")
	f.places("a1=Serving")
	selects(&metav1.LabelSelector{MatchLabels: map[string]string{"app": "nothing"}}, "prod")
	f.followed("True/AsExpected")
	f.places()
	f.says("Degraded=True/NoTargets")
	selects(nil, "prod")
	f.states("a1=active")
	if has, err := f.hooked(f.t.Context(), foreign); err != nil || has {
		f.t.Errorf("another Cluster's Machine has %v, %v", foreign.GetAnnotations(), err)
	}

	// An unknown target kind leaves targets and hooks unchanged.
	f.change(f.lb, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.TargetKind = &clusterv1.KindReference{APIGroup: "cluster.x-k8s.io", Kind: "Moose"}
	})
	f.followed("False/Invalid")
	f.machine("a4", "prod")
	f.states("a1=active")
	f.places("a1=Serving")
	if has, err := f.hooked(f.t.Context(), first); err != nil || !has {
		f.t.Errorf("Machine a1 has no hook: %v, %v", first.GetAnnotations(), err)
	}
	selects(nil, "prod")
	f.followed("True/AsExpected")
	f.states("a1=active", "a4=active")
}

// testMaxWait checks that the Release policy removes the hook when maxWait expires.
func maxWait(f *fleetOf) {
	m := f.machine("a1", "prod")
	f.machine("a2", "prod")
	f.states("a1=active", "a2=active")
	f.proxy.busy = map[string]int64{"a1": 1}
	f.Delete(f.t, m)
	f.held(m)
	f.waits(0, clusterv1.OnMaxWaitRelease)
	f.unhooks(m)
	f.places("a1=Draining", "a2=Serving")
}

// testClusterDeletion checks that hooks are removed without waiting for a drain when the Cluster is
// being deleted.
func leavingCluster(f *fleetOf) {
	m := f.machine("a1", "prod")
	f.states("a1=active")
	f.proxy.busy = map[string]int64{"a1": 1}
	c := f.newCluster("prod", nil)
	f.change(c, func(o client.Object) { o.SetFinalizers([]string{"cluster.cluster.x-k8s.io"}) })
	f.Delete(f.t, m)
	f.held(m)
	f.Delete(f.t, c)
	f.unhooks(m)
	f.collect(m)
	f.places()
	f.change(c, func(o client.Object) { o.SetFinalizers(nil) })
	f.WaitDeleted(f.t, c)
	f.Delete(f.t, f.lb)
	f.WaitDeleted(f.t, f.lb)
}
