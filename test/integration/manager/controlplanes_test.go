package manager_test

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	controlplanev1 "fairlead.dev/fairlead/api/controlplane/v1beta1"
	infrav1 "fairlead.dev/fairlead/api/infrastructure/v1beta1"
	"fairlead.dev/fairlead/config/rbac"
	fksconfig "fairlead.dev/fairlead/examples/fks-provider/config"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

func (h *hub) kubeconfigSecret(cluster string, kubeconfig []byte) *corev1.Secret {
	return &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: cluster + "-kubeconfig", Labels: map[string]string{clusterv1.ClusterNameLabel: cluster}},
		Type:       "cluster.x-k8s.io/secret", Data: map[string][]byte{"value": kubeconfig},
	}
}

// ownedBy returns the metadata that Cluster API sets on objects that a Cluster references.
func ownedBy(name string, by *unstructured.Unstructured) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Namespace: by.GetNamespace(), Name: name, Labels: map[string]string{clusterv1.ClusterNameLabel: by.GetName()},
		OwnerReferences: []metav1.OwnerReference{{APIVersion: by.GetAPIVersion(), Kind: by.GetKind(), Name: by.GetName(), UID: by.GetUID()}},
	}
}

func (h *hub) createExternalCluster(name string) (*unstructured.Unstructured, *controlplanev1.ExternalControlPlane) {
	h.t.Helper()
	c := h.newCluster(name, nil)
	h.setControlPlaneRef(c, "ExternalControlPlane")
	poll.Eventually(h.t, waitTimeout, "Cluster "+name+" to be created", func(ctx ctx) error { return h.API.Create(ctx, c) })
	x := &controlplanev1.ExternalControlPlane{
		ObjectMeta: ownedBy(name, c),
		Spec:       controlplanev1.ExternalControlPlaneSpec{ControlPlaneEndpoint: &controlplanev1.APIEndpoint{Host: name + ".example.com", Port: 6443}},
	}
	h.Create(h.t, x)
	return c, x
}

// waitForControlPlane waits until x has the given condition for its current generation and the
// given value of controlPlaneInitialized.
func (h *hub) waitForControlPlane(x *controlplanev1.ExternalControlPlane, want string, initialized bool) {
	h.t.Helper()
	poll.Eventually(h.t, 2*waitTimeout, fmt.Sprintf("ExternalControlPlane %s: %s", x.Name, want), func(ctx ctx) error {
		u := newUnstructured("controlplane.cluster.x-k8s.io/v1beta1", "ExternalControlPlane", x.Namespace, x.Name, map[string]any{})
		if err := errors.Join(h.API.Get(ctx, client.ObjectKeyFromObject(x), x), h.API.Get(ctx, client.ObjectKeyFromObject(x), u)); err != nil {
			return err
		}
		for _, c := range x.Status.Conditions {
			if c.ObservedGeneration != x.Generation {
				return fmt.Errorf("condition %s has observedGeneration %d, want %d", c.Type, c.ObservedGeneration, x.Generation)
			}
		}
		if got, _, err := unstructured.NestedBool(u.Object, "status", "initialization", "controlPlaneInitialized"); err != nil || got != initialized {
			return fmt.Errorf("initialized: %t, %v", got, err)
		}
		if is, _, err := unstructured.NestedBool(u.Object, "status", "externalManagedControlPlane"); err != nil || !is {
			return fmt.Errorf("externalManagedControlPlane = %t, want true (error: %v)", is, err)
		}
		return checkCondition(x.Status.Conditions, want)
	})
}

