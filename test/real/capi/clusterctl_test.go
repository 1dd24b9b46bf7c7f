//go:build long

package capi_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	controlplanev1 "fairlead.dev/fairlead/api/controlplane/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/utils/ptr"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
	"sigs.k8s.io/controller-runtime/pkg/client"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

const (
	firstRelease, nextRelease = "v0.1.0", "v0.1.1"
	image                     = "registry.example/fairlead:"
	// moveNamespace is the namespace that clusterctl moves.
	moveNamespace = "clusters"
)

// TestClusterctl runs clusterctl init, upgrade, move and delete on Fairlead. The clusters have the
// Cluster API and cert-manager CRDs that clusterctl requires, but none of their controllers.
func TestClusterctl(t *testing.T) {
	c := newClusterctl(t)
	from, to := startManagementCluster(t, "from"), startManagementCluster(t, "to")

	_, err := c.run(t, "init", "--kubeconfig="+from.Kubeconfig(), "--core=cluster-api", "--bootstrap=-", "--control-plane=-", "--addon=fairlead:"+firstRelease)
	if err == nil || !strings.Contains(err.Error(), "FAIRLEAD_IMAGE") {
		t.Fatalf("init without an image: got %v, want an error that names FAIRLEAD_IMAGE", err)
	}
	c.image = image + firstRelease
	c.init(t, from, firstRelease)
	policy := from.uid(proxyPolicy())
	if plan := c.must(t, "upgrade", "plan", "--kubeconfig="+from.Kubeconfig()); !strings.Contains(plan, nextRelease) {
		t.Errorf("upgrade plan does not list %s:\n%s", nextRelease, plan)
	}
	c.image = image + nextRelease
	c.must(t, "upgrade", "apply", "--kubeconfig="+from.Kubeconfig(), "--addon=fairlead:"+nextRelease)
	from.checkInstalled(c.releaseDir(nextRelease), c.image)
	c.init(t, to, nextRelease)
	if uid := from.uid(proxyPolicy()); uid != policy {
		t.Error("the upgrade recreated the proxy admission policy")
	}

	manager := from.StartManager(from.t, "--metrics-address=127.0.0.1:9410")
	to.StartManager(to.t, "--metrics-address=127.0.0.1:9411")
	moved := from.createObjectsToMove()
	to.state = from.state // The proxy keeps its state directory when it switches hubs.
	fixture := from.startMoveFixture(moved.cluster(), to)
	c.must(t, "move", "--dry-run", "--namespace="+moveNamespace, "--kubeconfig="+from.Kubeconfig(), "--to-kubeconfig="+to.Kubeconfig())
	if o := moved.cluster(); from.API.Get(t.Context(), client.ObjectKeyFromObject(o), o) != nil || ptr.Deref(o.Spec.Paused, false) {
		t.Errorf("a dry run changed the Cluster: %+v", o.Spec)
	}
	c.must(t, "move", "--namespace="+moveNamespace, "--kubeconfig="+from.Kubeconfig(), "--to-kubeconfig="+to.Kubeconfig())
	moved.checkMoved(from, to)
	fixture.checkMoved(from, to)

	if _, err := c.run(t, "delete", "--kubeconfig="+to.Kubeconfig(), "--addon=fairlead", "--include-crd"); err == nil || !strings.Contains(err.Error(), "existing objects") {
		t.Errorf("delete --include-crd: got %v, want an error about existing objects", err)
	}
	if err := manager.Kill(); err != nil { // There is no kubelet to stop the manager.
		t.Fatal(err)
	}
	c.must(t, "delete", "--kubeconfig="+from.Kubeconfig(), "--addon=fairlead")
	from.checkUninstalled()
	if uid := from.uid(proxyPolicy()); uid != policy {
		t.Error("clusterctl delete did not preserve the proxy admission policy")
	}
}

