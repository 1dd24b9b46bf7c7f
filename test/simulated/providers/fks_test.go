//go:build long

package providers_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/examples/fks-provider/api/controlplane"
	"fairlead.dev/fairlead/examples/fks-provider/api/infrastructure"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// fksFixture holds the objects of one Cluster that uses FKS, the example managed Kubernetes
// provider. The test simulates the Cluster API controllers.
type fksFixture struct {
	*hub
	t       *testing.T
	cluster *unstructured.Unstructured
	infra   *infrastructure.FKSCluster
	plane   *controlplane.FKSControlPlane
}

// newFKSFixture creates a Cluster, an FKSControlPlane and, if infra is not nil, an FKSCluster. It
// sets no owner references.
func (h *hub) newFKSFixture(t *testing.T, name string, infra *infrastructure.FKSClusterSpec, plane controlplane.FKSControlPlaneSpec) *fksFixture {
	t.Helper()
	h.Create(t, kubetest.Namespace(name))
	in := metav1.ObjectMeta{Namespace: name, Name: "my-cluster"}
	plane.Version = "v1.36.1"
	w := &fksFixture{hub: h, t: t, plane: &controlplane.FKSControlPlane{ObjectMeta: in, Spec: plane}}
	spec := map[string]any{"controlPlaneRef": map[string]any{"apiGroup": controlplane.GroupVersion.Group, "kind": "FKSControlPlane", "name": in.Name}}
	if infra != nil {
		w.infra = &infrastructure.FKSCluster{ObjectMeta: in, Spec: *infra}
		spec["infrastructureRef"] = map[string]any{"apiGroup": infrastructure.GroupVersion.Group, "kind": "FKSCluster", "name": in.Name}
		h.Create(t, w.infra)
	}
	w.cluster = &unstructured.Unstructured{Object: map[string]any{"spec": spec}}
	w.cluster.SetAPIVersion("cluster.x-k8s.io/v1beta2")
	w.cluster.SetKind("Cluster")
	w.cluster.SetNamespace(name)
	w.cluster.SetName(in.Name)
	h.Create(t, w.cluster, w.plane)
	return w
}

// adopt makes the Cluster the owner of o, as Cluster API would.
func (w *fksFixture) adopt(o client.Object) {
	w.t.Helper()
	kubetest.Update(w.t, w.API, o, func(o client.Object) {
		o.SetLabels(map[string]string{clusterv1.ClusterNameLabel: w.cluster.GetName()})
		o.SetOwnerReferences([]metav1.OwnerReference{{APIVersion: "cluster.x-k8s.io/v1beta2", Kind: "Cluster", Name: w.cluster.GetName(), UID: w.cluster.GetUID()}})
	})
}

// markProvisioned sets infrastructureProvisioned on the Cluster, as Cluster API would.
func (w *fksFixture) markProvisioned() {
	w.t.Helper()
	poll.Eventually(w.t, waitTimeout, "the Cluster's status", func(ctx context.Context) error {
		if err := w.API.Get(ctx, client.ObjectKeyFromObject(w.cluster), w.cluster); err != nil {
			return err
		}
		if err := unstructured.SetNestedField(w.cluster.Object, true, "status", "initialization", "infrastructureProvisioned"); err != nil {
			return err
		}
		return w.API.Status().Update(ctx, w.cluster)
	})
}

func (w *fksFixture) waitForReason(reason string) {
	w.t.Helper()
	kubetest.Wait(w.t, w.API, w.plane, "to be "+reason, func(o *controlplane.FKSControlPlane) error {
		return kubetest.CheckCondition(o.Status.Conditions, controlplane.ConditionAvailable, metav1.ConditionFalse, reason)
	})
	if w.plane.Spec.ID != "" || w.plane.Status.Ready || w.plane.Status.Initialization != nil {
		w.t.Fatalf("control plane was created despite reason %s: %+v", reason, w.plane)
	}
}

// waitForAvailable waits until the control plane reports readiness in the status fields of both
// Cluster API v1beta1 and v1beta2.
func (w *fksFixture) waitForAvailable() {
	w.t.Helper()
	kubetest.Wait(w.t, w.API, w.plane, "to be available", func(o *controlplane.FKSControlPlane) error {
		if s := o.Status; !s.Ready || s.Initialization == nil || !s.Initialization.ControlPlaneInitialized || !s.ExternalManagedControlPlane || s.Version != o.Spec.Version {
			return fmt.Errorf("got status %+v", s)
		}
		return kubetest.CheckCondition(o.Status.Conditions, controlplane.ConditionAvailable, metav1.ConditionTrue, controlplane.ReasonAvailable)
	})
}

