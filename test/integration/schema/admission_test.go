package schema_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// dryRun checks how admission policies answer one user's writes. In its methods, denial is part of
// the expected message, or empty if the write must succeed.
type dryRun struct {
	t *testing.T
	c client.Client
}

func (d dryRun) create(o client.Object, denial string) {
	d.t.Helper()
	d.expect("create", o, denial, func(ctx context.Context, o client.Object) error { return d.c.Create(ctx, o, client.DryRunAll) })
}

func (d dryRun) delete(o client.Object, denial string) {
	d.t.Helper()
	d.expect("delete", o, denial, func(ctx context.Context, o client.Object) error { return d.c.Delete(ctx, o, client.DryRunAll) })
}

func (d dryRun) patch(o client.Object, patch, denial string) {
	d.t.Helper()
	d.expect("patch "+patch, o, denial, func(ctx context.Context, o client.Object) error {
		return d.c.Patch(ctx, o, client.RawPatch(types.MergePatchType, []byte(patch)), client.DryRunAll)
	})
}

// expect polls, because new roles and policies take effect asynchronously.
func (d dryRun) expect(verb string, o client.Object, denial string, write func(context.Context, client.Object) error) {
	d.t.Helper()
	poll.Eventually(d.t, kubetest.Timeout, verb+" of "+o.GetName(), func(ctx context.Context) error {
		err := write(ctx, o.DeepCopyObject().(client.Object))
		if denial == "" {
			return err
		}
		if !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), denial) {
			return fmt.Errorf("got %w, want Forbidden with %q", err, denial)
		}
		return nil
	})
}

func testProxyFields(t *testing.T, h *hub) {
	h.Install(t, rbac.InstallHub)
	px := proxyOf("px-fields")
	proxy := dryRun{t, clientOf(t, h.ProxyKubeconfig(t, px.Name), nil)}
	px.Annotations = map[string]string{"fairlead.dev/allowed-addresses": "192.0.2.1, 192.0.2.2"}
	h.Create(t, px)
	t.Run("fence", func(t *testing.T) {
		proxy := dryRun{t, proxy.c}
		// The garbage collector would delete the Proxy, and with it the fence and the pool.
		proxy.patch(px, `{"metadata":{"ownerReferences":[{"apiVersion":"v1","kind":"Namespace","name":"none","uid":"0"}]}}`, "owner references")
		proxy.patch(px, `{"spec":{"machineRef":{"namespace":"a","name":"b"}}}`, "spec.machineRef")
		report := reportOf(h.namespace(t), px.Name)
		report.Finalizers = []string{"example.com/keep"}
		proxy.create(report, "finalizers")
	})
	t.Run("addresses", func(t *testing.T) {
		proxy := dryRun{t, proxy.c}
		proxy.patch(px, `{"spec":{"addresses":["192.0.2.1","203.0.113.1"]}}`, "correct --address")
		proxy.patch(px, `{"metadata":{"annotations":null}}`, "only the hub administrator")
		proxy.patch(px, `{"spec":{"addresses":["192.0.2.2"]}}`, "")
	})
}

func testProxyPodIdentity(t *testing.T, h *hub) {
	h.Install(t, rbac.InstallHub)
	h.Ensure(t, kubetest.Namespace(v1alpha1.ProxyPodNamespace))
	for _, o := range decodeManifests(t, read(t, "../../../config/proxy/rbac.yaml")) {
		if o.GetNamespace() == v1alpha1.ProxyPodNamespace {
			h.Ensure(t, &o)
		}
	}

	onNode := func(nodes ...string) dryRun {
		cfg := h.RESTConfig()
		cfg.Impersonate.UserName = "system:serviceaccount:fairlead-hosts:fairlead-proxy"
		cfg.Impersonate.Extra = map[string][]string{"authentication.kubernetes.io/node-name": nodes}
		return dryRun{t, kubetest.Client(t, cfg)}
	}
	onNode("node-1").create(proxyOf("node-1"), "")
	onNode("node-1").create(proxyOf("node-2"), "may not write node-2")
	onNode().create(proxyOf("node-1"), "Pods must use their own token")

	inOtherPool := proxyOf("node-1")
	inOtherPool.Spec.Pool = "internal"
	onNode("node-1").create(inOtherPool, "may not join the pool internal")
}