// clusterctl runs the clusterctl binary with a local provider repository.
type clusterctl struct {
	path, config, home, repository string
	// image is the value of FAIRLEAD_IMAGE. If it is empty, the variable is not set.
	image string
}

func newClusterctl(t *testing.T) *clusterctl {
	t.Helper()
	built, dir := filepath.Join(root(t), "bin", "clusterctl"), t.TempDir()
	c := &clusterctl{path: filepath.Join(built, "clusterctl"), config: filepath.Join(dir, "clusterctl.yaml"), home: dir, repository: filepath.Join(dir, "repository")}
	if _, err := os.Stat(c.path); err != nil {
		t.Fatalf("clusterctl is not built; run `make capi clusterctl` (%v)", err)
	}
	components := filepath.Join(dir, "components")
	command(t, "go", "build", "-o", components, "./hack/components")
	for _, version := range []string{firstRelease, nextRelease} {
		command(t, components, "-version="+version, "-out="+c.repository)
	}

	kinds, err := filepath.Glob(filepath.Join(built, "crd", "*.yaml"))
	if err != nil || len(kinds) == 0 {
		t.Fatalf("Cluster API CRDs are missing; run `make capi clusterctl` (%v)", err)
	}
	core := []string{"apiVersion: v1\nkind: Namespace\nmetadata: {name: capi-system}\n"}
	for _, file := range kinds {
		b, err := os.ReadFile(file)
		kubetest.Must(t, err)
		core = append(core, string(b))
	}
	dir = filepath.Join(c.repository, "cluster-api", "v1.14.2")
	config := fmt.Sprintf(`providers:
- {name: cluster-api, type: CoreProvider, url: "file://%s/core-components.yaml"}
- {name: fairlead, type: AddonProvider, url: "file://%s/addon-fairlead/%s/addon-components.yaml"}
`, dir, c.repository, nextRelease)
	const metadata = `apiVersion: clusterctl.cluster.x-k8s.io/v1alpha3
kind: Metadata
releaseSeries: [{major: 1, minor: 14, contract: v1beta2}]
`
	err = errors.Join(os.MkdirAll(dir, 0o755),
		os.WriteFile(filepath.Join(dir, "core-components.yaml"), []byte(strings.Join(core, "\n---\n")), 0o600),
		os.WriteFile(filepath.Join(dir, "metadata.yaml"), []byte(metadata), 0o600),
		os.WriteFile(c.config, []byte(config), 0o600))
	kubetest.Must(t, err)
	return c
}

// init installs a release and applies its proxies.yaml.
func (c *clusterctl) init(t *testing.T, h *hub, release string) {
	t.Helper()
	c.must(t, "init", "--kubeconfig="+h.Kubeconfig(), "--core=cluster-api", "--bootstrap=-", "--control-plane=-", "--addon=fairlead:"+release)
	h.checkInstalled(c.releaseDir(release), c.image)
	for _, o := range readManifests(h, filepath.Join(c.releaseDir(release), "proxies.yaml")) {
		if group := (&unstructured.Unstructured{Object: o}).GroupVersionKind().Group; group != "flowcontrol.apiserver.k8s.io" { // The test API server disables this group.
			h.Ensure(h.t, &unstructured.Unstructured{Object: o})
		}
	}
}

// command runs a program in the root of the repository.
func command(t *testing.T, name string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Dir = root(t)
	if b, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, b)
	}
}

func (c *clusterctl) releaseDir(version string) string {
	return filepath.Join(c.repository, "addon-fairlead", version)
}

func (c *clusterctl) run(t *testing.T, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.path, append(args, "--config="+c.config)...)
	cmd.Env = append(os.Environ(), "HOME="+c.home, "XDG_CONFIG_HOME="+c.home, "CLUSTERCTL_DISABLE_VERSIONCHECK=true")
	if c.image != "" {
		cmd.Env = append(cmd.Env, "FAIRLEAD_IMAGE="+c.image)
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("clusterctl %s: %w\n%s", args, err, out)
	}
	return string(out), err
}

