package manager_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/kube/tenantcopy"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	authorizationv1 "k8s.io/api/authorization/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// recordWrites returns a function that lists the write requests made since recordWrites was called.
func (h *hub) recordWrites() func() []testkit.Write {
	h.t.Helper()
	_, offset, err := h.Writes(0)
	kubetest.Must(h.t, err)
	return func() []testkit.Write {
		h.t.Helper()
		all, _, err := h.Writes(offset)
		kubetest.Must(h.t, err)
		return all
	}
}

// testTenantLifecycle checks a Tenant's namespace, agent RBAC, connection status and deletion.
func testTenantLifecycle(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.120/30")
	tn := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}
	kubetest.Wait(h.t, h.API, tn, "no agent", func(t *v1alpha1.Tenant) error {
		return checkCondition(t.Status.Conditions, "AgentConnected=False/WaitingForAgent")
	})
	h.testAgentPermissions()
	h.testTenantDrift()

	now := metav1.NewMicroTime(time.Now())
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: v1alpha1.AgentLease, Annotations: map[string]string{
		v1alpha1.AnnotationClusterUID: "cluster-a", v1alpha1.AnnotationVersion: "v1",
	}}, Spec: coordinationv1.LeaseSpec{RenewTime: &now}}
	h.Create(h.t, lease)
	kubetest.Wait(h.t, h.API, tn, "connected", func(t *v1alpha1.Tenant) error {
		if t.Status.ClusterUID != "cluster-a" || t.Status.AgentVersion != "v1" {
			return fmt.Errorf("status %+v", t.Status)
		}
		return checkCondition(t.Status.Conditions, "AgentConnected=True")
	})
	h.waitForCopyBoundTo("cluster-a")
	h.testClusterBinding(tn, lease)
	h.waitForCopyBoundTo("cluster-b")

	p := h.startFakeProxy("1")
	p.catchUp()
	l := h.createLoadBalancer("web", 80)
	h.waitFor(l, "AddressAllocated=True")
	address := h.address(l)
	h.update(l, func(o client.Object) { o.GetAnnotations()[v1alpha1.AnnotationRetainUntil] = "2100-01-01T00:00:00Z" })
	h.update(lease, func(o client.Object) {
		o.(*coordinationv1.Lease).Spec.RenewTime = &metav1.MicroTime{Time: now.Add(time.Second)}
	})
	kubetest.Wait(h.t, h.API, tn, "missing Services", func(t *v1alpha1.Tenant) error {
		if m := meta.FindStatusCondition(t.Status.Conditions, v1alpha1.ConditionReady).Message; !strings.Contains(m, "are missing: web.") {
			return errors.New(m)
		}
		return nil
	})
	h.deleteInUse(tn)
	kubetest.Wait(h.t, h.API, tn, "deletion blocked", func(t *v1alpha1.Tenant) error {
		return checkDeletionBlocked(t.Status.Conditions, "the Tenant still has LoadBalancers: web.")
	})
	h.update(tn, func(client.Object) { tn.Spec.Suspend = true })
	h.WaitDeleted(h.t, l)
	kubetest.Wait(h.t, h.API, address, "Releasing", checkReleasing)
	kubetest.Wait(h.t, h.API, tn, "deleting", func(t *v1alpha1.Tenant) error { return checkCondition(t.Status.Conditions, "Ready=False/Deleting") })
	p.catchUp()
	h.WaitDeleted(h.t, address)
	h.WaitDeleted(h.t, tn)
	h.WaitDeleted(h.t, kubetest.Namespace(h.name))
}

