package manager_test

import (
	"errors"
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testManagerConflict checks that the agent pauses and reports a conflict while a Fairlead manager
// runs in the same cluster, because both would reconcile the same objects.
func (m *managementFixture) testManagerConflict() {
	m.t.Helper()
	who, renewed := "manager-1", metav1.NewMicroTime(time.Now().Add(time.Hour)) // the manager's clock is an hour ahead of the agent's
	lease := &coordinationv1.Lease{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: v1alpha1.ManagerLease}, Spec: coordinationv1.LeaseSpec{HolderIdentity: &who, RenewTime: &renewed},
	}
	m.Create(m.t, lease)
	checkPaused := func(l *clusterv1.LoadBalancer) error {
		if c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionMirrored); c == nil || c.ObservedGeneration != l.Generation {
			return fmt.Errorf("unexpected condition: %+v", c)
		}
		return checkCondition(l.Status.Conditions, "Mirrored=False/ReconciliationPaused")
	}
	kubetest.Wait(m.t, m.API, m.lb, "reconciliation paused", checkPaused)
	m.update(m.lb, func(o client.Object) {
		o.(*clusterv1.LoadBalancer).Spec.DrainTimeout = &metav1.Duration{Duration: 7 * time.Second}
	})
	inHub := func(ctx ctx) (mirrored bool, _ error) {
		balancers, _, err := m.listHubObjects(ctx)
		if err == nil && len(balancers) != 1 {
			err = fmt.Errorf("unexpected objects in the hub: %+v", balancers)
		}
		if err != nil {
			return false, err
		}
		d := balancers[0].Spec.DrainTimeout
		return d != nil && d.Duration == 7*time.Second, nil
	}
	kubetest.Wait(m.t, m.API, m.lb, "reconciliation paused for the new generation", checkPaused)
	if mirrored, err := inHub(m.t.Context()); err != nil || mirrored {
		m.t.Errorf("change mirrored while paused = %v, want false (error: %v)", mirrored, err)
	}
	m.Delete(m.t, lease)
	m.eventually("the change to reach the hub", func(ctx ctx) error {
		if mirrored, err := inHub(ctx); err != nil || !mirrored {
			return errors.Join(err, errors.New("not mirrored yet"))
		}
		return nil
	})
	m.waitForConditions("Programmed=True", "Mirrored=True")
	m.update(m.lb, func(o client.Object) { o.(*clusterv1.LoadBalancer).Spec.DrainTimeout = nil })
}