func (c *clusterctl) must(t *testing.T, args ...string) string {
	t.Helper()
	out, err := c.run(t, args...)
	kubetest.Must(t, err)
	return out
}

// startManagementCluster starts an API server with only the cert-manager Issuer and Certificate
// CRDs.
func startManagementCluster(t *testing.T, name string) *hub {
	t.Helper()
	ctrllog.SetLogger(logr.Discard()) // Avoid controller-runtime's warning about an unset logger.
	h := startHub(t, name, t.TempDir())
	for _, kind := range []string{"Issuer", "Certificate"} {
		plural := strings.ToLower(kind) + "s"
		h.Ensure(h.t, &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": map[string]any{"name": plural + ".cert-manager.io"},
			"spec": map[string]any{
				"group": "cert-manager.io", "scope": "Namespaced", "names": map[string]any{"kind": kind, "plural": plural},
				"versions": []any{map[string]any{"name": "v1", "served": true, "storage": true, "schema": map[string]any{
					"openAPIV3Schema": map[string]any{"type": "object", "x-kubernetes-preserve-unknown-fields": true},
				}}},
			},
		}})
	}
	for _, kind := range []string{"Issuer", "Certificate"} { // clusterctl tries to download cert-manager if either is missing.
		poll.Eventually(t, waitTimeout, kind+" to be served", func(context.Context) error {
			_, err := h.API.RESTMapper().RESTMapping(schema.GroupKind{Group: "cert-manager.io", Kind: kind}, "v1")
			return err
		})
	}
	return h
}

func proxyPolicy() client.Object {
	o := &unstructured.Unstructured{}
	o.SetAPIVersion("admissionregistration.k8s.io/v1")
	o.SetKind("ValidatingAdmissionPolicy")
	o.SetName("fairlead-proxy")
	return o
}

func (h *hub) uid(o client.Object) string {
	h.t.Helper()
	h.Get(h.t, o)
	return string(o.GetUID())
}

// checkInstalled checks that every object in the release exists and matches its manifest.
func (h *hub) checkInstalled(release, image string) {
	h.t.Helper()
	all := readManifests(h, filepath.Join(release, "addon-components.yaml"))
	if len(all) < 20 {
		h.t.Fatalf("%s has %d objects", release, len(all))
	}
	for _, want := range all {
		got := &unstructured.Unstructured{}
		w := &unstructured.Unstructured{Object: want}
		got.SetGroupVersionKind(w.GroupVersionKind())
		if err := h.API.Get(h.t.Context(), client.ObjectKeyFromObject(w), got); err != nil {
			h.t.Errorf("%s %s: %v", w.GetKind(), w.GetName(), err)
		} else if err := checkSubset(got.Object, want, w.GetKind()+" "+w.GetName(), image); err != nil {
			h.t.Error(err)
		}
	}
	provider := &unstructured.Unstructured{}
	provider.SetAPIVersion("clusterctl.cluster.x-k8s.io/v1alpha3")
	provider.SetKind("Provider")
	if err := h.API.Get(h.t.Context(), client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: "addon-fairlead"}, provider); err != nil {
		h.t.Error(err)
	} else if provider.Object["version"] != filepath.Base(release) {
		h.t.Errorf("clusterctl inventory has unexpected version %v", provider.Object["version"])
	}
}