func (w *fksFixture) endpoints() []clusterv1.ClusterEndpoint {
	w.t.Helper()
	all := &clusterv1.ClusterEndpointList{}
	kubetest.Must(w.t, w.API.List(w.t.Context(), all, client.InNamespace(w.cluster.GetNamespace())))
	return all.Items
}

// checkPublished checks that there is one ClusterEndpoint with the Cluster's label and the given
// owner, and waits until it is copied to the Cluster.
func (w *fksFixture) checkPublished(kind string, owner client.Object) {
	w.t.Helper()
	all := w.endpoints()
	if len(all) != 1 {
		w.t.Fatalf("got %d ClusterEndpoints, want 1: %+v", len(all), all)
	}
	e := &all[0]
	o := e.OwnerReferences
	if e.Labels[clusterv1.ClusterNameLabel] != w.cluster.GetName() || len(o) != 1 || o[0].Kind != kind || o[0].UID != owner.GetUID() || e.Spec.Cluster != w.cluster.GetName() {
		w.t.Errorf("ClusterEndpoint has the wrong label, owner or cluster: %+v", e)
	}
	kubetest.Wait(w.t, w.API, w.cluster, "to have the endpoint", func(c *unstructured.Unstructured) error {
		host, _, err := unstructured.NestedString(c.Object, "spec", "controlPlaneEndpoint", "host")
		port, _, err2 := unstructured.NestedInt64(c.Object, "spec", "controlPlaneEndpoint", "port")
		if host != e.Spec.Host || port != int64(e.Spec.Port) {
			return errors.Join(err, err2, fmt.Errorf("got endpoint %s:%d, want %s:%d", host, port, e.Spec.Host, e.Spec.Port))
		}
		return nil
	})
}

// waitForVersion waits until the control plane is reachable with the kubeconfig Secret and reports
// version.
func (w *fksFixture) waitForVersion(version string) (kubeconfig string) {
	w.t.Helper()
	poll.Eventually(w.t, waitTimeout, "the control plane to answer with "+version, func(ctx context.Context) error {
		s := &corev1.Secret{}
		if err := w.API.Get(ctx, client.ObjectKey{Namespace: w.cluster.GetNamespace(), Name: w.cluster.GetName() + "-kubeconfig"}, s); err != nil {
			return err
		}
		if s.Type != "cluster.x-k8s.io/secret" || s.Labels[clusterv1.ClusterNameLabel] != w.cluster.GetName() {
			return fmt.Errorf("the Secret is of type %s, with labels %v", s.Type, s.Labels)
		}
		kubeconfig = string(s.Data["value"])
		cfg, err := clientcmd.RESTConfigFromKubeConfig(s.Data["value"])
		if err != nil {
			return err
		}
		c, err := kubernetes.NewForConfig(cfg)
		if err != nil {
			return err
		}
		v, err := c.Discovery().ServerVersion()
		if err != nil {
			return err
		}
		ns, err := c.CoreV1().Namespaces().Get(ctx, metav1.NamespaceSystem, metav1.GetOptions{})
		if err != nil {
			return err
		}
		nodes, err := c.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		if v.GitVersion != version || string(ns.UID) != w.plane.Spec.ID || len(nodes.Items) != 0 {
			return fmt.Errorf("got cluster %s with version %s and %d Nodes", ns.UID, v.GitVersion, len(nodes.Items))
		}
		return nil
	})
	return kubeconfig
}

