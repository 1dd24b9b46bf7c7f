package schema_test

import (
	"fmt"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	controlplanev1 "fairlead.dev/fairlead/api/controlplane/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	infrav1 "fairlead.dev/fairlead/api/infrastructure/v1beta1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/kubetest"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testUserRoles checks the permissions of an operator, a tenant admin and a user without roles.
func testUserRoles(t *testing.T, h *hub) {
	ctx := t.Context()
	if err := rbac.InstallHub(ctx, h.config); err != nil {
		t.Fatal(err)
	}
	mine, theirs := h.namespace(t), h.namespace(t)
	group := func(name string) []rbacv1.Subject {
		return []rbacv1.Subject{{Kind: rbacv1.GroupKind, APIGroup: rbacv1.GroupName, Name: name}}
	}
	role := func(name string) rbacv1.RoleRef {
		return rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: name}
	}
	for _, o := range []client.Object{
		&rbacv1.ClusterRoleBinding{ObjectMeta: metav1.ObjectMeta{Name: "test-operators"}, RoleRef: role("fairlead-operator"), Subjects: group("operators")},
		&rbacv1.RoleBinding{ObjectMeta: metav1.ObjectMeta{Namespace: mine, Name: "people"}, RoleRef: role("fairlead-namespace-admin"), Subjects: group("people")},
		&v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: "192.0.2.77"}, Spec: v1alpha1.AddressSpec{Address: "192.0.2.77", Pool: "p", Phase: v1alpha1.AddressAllocated}},
		proxyOf("px-people"), reportOf(mine, "px-people"), reportOf(theirs, "px-people"),
		&coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: mine, Name: v1alpha1.AgentLease}},
		&coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: theirs, Name: v1alpha1.AgentLease}},
	} {
		if err := h.API.Create(ctx, o); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := h.API.Delete(cleanupContext(t), o); client.IgnoreNotFound(err) != nil {
				t.Error(err)
			}
		})
	}
	as := func(groups ...string) client.Client {
		path, err := h.UserKubeconfig("user-"+fmt.Sprint(groups), groups...)
		return clientOf(t, path, err)
	}
	operator, tenant, unprivileged := as("operators"), as("people"), as("others")
	lb := func(namespace string) client.Object {
		return &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "people"}}
	}
	tg := func(namespace string) client.Object {
		return &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: "people"}}
	}
	named := func(o client.Object, namespace, name string) client.Object {
		o.SetNamespace(namespace)
		o.SetName(name)
		return o
	}
	pool := &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: "people"}, Spec: v1alpha1.AddressPoolSpec{Ranges: []string{"198.51.100.0/24"}}}
	class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "people"}, Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}}}
	endpoint := &clusterv1.ClusterEndpoint{
		ObjectMeta: metav1.ObjectMeta{Namespace: mine, Name: "people"},
		Spec:       clusterv1.ClusterEndpointSpec{Cluster: "a", Host: "a.example", Port: 6443, Type: clusterv1.ClusterEndpointAPIServer},
	}
	external, unmanaged := named(&controlplanev1.ExternalControlPlane{}, mine, "people"), named(&infrav1.UnmanagedCluster{}, mine, "people")
	address, proxy := named(&v1alpha1.Address{}, "", "192.0.2.77"), named(&v1alpha1.Proxy{}, "", "px-people")
	label := client.RawPatch(types.MergePatchType, []byte(`{"metadata":{"labels":{"a":"b"}}}`))
	fence := client.RawPatch(types.MergePatchType, []byte(`{"spec":{"fenced":{"by":"me","reason":"test"}}}`))
	status := client.RawPatch(types.MergePatchType, []byte(`{"status":{"conditions":[]}}`))
	copyOf := func(o client.Object) client.Object { return o.DeepCopyObject().(client.Object) }
	create := func(o client.Object) func(client.Client) error {
		return func(c client.Client) error { return c.Create(ctx, copyOf(o)) }
	}
	patch := func(o client.Object, p client.Patch) func(client.Client) error {
		return func(c client.Client) error { return c.Patch(ctx, copyOf(o), p) }
	}
	remove := func(o client.Object) func(client.Client) error {
		return func(c client.Client) error { return c.Delete(ctx, copyOf(o)) }
	}
	patchStatus := func(o client.Object) func(client.Client) error {
		return func(c client.Client) error { return c.Status().Patch(ctx, copyOf(o), status) }
	}
	list := func(l client.ObjectList, o ...client.ListOption) func(client.Client) error {
		return func(c client.Client) error { return c.List(ctx, l.DeepCopyObject().(client.ObjectList), o...) }
	}
	get := func(o client.Object) func(client.Client) error {
		return func(c client.Client) error { return c.Get(ctx, client.ObjectKeyFromObject(o), copyOf(o)) }
	}
	// Order matters: later cases use objects that earlier ones create.
	for _, x := range []struct {
		what             string
		do               func(client.Client) error
		operator, tenant bool
	}{
		{"create a LoadBalancer", create(lb(mine)), false, true},
		{"create another tenant's LoadBalancer", create(lb(theirs)), true, false},
		{"create a TargetGroup", create(tg(mine)), false, true},
		{"create another tenant's TargetGroup", create(tg(theirs)), true, false},
		{"change a LoadBalancer", patch(lb(mine), label), true, true},
		{"change another tenant's LoadBalancer", patch(lb(theirs), label), true, false},
		{"create a ClusterEndpoint", create(endpoint), true, false},
		{"change a ClusterEndpoint", patch(endpoint, label), true, false},
		{"write a ClusterEndpoint's status", patchStatus(endpoint), false, false},
		{"delete a ClusterEndpoint", remove(endpoint), true, false},
		{"create an ExternalControlPlane", create(external), true, false},
		{"write an ExternalControlPlane's status", patchStatus(external), false, false},
		{"create an UnmanagedCluster", create(unmanaged), true, false},
		{"write an UnmanagedCluster's status", patchStatus(unmanaged), false, false},
		{"create an UnmanagedClusterTemplate", create(named(&infrav1.UnmanagedClusterTemplate{}, mine, "people")), true, false},
		{"write a LoadBalancer's status", patchStatus(lb(mine)), false, false},
		{"write a TargetGroup's status", patchStatus(tg(mine)), false, false},
		{"read reports", list(&v1alpha1.ProxyReportList{}, client.InNamespace(mine)), true, true},
		{"read another tenant's reports", list(&v1alpha1.ProxyReportList{}, client.InNamespace(theirs)), true, false},
		{"write a report", patch(reportOf(mine, "px-people"), label), false, false},
		{"read the agent's Lease", get(named(&coordinationv1.Lease{}, mine, v1alpha1.AgentLease)), true, true},
		{"read another tenant's agent Lease", get(named(&coordinationv1.Lease{}, theirs, v1alpha1.AgentLease)), true, false},
		{"write the agent's Lease", patch(named(&coordinationv1.Lease{}, mine, v1alpha1.AgentLease), label), false, false},
		{"read Secrets", list(&corev1.SecretList{}, client.InNamespace(mine)), false, false},
		{"read all LoadBalancers", list(&clusterv1.LoadBalancerList{}), true, false},
		{"read Addresses", list(&v1alpha1.AddressList{}), true, false},
		{"read Tenants", list(&v1alpha1.TenantList{}), true, false},
		{"read proxies", list(&v1alpha1.ProxyList{}), true, false},
		{"create a pool", create(pool), true, false},
		{"write a pool's status", patchStatus(pool), false, false},
		{"delete a pool", remove(pool), true, false},
		{"create a class", create(class), true, false},
		{"delete a class", remove(class), true, false},
		{"create a Tenant", create(named(&v1alpha1.Tenant{}, "", "people")), true, false},
		{"change a Tenant", patch(named(&v1alpha1.Tenant{}, "", "people"), label), true, false},
		{"write a Tenant's status", patchStatus(named(&v1alpha1.Tenant{}, "", "people")), false, false},
		{"delete a Tenant", remove(named(&v1alpha1.Tenant{}, "", "people")), true, false},
		{"create an Address", create(&v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: "192.0.2.78"}, Spec: v1alpha1.AddressSpec{Address: "192.0.2.78", Pool: "p", Phase: v1alpha1.AddressAllocated}}), false, false},
		{"label an Address", patch(address, label), true, false},
		{"delete an Address", remove(address), true, false},
		{"fence a proxy", patch(proxy, fence), true, false},
		{"write a proxy's status", patchStatus(proxy), false, false},
		{"delete a proxy", remove(proxy), true, false},
		{"bind a role", create(&rbacv1.RoleBinding{ObjectMeta: metav1.ObjectMeta{Namespace: mine, Name: "more"}, RoleRef: role("cluster-admin"), Subjects: group("people")}), false, false},
		{"delete a namespace", remove(named(&corev1.Namespace{}, "", theirs)), false, false},
		{"delete a LoadBalancer", remove(lb(mine)), false, true},
		{"delete another tenant's LoadBalancer", remove(lb(theirs)), true, false},
	} {
		if err := x.do(unprivileged); !apierrors.IsForbidden(err) {
			t.Errorf("user without roles tried to %s: got %v, want Forbidden", x.what, err)
		}
		for identity, allowed := range map[string]bool{"operator": x.operator, "tenant": x.tenant} {
			c := map[string]client.Client{"operator": operator, "tenant": tenant}[identity]
			if identity == "operator" && !allowed && x.tenant {
				continue // Skip the operator, because this operation cannot be repeated by a second user.
			}
			switch err := x.do(c); {
			case allowed && err != nil:
				t.Errorf("%s failed to %s: %v", identity, x.what, err)
			case !allowed && !apierrors.IsForbidden(err):
				t.Errorf("%s tried to %s: got %v, want Forbidden", identity, x.what, err)
			}
		}
	}
}