// checkSubset returns an error unless got contains all fields of want. It ignores extra fields,
// such as API server defaults.
func checkSubset(got, want any, at, image string) error {
	switch w := want.(type) {
	case map[string]any:
		g, ok := got.(map[string]any)
		if !ok {
			return fmt.Errorf("%s = %v, want %v", at, got, want)
		}
		for k, v := range w {
			if err := checkSubset(g[k], v, at+"."+k, image); err != nil {
				return err
			}
		}
		return nil
	case []any:
		g, ok := got.([]any)
		if !ok || len(g) != len(w) {
			return fmt.Errorf("%s = %v, want %v", at, got, want)
		}
		for i, v := range w {
			if err := checkSubset(g[i], v, fmt.Sprintf("%s[%d]", at, i), image); err != nil {
				return err
			}
		}
		return nil
	case string:
		if w == "${FAIRLEAD_IMAGE}" {
			want = image
		}
	case float64: // Numbers in manifests decode as float64.
		if g, ok := got.(int64); ok {
			got = float64(g)
		}
	}
	if !reflect.DeepEqual(got, want) {
		return fmt.Errorf("%s = %v, want %v", at, got, want)
	}
	return nil
}

// checkUninstalled checks that the manager is removed and the CRDs remain.
func (h *hub) checkUninstalled() {
	h.t.Helper()
	for kind, o := range map[string]client.Object{
		"Deployment":     &unstructured.Unstructured{Object: map[string]any{"apiVersion": "apps/v1", "kind": "Deployment"}},
		"ServiceAccount": &corev1.ServiceAccount{},
	} {
		poll.Eventually(h.t, waitTimeout, kind+" to be deleted", func(ctx context.Context) error {
			if err := h.API.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: "fairlead-manager"}, o); !apierrors.IsNotFound(err) {
				return fmt.Errorf("want NotFound, got %w", err)
			}
			return nil
		})
	}
	if err := h.API.List(h.t.Context(), &clusterv1.LoadBalancerList{}); err != nil {
		h.t.Errorf("listing LoadBalancers after uninstalling: %v", err)
	}
}

// movedObjects records the specs of the Fairlead objects that must move with a Cluster.
type movedObjects struct {
	t  testing.TB
	lb clusterv1.LoadBalancerSpec
	ep clusterv1.ClusterEndpointSpec
}

func (m *movedObjects) cluster() *capiv1.Cluster {
	return &capiv1.Cluster{ObjectMeta: metav1.ObjectMeta{Namespace: moveNamespace, Name: "my-cluster"}}
}

// createObjectsToMove creates a Cluster with an ExternalControlPlane, plus a LoadBalancer and a
// ClusterEndpoint without owner references.
func (h *hub) createObjectsToMove() *movedObjects {
	h.t.Helper()
	m := &movedObjects{t: h.t}
	named := m.cluster().ObjectMeta
	cluster := m.cluster()
	cluster.Spec.ControlPlaneRef = capiv1.ContractVersionedObjectReference{APIGroup: controlplanev1.GroupVersion.Group, Kind: "ExternalControlPlane", Name: named.Name}
	h.Ensure(h.t, kubetest.Namespace(moveNamespace), cluster)
	// clusterctl moves only fully provisioned Clusters, so set the status as Cluster API would.
	patchStatus(h, cluster, h.API.Status().Patch, func() {
		cluster.Status.Initialization = capiv1.ClusterInitializationStatus{InfrastructureProvisioned: ptr.To(true), ControlPlaneInitialized: ptr.To(true)}
		meta.SetStatusCondition(&cluster.Status.Conditions, metav1.Condition{Type: capiv1.ClusterControlPlaneInitializedCondition, Status: metav1.ConditionTrue, Reason: capiv1.ClusterControlPlaneInitializedReason})
	})
	owner := metav1.OwnerReference{APIVersion: capiv1.GroupVersion.String(), Kind: "Cluster", Name: cluster.Name, UID: cluster.UID, Controller: ptr.To(true)}
	lb := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: moveNamespace, Name: "my-cluster-api"}, Spec: clusterv1.LoadBalancerSpec{
		ClassName: "edge", ClusterName: cluster.Name, Ports: []clusterv1.Port{{Port: 6443}},
	}}
	ep := &clusterv1.ClusterEndpoint{ObjectMeta: named, Spec: clusterv1.ClusterEndpointSpec{Cluster: cluster.Name, Host: "api.example.com", Port: 6443, Type: clusterv1.ClusterEndpointExternalControlPlane}}
	h.Ensure(h.t, &controlplanev1.ExternalControlPlane{ObjectMeta: metav1.ObjectMeta{Namespace: moveNamespace, Name: cluster.Name, OwnerReferences: []metav1.OwnerReference{owner}}}, lb, ep)
	kubetest.WaitSlow(h.t, h.API, ep, waitTimeout, "Surfaced", func(e *clusterv1.ClusterEndpoint) error { return checkTrue(e.Status.Conditions, "Surfaced") })
	kubetest.WaitSlow(h.t, h.API, lb, waitTimeout, "to be reconciled", func(l *clusterv1.LoadBalancer) error {
		if len(l.Status.Conditions) == 0 {
			return errors.New("no conditions yet")
		}
		return nil
	})
	m.lb, m.ep = lb.Spec, ep.Spec
	return m
}

