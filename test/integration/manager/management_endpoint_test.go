package manager_test

import (
	"errors"
	"fmt"
	"maps"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	controlplanev1 "fairlead.dev/fairlead/api/controlplane/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	infrav1 "fairlead.dev/fairlead/api/infrastructure/v1beta1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testEndpointPublished checks that the Cluster and its generated ClusterEndpoint get the address
// that the hub allocated.
func (m *managementFixture) testEndpointPublished() {
	m.t.Helper()
	m.waitForConditions(clusterv1.ConditionEndpointPublished+"=True/Published", "Ready=True")
	m.waitForEndpoint(m.newCluster("prod", nil), addressOf(m.lb)+":6443")
	e := m.newEndpoint("prod", "prod", "", 0)
	m.waitForSurfaced(e, "True/Surfaced")
	if o := e.OwnerReferences; e.Spec.Host != addressOf(m.lb) || len(o) != 2 || o[0].UID != m.lb.UID || o[1].Kind != "Cluster" || m.lb.Spec.Role != clusterv1.RoleControlPlane {
		m.t.Errorf("unexpected ClusterEndpoint %+v for LoadBalancer spec %+v", e, m.lb.Spec)
	}
}

// createClusterDuringOutage creates a Cluster that requests a LoadBalancer while the hub is down.
// The new Cluster must get a LoadBalancer object but no endpoint. The function also clears the
// endpoint of an existing Cluster and checks that the endpoint is restored.
func (m *managementFixture) createClusterDuringOutage() (late *unstructured.Unstructured) {
	m.t.Helper()
	late = m.newCluster("late", nil)
	late.SetAnnotations(map[string]string{clusterv1.ClassAnnotation: m.remote.name})
	m.Create(m.t, late)
	ofLate := metav1.ObjectMeta{Namespace: m.name, Name: "late", OwnerReferences: []metav1.OwnerReference{
		{APIVersion: late.GetAPIVersion(), Kind: "Cluster", Name: "late", UID: late.GetUID()},
	}}
	m.Create(m.t, &controlplanev1.ExternalControlPlane{ObjectMeta: ofLate}, &infrav1.UnmanagedCluster{ObjectMeta: ofLate})
	kubetest.Wait(m.t, m.API, &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: m.name, Name: "late-api"}}, "EndpointPublished to be Pending", func(l *clusterv1.LoadBalancer) error {
		c := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished)
		if c == nil || c.Reason != clusterv1.ReasonPending || addressOf(l) != "" {
			return fmt.Errorf("got address %q and condition %+v", addressOf(l), c)
		}
		return nil
	})
	m.waitForEndpoint(late, ":0")
	prod := m.newCluster("prod", nil)
	m.update(prod, func(o client.Object) {
		unstructured.RemoveNestedField(o.(*unstructured.Unstructured).Object, "spec", "controlPlaneEndpoint")
	})
	m.waitForEndpoint(prod, addressOf(m.lb)+":6443")
	return late
}

// checkClusterAfterOutage checks that the Cluster gets its endpoint once the hub is back, and that
// its UnmanagedCluster and ExternalControlPlane are then reconciled.
func (m *managementFixture) checkClusterAfterOutage(late *unstructured.Unstructured) {
	m.t.Helper()
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: m.name, Name: "late-api"}}
	m.eventually("LoadBalancer late-api to be published", func(ctx ctx) error {
		if err := m.API.Get(ctx, client.ObjectKeyFromObject(l), l); err != nil {
			return err
		}
		return checkCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished+"=True/Published")
	})
	m.waitForEndpoint(late, addressOf(l)+":6443")
	infra := &infrav1.UnmanagedCluster{ObjectMeta: metav1.ObjectMeta{Namespace: m.name, Name: "late"}}
	kubetest.Wait(m.t, m.API, infra, "Ready", func(o *infrav1.UnmanagedCluster) error { return checkCondition(o.Status.Conditions, "Ready=True") })
	plane := &controlplanev1.ExternalControlPlane{ObjectMeta: metav1.ObjectMeta{Namespace: m.name, Name: "late"}}
	kubetest.Wait(m.t, m.API, plane, "to lack a kubeconfig", func(o *controlplanev1.ExternalControlPlane) error {
		return checkCondition(o.Status.Conditions, "Available=False/"+controlplanev1.ReasonKubeconfigMissing)
	})
	m.Delete(m.t, late) // otherwise the agent would recreate the LoadBalancer
	m.Delete(m.t, l)
	m.eventually("LoadBalancer late-api to be gone", func(ctx ctx) error {
		return checkNotFound(m.API.Get(ctx, client.ObjectKeyFromObject(l), l))
	})
}

// testClusterctlMove deletes a LoadBalancer as `clusterctl move` would. Its copy in the hub and its
// Machine deletion hooks must remain, and it must get the same address when recreated.
func (m *managementFixture) testClusterctlMove() {
	m.t.Helper()
	address := addressOf(m.lb)
	again := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: m.lb.Namespace, Name: m.lb.Name}, Spec: m.lb.Spec}
	balancers, _, err := m.listHubObjects(m.t.Context())
	if err != nil || len(balancers) != 1 {
		m.t.Fatalf("%+v, %v", balancers, err)
	}
	was := balancers[0].UID
	m.update(m.lb, func(o client.Object) {
		a := maps.Clone(o.GetAnnotations())
		a[clusterv1.MoveAnnotation] = ""
		o.SetAnnotations(a)
	})
	m.Delete(m.t, m.lb)
	m.eventually("the hub's LoadBalancer to be retained", func(ctx ctx) error {
		if err := checkNotFound(m.API.Get(ctx, client.ObjectKeyFromObject(m.lb), &clusterv1.LoadBalancer{})); err != nil {
			return err
		}
		balancers, _, err := m.listHubObjects(ctx)
		if err != nil || len(balancers) != 1 || balancers[0].Annotations[v1alpha1.AnnotationRetainUntil] == "" || balancers[0].DeletionTimestamp != nil {
			return errors.Join(err, fmt.Errorf("unexpected objects in the hub: %+v", balancers))
		}
		return nil
	})
	if has, err := m.hasHook(m.t.Context(), m.newMachine("a3", "prod")); err != nil || !has {
		m.t.Errorf("Machine a3 has no hook: %v", err)
	}
	m.lb = again
	m.Create(m.t, m.lb)
	m.waitForStates("a3=active")
	m.waitForConditions("Programmed=True", "Mirrored=True", clusterv1.ConditionEndpointPublished+"=True/Published")
	if balancers, _, err = m.listHubObjects(m.t.Context()); err != nil || len(balancers) != 1 || balancers[0].UID != was || addressOf(m.lb) != address {
		m.t.Errorf("got address %s, want %s; hub LoadBalancers: %+v (error: %v)", addressOf(m.lb), address, balancers, err)
	}
	m.waitForEndpoint(m.newCluster("prod", nil), address+":6443")
}

func checkNotFound(err error) error {
	switch {
	case apierrors.IsNotFound(err):
		return nil
	case err != nil:
		return err
	}
	return errors.New("the object still exists")
}
