package manager_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// TestTenantDeletionAndRecreation checks that deleting a Tenant removes its objects even while its
// agent keeps writing, that other Tenants are unaffected, and that a recreated Tenant can request
// its old address.
func TestTenantDeletionAndRecreation(t *testing.T) {
	t.Parallel()
	whole := newHub(t)
	h := &hub{Cluster: whole.Cluster, t: t, name: "gone"}
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.0/28")
	other := &hub{Cluster: whole.Cluster, t: t, name: "other"}
	other.createTenant()
	other.Create(other.t, other.newTargetGroup("10.0.1.1"))
	theirs := other.newLoadBalancer("web", 80)
	theirs.Spec.ClassName = h.name
	other.Create(other.t, theirs)
	p := h.startFakeProxy("1")
	p.run()
	l := h.createLoadBalancer("web", 80)
	h.waitFor(l, "AddressAllocated=True")
	other.waitFor(theirs, "AddressAllocated=True")
	address := addressOf(l)
	// Block the namespace's deletion so that the recreated Tenant finds it terminating.
	keep := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: "keep", Finalizers: []string{"example.com/keep"}}}
	h.Create(h.t, keep)
	stopAgent := h.startRecreatingAgent()
	tn := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}
	h.deleteInUse(tn)
	kubetest.Wait(h.t, h.API, tn, "deletion blocked", func(t *v1alpha1.Tenant) error {
		return checkDeletionBlocked(t.Status.Conditions, "the Tenant still has LoadBalancers: web.")
	})
	h.update(tn, func(client.Object) { tn.Spec.Suspend = true })
	h.WaitDeleted(h.t, tn)
	stopAgent()
	for _, o := range []client.Object{
		&v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: address}},
		h.tenantCopy(),
		&rbacv1.RoleBinding{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: v1alpha1.AgentServiceAccount}},
	} {
		h.WaitDeleted(h.t, o)
	}
	list := &clusterv1.LoadBalancerList{}
	if err := h.API.List(t.Context(), list, client.InNamespace(h.name)); err != nil || len(list.Items) > 0 {
		t.Errorf("%d LoadBalancers are left, %v", len(list.Items), err)
	}
	again := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}, Spec: v1alpha1.TenantSpec{TargetCIDRs: []string{"10.0.0.0/8"}}}
	h.Create(h.t, again)
	kubetest.Wait(h.t, h.API, again, "waiting for the namespace to be deleted", func(t *v1alpha1.Tenant) error {
		return checkCondition(t.Status.Conditions, "Ready=False/Deleting")
	})
	h.update(keep, func(o client.Object) { o.SetFinalizers(nil) })
	kubetest.Wait(h.t, h.API, again, "Ready", func(t *v1alpha1.Tenant) error { return checkCondition(t.Status.Conditions, "Ready=True") })
	next := h.newLoadBalancer("web", 80)
	next.Spec.Addresses = []string{address}
	h.Create(h.t, next)
	if h.waitFor(next, "AddressAllocated=True"); addressOf(next) != address {
		t.Errorf("address changed from %s to %s", address, addressOf(next))
	}
	was := theirs.DeepCopy()
	if err := h.API.Get(t.Context(), client.ObjectKeyFromObject(theirs), theirs); err != nil || theirs.UID != was.UID || addressOf(theirs) != addressOf(was) || theirs.DeletionTimestamp != nil {
		t.Errorf("another Tenant's LoadBalancer was touched: %v, %+v", err, theirs)
	}
}

// startRecreatingAgent keeps recreating a LoadBalancer with the credentials of the Tenant's agent.
func (h *hub) startRecreatingAgent() (stop func()) {
	h.t.Helper()
	agent := kubetest.Client(h.t, h.ConfigFor(h.t, h.name, v1alpha1.AgentServiceAccount))
	ctx, cancel := context.WithCancel(h.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		ticker := time.NewTicker(10 * time.Millisecond)
		defer ticker.Stop()
		for ctx.Err() == nil {
			<-ticker.C
			err := agent.Create(ctx, h.newLoadBalancer("web", 80))
			if err == nil || apierrors.IsAlreadyExists(err) || apierrors.IsForbidden(err) || apierrors.IsUnauthorized(err) || ctx.Err() != nil {
				continue
			}
			if !errors.Is(err, context.Canceled) {
				h.t.Error(fmt.Errorf("creating LoadBalancer as the agent: %w", err))
				return
			}
		}
	}()
	return func() { cancel(); <-done }
}