func testDeletionProtection(t *testing.T, h *hub) {
	h.Install(t, rbac.InstallHub)
	namespace := kubetest.Namespace("protected")
	namespace.Labels = map[string]string{v1alpha1.LabelTenant: "protected"}
	address := &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: "192.0.2.78"}, Spec: v1alpha1.AddressSpec{
		Address: "192.0.2.78", Pool: "p", Phase: v1alpha1.AddressAllocated, Holders: []v1alpha1.Holder{{Namespace: namespace.Name, Name: "web"}},
	}}
	h.Create(t, namespace, address)
	hosts := kubetest.Namespace(v1alpha1.ProxyPodNamespace)
	account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: hosts.Name, Name: "fairlead-envoy"}}
	shared := kubetest.Parse(t, `{apiVersion: cluster.x-k8s.io/v1beta1, kind: LoadBalancer,
		metadata: {namespace: fairlead-system, name: protected}, spec: {ports: [{port: 80, mode: HTTP}]}}`)
	secondPool := kubetest.Parse(t, `{apiVersion: apps/v1, kind: DaemonSet, metadata: {namespace: fairlead-hosts, name: internal-proxies},
		spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: proxy, image: proxy}]}}}}`)
	pool := &v1alpha1.ProxyPool{ObjectMeta: metav1.ObjectMeta{Name: "protected"}}
	h.Ensure(t, hosts, account, shared, secondPool, pool)
	kubetest.Must(t, h.API.Status().Patch(t.Context(), pool, client.RawPatch(types.MergePatchType, []byte(`{"status":{"proxies":1}}`))))

	protected := []client.Object{namespace, address, shared, secondPool, pool, kubetest.Namespace(v1alpha1.SystemNamespace), hosts}
	for _, name := range []string{"targetgroups.fairlead.dev", "addresses.fairlead.dev", "loadbalancers.cluster.x-k8s.io"} {
		protected = append(protected, kubetest.Parse(t, `{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: `+name+`}}`))
	}
	// The policy must outlast `kubectl delete -k config/default`.
	for _, kind := range []string{"ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"} {
		o := kubetest.Parse(t, `{apiVersion: admissionregistration.k8s.io/v1, kind: `+kind+`, metadata: {name: fairlead-deletion}}`)
		key := client.ObjectKeyFromObject(o)
		kubetest.Must(t, h.API.Delete(t.Context(), o))
		kubetest.Must(t, h.API.Get(t.Context(), key, o))
	}
	admin := dryRun{t, h.API}
	admin.delete(account, "fairlead.dev/allow-deletion=true")
	for _, o := range protected {
		admin.delete(o, "fairlead.dev/allow-deletion=true")
		kubetest.Must(t, h.API.Patch(t.Context(), o, client.RawPatch(types.MergePatchType, []byte(`{"metadata":{"annotations":{"fairlead.dev/allow-deletion":"true"}}}`))))
		admin.delete(o, "")
	}
	admin.delete(account, "") // The annotation of its namespace covers it.
	admin.delete(kubetest.Namespace(h.namespace(t)), "")
	for _, o := range []client.Object{shared, secondPool, pool} {
		h.Delete(t, o)
	}
}