// testClusterBinding checks that a Tenant accepts only the first cluster whose agent connects,
// until an operator binds the Tenant to a different cluster.
func (h *hub) testClusterBinding(tn *v1alpha1.Tenant, lease *coordinationv1.Lease) {
	h.t.Helper()
	both := func(t *v1alpha1.Tenant) error {
		c := meta.FindStatusCondition(t.Status.Conditions, v1alpha1.ConditionAgentConnected)
		for _, part := range []string{"cluster-a", "cluster-b", "kubectl fairlead replace " + h.name} {
			if !strings.Contains(c.Message, part) {
				return fmt.Errorf("no %q in %q", part, c.Message)
			}
		}
		if t.Status.ClusterUID != "cluster-a" {
			return fmt.Errorf("bound to %s", t.Status.ClusterUID)
		}
		return nil
	}
	h.update(lease, func(o client.Object) {
		o.GetAnnotations()[v1alpha1.AnnotationRejectedCluster] = "cluster-b " + time.Now().UTC().Format(time.RFC3339)
	})
	kubetest.Wait(h.t, h.API, tn, "second cluster rejected", func(t *v1alpha1.Tenant) error {
		return errors.Join(checkCondition(t.Status.Conditions, "AgentConnected=True/ClusterUIDMismatch"), both(t))
	})
	// Simulate an agent in a different cluster that takes over the Tenant's Lease.
	h.update(lease, func(o client.Object) { o.GetAnnotations()[v1alpha1.AnnotationClusterUID] = "cluster-b" })
	kubetest.Wait(h.t, h.API, tn, "other cluster", func(t *v1alpha1.Tenant) error {
		return errors.Join(checkCondition(t.Status.Conditions, "AgentConnected=False/ClusterUIDMismatch"), both(t))
	})
	h.update(tn, func(o client.Object) {
		o.SetAnnotations(map[string]string{v1alpha1.AnnotationClusterUID: "cluster-b"})
	})
	kubetest.Wait(h.t, h.API, tn, "bound to cluster-b", func(t *v1alpha1.Tenant) error {
		if t.Status.ClusterUID != "cluster-b" {
			return fmt.Errorf("bound to %s", t.Status.ClusterUID)
		}
		return checkCondition(t.Status.Conditions, "AgentConnected=True/AgentConnected")
	})
}

// testTenantDrift checks that the manager restores the agent's RoleBinding, ResourceQuota,
// ServiceAccount and copy of the Tenant.
func (h *hub) testTenantDrift() {
	h.t.Helper()
	other := []rbacv1.Subject{{Kind: rbacv1.UserKind, APIGroup: rbacv1.GroupName, Name: "mallory"}}
	binding := &rbacv1.RoleBinding{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: v1alpha1.AgentServiceAccount}}
	h.update(binding, func(client.Object) { binding.Subjects = other })
	kubetest.Wait(h.t, h.API, binding, "restored", func(b *rbacv1.RoleBinding) error { return checkAgentSubject(b.Subjects) })
	h.testBindingOfAnotherRole()
	published := h.tenantCopy()
	h.update(published, func(client.Object) { published.Data = nil })
	h.waitForCopyBoundTo("")
	h.Delete(h.t, published)
	h.waitForCopyBoundTo("")
	counts := &corev1.ResourceQuota{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: "fairlead"}}
	h.update(counts, func(client.Object) { counts.Spec.Hard = nil })
	kubetest.Wait(h.t, h.API, counts, "restored", func(q *corev1.ResourceQuota) error {
		if len(q.Spec.Hard) == 0 {
			return errors.New("ResourceQuota has no limits")
		}
		return nil
	})
	account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: v1alpha1.AgentServiceAccount}}
	h.Delete(h.t, account)
	kubetest.Wait(h.t, h.API, account, "recreated", func(*corev1.ServiceAccount) error { return nil })
}

// testBindingOfAnotherRole replaces the agent's RoleBinding with one that has neither its role nor its label.
func (h *hub) testBindingOfAnotherRole() {
	binding := &rbacv1.RoleBinding{Namespace: h.name, Name: v1alpha1.AgentServiceAccount}
	wrong := binding.DeepCopy()
	wrong.RoleRef = rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "view"}

	// The manager can recreate its RoleBinding between the two requests.
	poll.Eventually(h.t, time.Minute, "the RoleBinding is replaced", func(ctx context.Context) error {
		return errors.Join(client.IgnoreNotFound(h.API.Delete(ctx, binding)), h.API.Create(ctx, wrong))
	})
	kubetest.Wait(h.t, h.API, binding, "repaired", func(b *rbacv1.RoleBinding) error {
		if b.RoleRef == wrong.RoleRef {
			return errors.New("it still names the role view")
		}
		return checkAgentSubject(b.Subjects)
	})
}

func (h *hub) tenantCopy() *corev1.ConfigMap {
	return &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: tenantcopy.Name}}
}

func (h *hub) waitForCopyBoundTo(clusterUID string) {
	h.t.Helper()
	kubetest.Wait(h.t, h.API, h.tenantCopy(), "current", func(m *corev1.ConfigMap) error {
		published, err := tenantcopy.Decode(m, h.name)
		if err != nil {
			return err
		}
		if got := published.Tenant.BoundClusterUID(); got != clusterUID {
			return fmt.Errorf("bound to %q, want %q", got, clusterUID)
		}
		return nil
	})
}

func checkAgentSubject(subjects []rbacv1.Subject) error {
	if len(subjects) != 1 || subjects[0].Name != v1alpha1.AgentServiceAccount {
		return fmt.Errorf("subjects %v", subjects)
	}
	return nil
}