// testExternalIPs checks that a user of the hub cannot take the traffic for a load balancer's address.
func testExternalIPs(t *testing.T, h *hub) {
	h.Install(t, rbac.InstallHub)
	namespace := h.namespace(t)
	grant := func(name, rule string) {
		metadata := fmt.Sprintf("apiVersion: rbac.authorization.k8s.io/v1, metadata: {name: %s, namespace: %s}", name, namespace)
		h.Ensure(t,
			kubetest.Parse(t, "{kind: Role, "+metadata+", rules: ["+rule+"]}"),
			kubetest.Parse(t, "{kind: RoleBinding, "+metadata+", roleRef: {kind: Role, name: "+name+"}, subjects: [{kind: User, name: dev}]}"))
	}
	service := func(name string, externalIPs ...string) *corev1.Service {
		return &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: name},
			Spec:       corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 80}}, ExternalIPs: externalIPs},
		}
	}
	existing := service("existing", "192.0.2.1", "192.0.2.2")
	h.Ensure(t, existing)
	grant("services", `{apiGroups: [""], resources: [services], verbs: [create, patch]}`)
	path, err := h.UserKubeconfig("dev")
	user := dryRun{t: t, c: clientOf(t, path, err)}

	const denial = "could take the traffic"
	user.create(service("thief", "192.0.2.3"), denial)
	user.patch(existing, `{"spec": {"externalIPs": ["192.0.2.3"]}}`, denial)
	user.patch(existing, `{"spec": {"externalIPs": ["192.0.2.2"]}}`, "")
	user.create(service("ordinary"), "")

	grant("addresses", "{apiGroups: [fairlead.dev], resources: [externalips], verbs: [use]}")
	user.create(service("trusted", "192.0.2.3"), "")
}