// patchStatus patches only the fields that f changes, to avoid conflicts with controllers.
func patchStatus[T client.Object](h *hub, o T, patch func(context.Context, client.Object, client.Patch, ...client.SubResourcePatchOption) error, f func()) {
	h.t.Helper()
	before := o.DeepCopyObject().(client.Object)
	f()
	kubetest.Must(h.t, patch(h.t.Context(), o, client.MergeFrom(before)))
}

// checkMoved checks that the objects arrived unchanged on the new hub and are gone from the old
// one.
func (m *movedObjects) checkMoved(from, to *hub) {
	m.t.Helper()
	cluster := m.cluster()
	kubetest.WaitSlow(m.t, to.API, cluster, waitTimeout, "to be unpaused and keep its endpoint", func(c *capiv1.Cluster) error {
		if ptr.Deref(c.Spec.Paused, false) || c.Spec.ControlPlaneEndpoint.Host != m.ep.Host {
			return fmt.Errorf("got spec %+v", c.Spec)
		}
		return nil
	})
	lb := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: moveNamespace, Name: "my-cluster-api"}}
	ep := &clusterv1.ClusterEndpoint{ObjectMeta: m.cluster().ObjectMeta}
	xcp := &controlplanev1.ExternalControlPlane{ObjectMeta: m.cluster().ObjectMeta}
	kubetest.WaitSlow(m.t, to.API, ep, waitTimeout, "Surfaced", func(e *clusterv1.ClusterEndpoint) error { return checkTrue(e.Status.Conditions, "Surfaced") })
	kubetest.WaitSlow(m.t, to.API, lb, waitTimeout, "to be reconciled", func(l *clusterv1.LoadBalancer) error {
		if len(l.Status.Conditions) == 0 {
			return errors.New("no conditions yet")
		}
		return nil
	})
	if !reflect.DeepEqual(lb.Spec, m.lb) || !reflect.DeepEqual(ep.Spec, m.ep) {
		m.t.Errorf("specs after the move:\n%+v\n%+v\nwant:\n%+v\n%+v", lb.Spec, ep.Spec, m.lb, m.ep)
	}
	kubetest.WaitSlow(m.t, to.API, xcp, waitTimeout, "to be owned by the Cluster", func(x *controlplanev1.ExternalControlPlane) error {
		if len(x.OwnerReferences) != 1 || x.OwnerReferences[0].UID != cluster.UID {
			return fmt.Errorf("got owners %v", x.OwnerReferences)
		}
		return nil
	})
	for _, o := range []client.Object{m.cluster(), lb, ep, xcp} {
		poll.Eventually(m.t, waitTimeout, kubetest.Describe(o)+" to be gone", func(ctx context.Context) error {
			if err := from.API.Get(ctx, client.ObjectKeyFromObject(o), o); !apierrors.IsNotFound(err) {
				return fmt.Errorf("want NotFound, got %w", err)
			}
			return nil
		})
	}
}