// testFullyManaged checks a control plane without an FKSCluster across a provider restart, an
// upgrade and a pause.
func testFullyManaged(t *testing.T, h *hub, service *testkit.Process) {
	w := h.newFKSFixture(t, "scenario-1", nil, controlplane.FKSControlPlaneSpec{})
	w.waitForReason(controlplane.ReasonWaitingForCluster)
	w.adopt(w.plane)
	w.waitForAvailable()
	w.checkPublished("FKSControlPlane", w.plane)
	before := w.waitForVersion("v1.36.1")
	kubetest.Must(t, errors.Join(service.Kill(), service.Start()))
	if after := w.waitForVersion("v1.36.1"); after != before {
		t.Errorf("kubeconfig changed after the restart from\n%s\nto\n%s", before, after)
	}
	kubetest.Update(t, h.API, w.plane, func(o *controlplane.FKSControlPlane) { o.Spec.Version = "v1.37.0" })
	w.waitForAvailable()
	w.waitForVersion("v1.37.0")
	kubetest.Update(t, h.API, w.cluster, func(c *unstructured.Unstructured) {
		if err := unstructured.SetNestedField(c.Object, true, "spec", "paused"); err != nil {
			t.Error(err)
		}
	})
	kubetest.Wait(t, h.API, w.plane, "to be paused", func(o *controlplane.FKSControlPlane) error {
		return kubetest.CheckCondition(o.Status.Conditions, controlplane.ConditionPaused, metav1.ConditionTrue, controlplane.ReasonPaused)
	})
	h.Delete(t, w.plane)
	w.waitForVersion("v1.37.0")
	kubetest.Update(t, h.API, w.cluster, func(c *unstructured.Unstructured) { unstructured.RemoveNestedField(c.Object, "spec", "paused") })
	h.WaitDeleted(t, w.plane)
}

// testPartiallyManaged checks that the control plane waits for the infrastructure and then creates
// its own endpoint.
func testPartiallyManaged(t *testing.T, h *hub, _ *testkit.Process) {
	w := h.newFKSFixture(t, "scenario-2", &infrastructure.FKSClusterSpec{Bastion: &infrastructure.Resource{}}, controlplane.FKSControlPlaneSpec{})
	w.adopt(w.plane)
	w.waitForReason(controlplane.ReasonWaitingForInfrastructure)
	w.adopt(w.infra)
	w.waitForProvisioned()
	if w.infra.Status.Bastion == "" || w.infra.Spec.Bastion.ID == "" {
		t.Errorf("FKSCluster has no bastion: %+v", w.infra)
	}
	if all := w.endpoints(); len(all) != 0 {
		t.Errorf("got ClusterEndpoints %+v, want none from the FKSCluster", all)
	}
	w.waitForReason(controlplane.ReasonWaitingForInfrastructure) // The Cluster's status is not updated yet.
	w.markProvisioned()
	w.waitForAvailable()
	w.checkPublished("FKSControlPlane", w.plane)
	w.waitForVersion("v1.36.1")
	w.deleteAll()
}

func (w *fksFixture) waitForProvisioned() {
	w.t.Helper()
	kubetest.Wait(w.t, w.API, w.infra, "to be provisioned", func(o *infrastructure.FKSCluster) error {
		if s := o.Status; !s.Ready || s.Initialization == nil || !s.Initialization.Provisioned {
			return fmt.Errorf("got status %+v", s)
		}
		return kubetest.CheckCondition(o.Status.Conditions, infrastructure.ConditionReady, metav1.ConditionTrue, infrastructure.ReasonReady)
	})
}

// deleteAll deletes the objects in the same order as Cluster API.
func (w *fksFixture) deleteAll() {
	w.t.Helper()
	for _, o := range []client.Object{w.plane, w.infra, w.cluster} {
		w.Delete(w.t, o)
		w.WaitDeleted(w.t, o)
	}
}

// testInfraEndpoint checks that the control plane waits for the infrastructure and then for the
// FKSCluster's endpoint, and listens on that endpoint.
func testInfraEndpoint(t *testing.T, h *hub, _ *testkit.Process) {
	w := h.newFKSFixture(t, "scenario-3", &infrastructure.FKSClusterSpec{Endpoint: &infrastructure.Resource{}}, controlplane.FKSControlPlaneSpec{EndpointFrom: controlplane.FromCluster})
	w.adopt(w.plane)
	w.waitForReason(controlplane.ReasonWaitingForInfrastructure)
	w.markProvisioned() // Mark the infrastructure as provisioned before it has an endpoint.
	w.waitForReason(controlplane.ReasonWaitingForEndpoint)
	w.adopt(w.infra)
	w.waitForProvisioned()
	w.waitForAvailable()
	w.checkPublished("FKSCluster", w.infra)
	if e := w.endpoints()[0].Spec; *w.plane.Status.Endpoint != (clusterv1.Endpoint{Host: e.Host, Port: e.Port}) {
		t.Errorf("control plane endpoint = %v, want %s:%d", w.plane.Status.Endpoint, e.Host, e.Port)
	}
	w.waitForVersion("v1.36.1")
	w.deleteAll()
}