// testAgentPermissions checks that an agent has the permissions it needs and can write only in its
// own namespace.
func (h *hub) testAgentPermissions() {
	h.t.Helper()
	who := "system:serviceaccount:" + h.name + ":" + v1alpha1.AgentServiceAccount
	for _, c := range []struct {
		verb, group, resource, namespace, name string
		allowed                                bool
	}{
		{"create", "cluster.x-k8s.io", "loadbalancers", h.name, "", true},
		{"patch", "cluster.x-k8s.io", "loadbalancers", h.name, "x", true},
		{"watch", "cluster.x-k8s.io", "loadbalancers", h.name, "", true},
		{"patch", "cluster.x-k8s.io", "loadbalancers/status", h.name, "x", false},
		{"patch", "cluster.x-k8s.io", "loadbalancers", "default", "x", false},
		{"create", "cluster.x-k8s.io", "loadbalancers", "default", "", false},
		{"create", "fairlead.dev", "targetgroups", "default", "", false},
		{"delete", "fairlead.dev", "targetgroups", "default", "x", false},
		{"create", "coordination.k8s.io", "leases", v1alpha1.SystemNamespace, "", false},
		{"update", "coordination.k8s.io", "leases", v1alpha1.SystemNamespace, v1alpha1.AgentLease, false},
		{"create", "fairlead.dev", "proxyreports", h.name, "", false},
		{"patch", "fairlead.dev", "targetgroups", h.name, "x", true},
		{"update", "coordination.k8s.io", "leases", h.name, v1alpha1.AgentLease, true},
		{"update", "coordination.k8s.io", "leases", h.name, "other", false},
		{"get", "", "namespaces", "", metav1.NamespaceSystem, true},
		{"get", "", "namespaces", "", h.name, false},
		{"watch", "", "configmaps", h.name, tenantcopy.Name, true},
		{"patch", "", "configmaps", h.name, tenantcopy.Name, false},
		{"delete", "", "configmaps", h.name, tenantcopy.Name, false},
		{"list", "", "configmaps", h.name, "", false},
		{"get", "", "configmaps", "other", tenantcopy.Name, false},
		{"list", "", "configmaps", "", tenantcopy.Name, false},
		{"get", "fairlead.dev", "tenants", "", "other", false},
		{"watch", "fairlead.dev", "loadbalancerclasses", "", "", true},
		{"get", "fairlead.dev", "addresses", "", "192.0.2.1", false},
		{"get", "", "secrets", h.name, "x", false},
	} {
		resource, sub := c.resource, ""
		if resource == "loadbalancers/status" {
			resource, sub = "loadbalancers", "status"
		}
		poll.Eventually(h.t, waitTimeout, fmt.Sprintf("the agent's permission to %s %s to be %v", c.verb, c.resource, c.allowed), func(ctx ctx) error {
			r := &authorizationv1.SubjectAccessReview{Spec: authorizationv1.SubjectAccessReviewSpec{User: who, Groups: []string{"system:serviceaccounts"}, ResourceAttributes: &authorizationv1.ResourceAttributes{
				Verb: c.verb, Group: c.group, Resource: resource, Subresource: sub, Namespace: c.namespace, Name: c.name,
			}}}
			if err := h.API.Create(ctx, r); err != nil {
				return err
			}
			if r.Status.Allowed != c.allowed {
				return fmt.Errorf("got allowed=%v", r.Status.Allowed)
			}
			return nil
		})
	}
}