// TestExternalControlPlanes checks the status of an ExternalControlPlane while its API server is
// suspended, stopped, restarted and replaced.
func TestExternalControlPlanes(t *testing.T) {
	t.Parallel()
	h := newHub(t)
	h.name = "external"
	h.Create(h.t, kubetest.Namespace(h.name), kubetest.ClusterAPICRD(t, "clusters"))
	outside := kubetest.Start(t, testkit.Options{Name: "outside"})
	h.startManager(app.LeaderElection{})
	kubeconfig, err := os.ReadFile(outside.Kubeconfig())
	kubetest.Must(t, err)
	toHub, err := os.ReadFile(h.Kubeconfig())
	kubetest.Must(t, err)

	// Ten control planes accept connections but never respond. They must not delay the others.
	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	kubetest.Must(t, err)
	t.Cleanup(func() { _ = frozen.Close() })
	to := strings.ReplaceAll(string(kubeconfig), outside.APIServerAddress().String(), frozen.Addr().String())
	var hanging []*controlplanev1.ExternalControlPlane
	for i := range 10 {
		c, x := h.createExternalCluster(fmt.Sprint("hangs-", i))
		h.Create(h.t, h.kubeconfigSecret(c.GetName(), []byte(to)))
		hanging = append(hanging, x)
	}

	c, x := h.createExternalCluster("mine")
	_, other := h.createExternalCluster("other")
	h.waitForControlPlane(x, "Available=False/KubeconfigForbidden", false)
	h.Install(t, rbac.InstallClusterAPI)
	h.GrantKubeconfigAccess(t)
	h.waitForControlPlane(x, "Available=False/KubeconfigMissing", false)
	secret := h.kubeconfigSecret("mine", kubeconfig)
	h.Create(h.t, secret)
	h.waitForControlPlane(x, "Available=True", true)
	if !strings.HasPrefix(x.Status.Version, "v1.") || x.Status.ClusterUID == "" {
		t.Errorf("unexpected status: %+v", x.Status)
	}
	h.waitForControlPlane(hanging[9], "Available=False/Unreachable", false)

	// Copy the endpoint to the Cluster, as Cluster API would. The control plane must own the
	// generated ClusterEndpoint.
	h.update(c, func(o client.Object) {
		at := map[string]any{"host": "mine.example.com", "port": int64(6443)}
		if err := unstructured.SetNestedMap(o.(*unstructured.Unstructured).Object, at, "spec", "controlPlaneEndpoint"); err != nil {
			t.Error(err)
		}
	})
	mirror := h.newEndpoint("mine", "mine", "", 0)
	h.waitForSurfaced(mirror, "True/Surfaced")
	if o := mirror.OwnerReferences; mirror.Spec.Host != "mine.example.com" || len(o) != 1 || o[0].UID != x.UID {
		t.Errorf("unexpected generated ClusterEndpoint: %+v", mirror)
	}

	// The Available condition follows the state of the API server, but the control plane stays
	// initialized.
	waitForMessage := func(want string) {
		t.Helper()
		kubetest.Wait(h.t, h.API, x, want, func(x *controlplanev1.ExternalControlPlane) error {
			if c := meta.FindStatusCondition(x.Status.Conditions, controlplanev1.ConditionAvailable); !strings.Contains(c.Message, want) {
				return errors.New(c.Message)
			}
			return nil
		})
	}
	kubetest.Must(t, outside.APIServer().Pause())
	h.waitForControlPlane(x, "Available=False/Unreachable", true)
	waitForMessage("did not respond within")
	kubetest.Must(t, outside.StopAPIServer(t.Context()))
	waitForMessage("refuses connections")
	kubetest.Must(t, outside.StartAPIServer(t.Context()))
	h.waitForControlPlane(x, "Available=True", true)

	// A kubeconfig that points to a different cluster is rejected until spec.clusterUID is set to
	// that cluster's UID.
	first := x.Status.ClusterUID
	h.update(secret, func(o client.Object) { o.(*corev1.Secret).Data["value"] = toHub })
	h.waitForControlPlane(x, "Available=False/ClusterUIDMismatch", true)
	if x.Status.ClusterUID != first {
		t.Errorf("status.clusterUID changed to %s", x.Status.ClusterUID)
	}
	system := &corev1.Namespace{}
	kubetest.Must(t, h.API.Get(t.Context(), client.ObjectKey{Name: metav1.NamespaceSystem}, system))
	h.update(x, func(o client.Object) { o.(*controlplanev1.ExternalControlPlane).Spec.ClusterUID = string(system.UID) })
	h.waitForControlPlane(x, "Available=True", true)

	// Pausing the Cluster pauses the control plane. No finalizer blocks the control plane's deletion.
	h.update(c, func(o client.Object) {
		if err := unstructured.SetNestedField(o.(*unstructured.Unstructured).Object, true, "spec", "paused"); err != nil {
			t.Error(err)
		}
	})
	h.waitForControlPlane(x, "Paused=True", true)
	h.Delete(h.t, secret)
	h.update(c, func(o client.Object) {
		unstructured.RemoveNestedField(o.(*unstructured.Unstructured).Object, "spec", "paused")
	})
	h.waitForControlPlane(x, "Paused=False", true)
	h.waitForControlPlane(x, "Available=False/KubeconfigMissing", true)
	h.waitForControlPlane(other, "Available=False/KubeconfigMissing", false)
	h.Delete(h.t, x)
	h.WaitDeleted(h.t, x)

	h.testUnmanagedCluster()
	h.testExampleManifests()
	h.checkControlPlaneRBAC()
}