// testManagerConfinement checks what the manager cannot do. The integration tests check that none
// of its own writes is denied.
func testManagerConfinement(t *testing.T, h *hub) {
	h.Install(t, rbac.InstallHub, rbac.InstallClusterAPI, rbac.InstallNodes)
	h.InstallClusterAPIKinds(t, "Cluster")
	manager := dryRun{t, kubetest.Client(t, h.ConfigFor(t, v1alpha1.SystemNamespace, "fairlead-manager"))}
	tenant, foreign := kubetest.Namespace("confined"), kubetest.Namespace("foreign")
	tenant.Labels = map[string]string{v1alpha1.LabelTenant: "confined"}
	service := kubetest.Parse(t, `{apiVersion: v1, kind: Service, metadata: {namespace: foreign, name: db}, spec: {clusterIP: None}}`)
	cluster := kubetest.Parse(t, `{apiVersion: cluster.x-k8s.io/v1beta2, kind: Cluster, metadata: {namespace: foreign, name: c}, spec: {paused: true}}`)
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "confined", Annotations: map[string]string{"a": "b"}}}
	h.Create(t, tenant, foreign, service, cluster, node)
	rbacObject := func(kind, metadata, rest string) client.Object {
		return kubetest.Parse(t, fmt.Sprintf(`{apiVersion: rbac.authorization.k8s.io/v1, kind: %s, metadata: {%s, labels: {fairlead.dev/tenant: confined}}, %s}`, kind, metadata, rest))
	}
	bind := func(role, subject string) string {
		return fmt.Sprintf(`roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: %s}, subjects: [%s]`, role, subject)
	}
	const agent, anonymous = `{kind: ServiceAccount, namespace: confined, name: fairlead-agent}`, `{kind: User, name: "system:anonymous"}`

	manager.delete(foreign, "namespaces that it created")
	manager.delete(tenant, "namespaces that it created")
	manager.delete(service, "cannot delete resource")
	labeled := kubetest.Parse(t, `{apiVersion: v1, kind: Service, spec: {clusterIP: None},
  metadata: {namespace: fairlead-system, name: labeled, labels: {fairlead.dev/loadbalancer-name: web}}}`)
	manager.create(labeled, "only with the permissions")
	h.Install(t, rbac.InstallServiceBackend)
	manager.create(labeled, "")
	manager.delete(service, "of LoadBalancers")
	manager.delete(rbacObject("ClusterRoleBinding", "name: cluster-admin", "subjects: []"), "cannot delete resource")
	manager.create(rbacObject("RoleBinding", "namespace: foreign, name: fairlead-agent", bind("fairlead-agent", agent)), "Tenant's namespace")
	manager.create(rbacObject("RoleBinding", "namespace: confined, name: fairlead-agent", bind("fairlead-agent", anonymous)), "can bind only")
	manager.create(rbacObject("RoleBinding", "namespace: confined, name: fairlead-agent", bind("fairlead-agent", agent)), "")
	manager.create(rbacObject("ClusterRoleBinding", "name: confined", bind("fairlead-agent", agent)), "cannot create resource")
	manager.create(rbacObject("ClusterRole", "name: confined", "rules: []"), "cannot create resource")

	tenantCopy := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "confined", Name: "fairlead-tenant"}}
	otherMap := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "confined", Name: "other"}}
	manager.create(tenantCopy, "")
	manager.create(otherMap, "only the ConfigMap")
	h.Create(t,
		&corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: "confined", Name: "owner"}},
		rbacObject("RoleBinding", "namespace: confined, name: owner", bind("cluster-admin", `{kind: ServiceAccount, name: owner}`)))
	namespaceOwner := dryRun{t, kubetest.Client(t, h.ConfigFor(t, "confined", "owner"))}
	namespaceOwner.create(otherMap, "")
	namespaceOwner.create(tenantCopy, "copy of a Tenant")

	manager.patch(node, `{"spec":{"unschedulable":true}}`, "change the spec")
	manager.patch(node, `{"metadata":{"labels":{"a":"b"}}}`, "only the label")
	manager.patch(node, `{"metadata":{"annotations":null}}`, "own annotations")
	manager.patch(node, `{"metadata":{"finalizers":["example.com/keep"]}}`, "finalizers")
	manager.patch(node, `{"metadata":{"annotations":{"desired-state.fairlead.dev/web":"Serving"}}}`, "")
	manager.patch(cluster, `{"spec":{"paused":false}}`, "change the spec")
	manager.patch(cluster, `{"spec":{"controlPlaneEndpoint":{"host":"a.example","port":6443}}}`, "")
	const exempt = `{"metadata":{"labels":{"fairlead.dev/manager-field-policy":"disabled"}}}`
	manager.patch(foreign, exempt, "cannot patch resource")
	kubetest.Must(t, h.API.Patch(t.Context(), foreign, client.RawPatch(types.MergePatchType, []byte(exempt))))
	manager.patch(cluster, `{"spec":{"paused":false}}`, "")

	if err := manager.c.Get(t.Context(), client.ObjectKey{Namespace: metav1.NamespaceSystem, Name: "any"}, &corev1.Secret{}); !apierrors.IsForbidden(err) {
		t.Errorf("reading a Secret: got %v, want Forbidden", err)
	}
}