// testNamespaceConflict checks that a Tenant adopts an existing namespace only if the namespace has
// the tenant label, and that deleting the Tenant keeps an adopted namespace.
func testNamespaceConflict(h *hub) {
	h.startManager(app.LeaderElection{})
	n := kubetest.Namespace(h.name)
	h.Create(h.t, n)
	tn := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}
	h.Create(h.t, tn)
	kubetest.Wait(h.t, h.API, tn, "taken", func(t *v1alpha1.Tenant) error {
		return checkCondition(t.Status.Conditions, "Ready=False/NamespaceConflict")
	})
	if tn.InEffect() {
		h.t.Error("the rejected Tenant is in effect")
	}
	h.update(n, func(o client.Object) { o.SetLabels(map[string]string{v1alpha1.LabelTenant: h.name}) })
	kubetest.Wait(h.t, h.API, tn, "namespace adopted", func(t *v1alpha1.Tenant) error { return checkCondition(t.Status.Conditions, "Ready=True") })
	binding := &rbacv1.RoleBinding{}
	kubetest.Must(h.t, h.API.Get(h.t.Context(), client.ObjectKey{Namespace: h.name, Name: v1alpha1.AgentServiceAccount}, binding))
	if owners := binding.OwnerReferences; !tn.InEffect() || len(owners) != 1 || owners[0].UID != tn.UID {
		h.t.Errorf("got state %q and owners %v, want a Tenant that is in effect and owns its RoleBinding", tn.Status.NamespaceState, owners)
	}
	h.update(tn, func(client.Object) { tn.Spec.TargetCIDRs = []string{"172.29.7.4/31"} })
	h.Create(h.t, h.newPool("172.29.7.4/30"))
	kubetest.Wait(h.t, h.API, tn, "overlap reported", func(t *v1alpha1.Tenant) error {
		return checkCondition(t.Status.Conditions, "Degraded=True/TargetCIDRsOverlapPool")
	})
	h.Delete(h.t, tn)
	h.WaitDeleted(h.t, tn)
	h.WaitDeleted(h.t, h.tenantCopy())
	if err := h.API.Get(h.t.Context(), client.ObjectKeyFromObject(n), n); err != nil || n.DeletionTimestamp != nil {
		h.t.Errorf("the adopted namespace was deleted with its Tenant: %v", err)
	}
}

// testTargetGroupStatus checks that a TargetGroup's status reports unhealthy, draining and
// disallowed targets.
func testTargetGroupStatus(h *hub) {
	h.startManager(app.LeaderElection{})
	h.Create(h.t, h.newPool("192.0.2.128/30"), h.newClass())
	h.createTenant()
	g := h.newTargetGroup("10.0.0.1", "10.0.0.2")
	g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: "node-x", UID: "uid-x"})
	h.Create(h.t, g)
	p := h.startFakeProxy("1")
	p.catchUp()
	l := h.createLoadBalancer("web", 80)
	h.waitFor(l, "AddressAllocated=True")
	p.unhealthy = []v1alpha1.ReportedTarget{{TargetGroup: g.Name, GroupUID: string(g.UID), Target: "node-0", TargetUID: "uid-0", Address: "10.0.0.1", Check: "TCP:30080", State: v1alpha1.ReportedUnhealthy, Message: "connection refused"}}
	p.catchUp()
	states := func(want string) func(*v1alpha1.TargetGroup) error {
		return func(g *v1alpha1.TargetGroup) error {
			got := g.Status.TargetSummary
			for _, m := range g.Status.Targets {
				got += fmt.Sprintf(" %s=%s", m.Name, m.State)
			}
			if got != want {
				return fmt.Errorf("got %s, want %s", got, want)
			}
			return nil
		}
	}
	kubetest.Wait(h.t, h.API, g, "unhealthy", states("1/3 node-0=unhealthy node-x=waiting"))
	if err := checkCondition(g.Status.Conditions, "Healthy=False/TargetsUnhealthy"); err != nil {
		h.t.Error(err)
	}
	p.unhealthy = nil
	p.catchUp()
	h.update(g, func(o client.Object) { o.(*v1alpha1.TargetGroup).Spec.Targets[1].State = v1alpha1.TargetDraining })
	kubetest.Wait(h.t, h.API, g, "draining", states("1/3 node-1=draining node-x=waiting"))
	p.catchUp()
	kubetest.Wait(h.t, h.API, g, "drained", states("1/3 node-1=drained node-x=waiting"))

	h.update(g, func(o client.Object) { o.(*v1alpha1.TargetGroup).Spec.Targets[0].Addresses = []string{"192.168.0.1"} })
	kubetest.Wait(h.t, h.API, g, "not allowed", func(g *v1alpha1.TargetGroup) error {
		return checkCondition(g.Status.Conditions, "Accepted=False/TargetNotAllowed")
	})
	h.update(g, func(o client.Object) { o.(*v1alpha1.TargetGroup).Spec.Targets[1].Addresses = []string{"192.168.0.2"} })
	h.waitFor(l, "Degraded=True/NoTargets")
	kubetest.Wait(h.t, h.API, g, "none allowed", func(g *v1alpha1.TargetGroup) error {
		if !strings.HasPrefix(g.Status.TargetSummary, "0/") {
			return fmt.Errorf("%s targets are active", g.Status.TargetSummary)
		}
		return nil
	})
	h.update(g, func(o client.Object) { o.(*v1alpha1.TargetGroup).Spec.Targets[1].Addresses = []string{"10.0.0.2"} })
	h.waitFor(l, "Degraded=False")
}