// testUnmanagedCluster checks that an UnmanagedCluster is provisioned once its Cluster has an
// endpoint.
func (h *hub) testUnmanagedCluster() {
	h.t.Helper()
	c := h.newCluster("unmanaged", nil)
	h.Create(h.t, c)
	u := &infrav1.UnmanagedCluster{ObjectMeta: ownedBy("unmanaged", c)}
	h.Create(h.t, u)
	kubetest.Wait(h.t, h.API, u, "to wait", func(u *infrav1.UnmanagedCluster) error {
		return checkCondition(u.Status.Conditions, "Ready=False/WaitingForEndpoint")
	})
	h.Create(h.t, h.newEndpoint("unmanaged", "unmanaged", "unmanaged.example.com", 6443))
	kubetest.Wait(h.t, h.API, u, "to be provisioned", func(u *infrav1.UnmanagedCluster) error {
		if u.Status.Initialization == nil || !u.Status.Initialization.Provisioned {
			return fmt.Errorf("initialization: %v", u.Status.Initialization)
		}
		return checkCondition(u.Status.Conditions, "Ready=True")
	})
}

// testExampleManifests validates the example manifests against the Cluster API CRDs.
func (h *hub) testExampleManifests() {
	h.t.Helper()
	h.Create(h.t, kubetest.ClusterAPICRD(h.t, "clusterclasses"))
	kubetest.Must(h.t, testkit.Create(h.t.Context(), h.RESTConfig(), fksconfig.Manifests))
	for _, file := range []string{"external-control-plane.yaml", "cluster-class.yaml", "managed-control-planes.yaml"} {
		text, err := os.ReadFile("../../../examples/cluster-api/" + file)
		kubetest.Must(h.t, err)
		for part := range strings.SplitSeq(string(text), "\n---\n") {
			u := &unstructured.Unstructured{}
			kubetest.Must(h.t, yaml.Unmarshal([]byte(part), &u.Object))
			poll.Eventually(h.t, waitTimeout, file+": "+u.GetKind()+" to be accepted", func(ctx ctx) error {
				return h.API.Create(ctx, u.DeepCopy(), client.DryRunAll, client.FieldValidation(metav1.FieldValidationStrict))
			})
		}
	}
}

// checkControlPlaneRBAC checks that no write of the manager was denied and that it used every patch
// permission in its control plane role.
func (h *hub) checkControlPlaneRBAC() {
	h.t.Helper()
	all, _, err := h.Writes(0)
	kubetest.Must(h.t, err)
	used := map[string]bool{}
	for _, w := range all {
		if strings.HasSuffix(w.User, ":fairlead-manager") {
			if w.StatusCode == http.StatusForbidden {
				h.t.Errorf("the manager was denied permission to %s %s %s", w.Verb, w.Resource, w.Name)
			}
			used[w.Verb+" "+w.Resource] = true
		}
	}
	role := &rbacv1.ClusterRole{}
	kubetest.Must(h.t, h.API.Get(h.t.Context(), client.ObjectKey{Name: "fairlead-manager-control-planes"}, role))
	for _, rule := range role.Rules {
		for _, verb := range rule.Verbs {
			if what := verb + " " + rule.Resources[0]; verb == "patch" && !used[what] {
				h.t.Errorf("the manager never used its permission to %s", what)
			}
		}
	}
}
