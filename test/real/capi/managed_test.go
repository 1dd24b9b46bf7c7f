//go:build long

package capi_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/examples/fks-provider/api/controlplane"
	"fairlead.dev/fairlead/examples/fks-provider/api/infrastructure"
	fksconfig "fairlead.dev/fairlead/examples/fks-provider/config"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/utils/ptr"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testManagedControlPlanes provisions Clusters with fks-provider, an example of a managed
// Kubernetes service, both with and without an InfraCluster.
func testManagedControlPlanes(h *hub) {
	const namespace = "managed"
	kubetest.Must(h.t, testkit.Create(h.t.Context(), h.RESTConfig(), fksconfig.Manifests))
	kubetest.StartProcess(h.t, testkit.Command{Name: "fks-provider", Path: kubetest.Build(h.t, "examples/fks-provider"), Args: []string{
		"--kubeconfig=" + h.KubeconfigFor(h.t, "fks-provider-system", "fks-provider"), "--addresses=127.81.0.0/24", "--file=" + filepath.Join(h.t.TempDir(), "fks.json"),
	}})
	h.Ensure(h.t, kubetest.Namespace(namespace))
	names := []string{"entire", "subset", "endpoint", "from-class"}
	h.Ensure(h.t, fksObject("FKSControlPlane", namespace, "entire", map[string]any{"version": upgradeVersion}), managedCluster(namespace, "entire", ""))
	h.Ensure(h.t,
		fksObject("FKSControlPlane", namespace, "subset", map[string]any{"version": upgradeVersion}),
		fksObject("FKSCluster", namespace, "subset", map[string]any{"bastion": map[string]any{}}),
		managedCluster(namespace, "subset", "FKSCluster"),
	)
	h.Ensure(h.t,
		fksObject("FKSControlPlane", namespace, "endpoint", map[string]any{"version": upgradeVersion, "endpointFrom": "Cluster"}),
		fksObject("FKSCluster", namespace, "endpoint", map[string]any{"endpoint": map[string]any{}}),
		managedCluster(namespace, "endpoint", "FKSCluster"),
	)
	for _, o := range readManifests(h, filepath.Join(root(h.t), "examples", "cluster-api", "cluster-class.yaml")) {
		u := &unstructured.Unstructured{Object: o}
		u.SetNamespace(namespace)
		h.Ensure(h.t, u)
	}
	for _, name := range names {
		c := &capiv1.Cluster{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}}
		kubetest.WaitSlow(h.t, h.API, c, machineTimeout, "available at its endpoint", func(c *capiv1.Cluster) error { return h.checkAvailable(c) })
	}
	for _, name := range names {
		h.deleteCluster(&capiv1.Cluster{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}})
	}
	poll.Eventually(h.t, waitTimeout, "all ClusterEndpoints to be deleted", func(ctx context.Context) error {
		left := &clusterv1.ClusterEndpointList{}
		if err := h.API.List(ctx, left, client.InNamespace(namespace)); err != nil {
			return err
		}
		if n := len(left.Items); n > 0 {
			return fmt.Errorf("there are %d ClusterEndpoints", n)
		}
		return nil
	})
}

// checkAvailable returns an error unless c is initialized, its endpoint matches its only
// ClusterEndpoint, and Cluster API can connect to it.
func (h *hub) checkAvailable(c *capiv1.Cluster) error {
	if i := c.Status.Initialization; !ptr.Deref(i.InfrastructureProvisioned, false) || !ptr.Deref(i.ControlPlaneInitialized, false) {
		return fmt.Errorf("got status.initialization %+v: %v", i, conditionMessages(c.Status.Conditions))
	}
	all := &clusterv1.ClusterEndpointList{}
	if err := h.API.List(h.t.Context(), all, client.InNamespace(c.Namespace), client.MatchingLabels{capiv1.ClusterNameLabel: c.Name}); err != nil {
		return err
	}
	e := c.Spec.ControlPlaneEndpoint
	if len(all.Items) != 1 || all.Items[0].Spec.Host != e.Host || all.Items[0].Spec.Port != e.Port {
		return fmt.Errorf("got endpoint %s and ClusterEndpoints %+v", net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))), all.Items)
	}
	return errors.Join(checkTrue(c.Status.Conditions, capiv1.ClusterControlPlaneAvailableCondition), checkTrue(c.Status.Conditions, capiv1.ClusterRemoteConnectionProbeCondition))
}

// managedCluster returns a Cluster that references an FKSControlPlane and, unless infra is empty,
// an InfraCluster of that kind.
func managedCluster(namespace, name, infra string) *capiv1.Cluster {
	c := &capiv1.Cluster{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name}, Spec: capiv1.ClusterSpec{
		ControlPlaneRef: capiv1.ContractVersionedObjectReference{APIGroup: controlplane.GroupVersion.Group, Kind: "FKSControlPlane", Name: name},
	}}
	if infra != "" {
		c.Spec.InfrastructureRef = capiv1.ContractVersionedObjectReference{APIGroup: infrastructure.GroupVersion.Group, Kind: infra, Name: name}
	}
	return c
}

// fksObject returns an FKSControlPlane or FKSCluster.
func fksObject(kind, namespace, name string, spec map[string]any) *unstructured.Unstructured {
	o := &unstructured.Unstructured{Object: map[string]any{"spec": spec}}
	group := map[string]schema.GroupVersion{"FKSControlPlane": controlplane.GroupVersion, "FKSCluster": infrastructure.GroupVersion}[kind]
	o.SetGroupVersionKind(group.WithKind(kind))
	o.SetNamespace(namespace)
	o.SetName(name)
	return o
}
