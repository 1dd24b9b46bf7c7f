package manager_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testTargetGroupNameConflict occupies the name of a TargetGroup that the manager needs to create.
// The manager must report the conflict, and still let a Machine's deletion proceed after maxWait.
func testTargetGroupNameConflict(f *targetFixture) {
	f.waitForStates()
	f.Delete(f.t, f.lb)
	f.WaitDeleted(f.t, f.lb)
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: f.name, Name: "api-targets-0"}}
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: f.name, Name: "api"}, Spec: f.lb.Spec}
	l.Spec.MachineHooks = &clusterv1.MachineHooks{MaxWait: &metav1.Duration{}, OnMaxWait: clusterv1.OnMaxWaitRelease}
	f.Create(f.t, g, l)
	f.lb = l
	m := f.createMachine("a1", "prod")
	f.eventually("the Machine to be hooked", func(ctx ctx) error {
		if has, err := f.hasHook(ctx, m); err != nil || !has {
			return errors.Join(err, errors.New("the hook is missing"))
		}
		return nil
	})
	f.waitForSynced("False/WriteFailed")
	f.Delete(f.t, m)
	f.waitForHookRemoval(m)
	f.finalize(m)
	f.Delete(f.t, g)
	f.WaitDeleted(f.t, g)
	f.createMachine("a2", "prod")
	f.waitForSynced("True/AsExpected")
	f.waitForStates("a2=active")
}

// testWithoutClusterName pauses a Cluster and removes all its Machines, as clusterctl move does. A
// LoadBalancer that selects those Machines without setting clusterName must keep its targets until
// new Machines appear.
func testWithoutClusterName(f *targetFixture) {
	f.update(f.lb, func(o client.Object) {
		spec := &o.(*clusterv1.LoadBalancer).Spec
		spec.ClusterName, spec.Selector = "", &metav1.LabelSelector{MatchLabels: map[string]string{targetstate.ControlPlaneLabel: ""}}
		spec.TargetKind = &clusterv1.KindReference{APIGroup: "cluster.x-k8s.io", Kind: "Machine"}
	})
	all := []*unstructured.Unstructured{f.createMachine("a1", "prod"), f.createMachine("a2", "prod")}
	f.waitForStates("a1=active", "a2=active")
	c := f.newCluster("prod", nil)
	pause := func(on bool) {
		f.update(c, func(o client.Object) {
			if err := unstructured.SetNestedField(o.(*unstructured.Unstructured).Object, on, "spec", "paused"); err != nil {
				f.t.Error(err)
			}
		})
	}
	waitForMessage := func(words string) {
		f.eventually(words, func(ctx ctx) error {
			if err := f.API.Get(ctx, client.ObjectKeyFromObject(f.lb), f.lb); err != nil {
				return err
			}
			if c := meta.FindStatusCondition(f.lb.Status.Conditions, clusterv1.ConditionTargetsSynced); c == nil || !strings.Contains(c.Message, words) {
				return fmt.Errorf("%+v", c)
			}
			return nil
		})
	}
	pause(true)
	waitForMessage("paused")
	for _, m := range all {
		f.Delete(f.t, m)
		f.finalize(m)
	}
	f.update(f.lb, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.IdleTimeout = &metav1.Duration{Duration: 1 << 36}
	})
	f.waitForSynced("False/ReconciliationPaused")
	f.waitForGroupTargets("a1=Serving", "a2=Serving")
	pause(false)
	waitForMessage("all of their Machines are missing")
	f.waitForGroupTargets("a1=Serving", "a2=Serving")
	f.createMachine("a3", "prod")
	f.waitForStates("a3=active")
	f.waitForGroupTargets("a3=Serving")
	f.waitForSynced("True/AsExpected")
}

// testSyncBlocked checks that the manager does not add Machines as targets of a LoadBalancer whose
// class is missing, or that already has a user-created TargetGroup.
func testSyncBlocked(f *targetFixture) {
	other := &targetFixture{hub: f.hub, proxy: f.proxy, lb: &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: f.name, Name: "other"}, Spec: *f.lb.Spec.DeepCopy()}}
	other.lb.Spec.ClassName = "nonexistent"
	f.Create(f.t, other.lb)
	other.waitForSynced("False/ClassNotFound")
	if slices.Contains(other.lb.Finalizers, clusterv1.TargetCleanupFinalizer) {
		f.t.Errorf("got finalizers %v, want no target cleanup finalizer", other.lb.Finalizers)
	}
	f.Delete(f.t, other.lb)
	f.WaitDeleted(f.t, other.lb)
	f.waitForSynced("True/AsExpected")
	byHand := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: f.name, Name: "by-hand", Labels: map[string]string{v1alpha1.LabelLoadBalancerName: "api"}}}
	f.Create(f.t, byHand)
	f.waitForSynced("False/ReconciliationPaused")
	f.Delete(f.t, byHand)
	f.waitForSynced("True/AsExpected")
}

// testMachineRBACRevoked checks that the manager leaves targets and Machine deletion hooks
// unchanged while it cannot read Machines, and resumes afterwards.
func testMachineRBACRevoked(f *targetFixture) {
	m := f.createMachine("a1", "prod")
	f.createMachine("a2", "prod")
	f.waitForStates("a1=active", "a2=active")
	b := &rbacv1.ClusterRoleBinding{}
	if err := f.API.Get(f.t.Context(), client.ObjectKey{Name: "fairlead-machines"}, b); err != nil {
		f.t.Fatal(err)
	}
	f.Delete(f.t, b.DeepCopy())
	f.waitForSynced("False/NotInstalled")
	f.Delete(f.t, m)
	f.update(f.lb, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.IdleTimeout = &metav1.Duration{Duration: 1 << 36}
	})
	f.waitForSynced("False/NotInstalled") // wait until the manager has reconciled this update
	if still, err := f.hasHook(f.t.Context(), m); err != nil || !still {
		f.t.Errorf("Machine %s has no hook: %v, %v", m.GetName(), m.GetAnnotations(), err)
	}
	f.waitForGroupTargets("a1=Serving", "a2=Serving")
	f.Create(f.t, &rbacv1.ClusterRoleBinding{ObjectMeta: metav1.ObjectMeta{Name: b.Name}, RoleRef: b.RoleRef, Subjects: b.Subjects})
	f.waitForSynced("True/AsExpected")
	f.waitForHookRemoval(m)
	f.finalize(m)
	f.waitForStates("a2=active")
}
