//go:build long

package faults

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// tenantDeleted deletes a Tenant that still has Services. The deletion must be blocked, without
// affecting traffic, until the last Service is deleted. The agent must not recreate anything.
func tenantDeleted(t *testing.T, w *fixture) {
	leaving := w.Tenants[1]
	w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, func() { w.checkDeletionBlocked(t, leaving) })
	a := w.web[1]
	w.web[1] = netip.Addr{}
	w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, 0}, func() {
		deleteService(t, leaving, "web")
		w.waitForTenantDeletion(t, leaving, a)
	})
}

// tenantLost permanently stops a tenant's API server and agent while its nodes keep running. Its
// load balancers must keep working until the Tenant is both deleted and suspended. The manager must
// then clean up without the agent.
func tenantLost(t *testing.T, w *fixture) {
	lost := w.Tenants[1]
	w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
		kubetest.Must(t, lost.Agent.Stop(t.Context()))
		kubetest.Must(t, lost.StopAPIServer(t.Context()))
		if scaled(0, time.Minute) > 0 {
			poll.Eventually(t, 4*time.Minute, "the Tenant to report an expired agent Lease", func(ctx context.Context) error {
				return w.checkTenantReason(ctx, lost, v1alpha1.ConditionAgentConnected, v1alpha1.ReasonAgentLeaseExpired)
			})
		}
		w.checkDeletionBlocked(t, lost)
	})
	a := w.web[1]
	w.web[1] = netip.Addr{}
	w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, 0}, func() {
		kubetest.Must(t, w.Hub.API.Patch(t.Context(), tenantOf(lost), client.RawPatch(types.MergePatchType, []byte(`{"spec":{"suspend":true}}`))))
		w.waitForTenantDeletion(t, lost, a)
	})
}

func tenantOf(t *fleet.Tenant) *v1alpha1.Tenant {
	return &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: t.Name()}}
}

func (w *fixture) checkTenantReason(ctx context.Context, tenant *fleet.Tenant, condition, reason string) error {
	o := tenantOf(tenant)
	if err := w.Hub.API.Get(ctx, client.ObjectKeyFromObject(o), o); err != nil {
		return err
	}
	if c := meta.FindStatusCondition(o.Status.Conditions, condition); c == nil || c.Reason != reason {
		return fmt.Errorf("unexpected condition %v", c)
	}
	return nil
}

// checkDeletionBlocked deletes a Tenant and checks that the deletion stays blocked.
func (w *fixture) checkDeletionBlocked(t *testing.T, tenant *fleet.Tenant) {
	t.Helper()
	kubetest.Must(t, kubetest.DeleteInUse(t.Context(), w.Hub.API, tenantOf(tenant)))
	held := func(ctx context.Context) error {
		return w.checkTenantReason(ctx, tenant, v1alpha1.ConditionDeletionBlocked, v1alpha1.ReasonInUse)
	}
	poll.Eventually(t, waitTimeout, "the Tenant to report DeletionBlocked", held)
	consistently(t, 3*time.Second, "the Tenant's deletion stays blocked", held)
}

// waitForTenantDeletion waits until a Tenant and its objects are deleted, and checks that they are
// not recreated.
func (w *fixture) waitForTenantDeletion(t *testing.T, tenant *fleet.Tenant, a netip.Addr) {
	t.Helper()
	nothing := func(ctx context.Context) error {
		o, namespace := tenantOf(tenant), &v1.Namespace{}
		if err := checkNotFound(o, w.Hub.API.Get(ctx, client.ObjectKeyFromObject(o), o)); err != nil {
			return err
		}
		if err := checkNotFound(namespace, w.Hub.API.Get(ctx, client.ObjectKey{Name: tenant.Name()}, namespace)); err != nil {
			return err
		}
		list := &clusterv1.LoadBalancerList{}
		if err := w.Hub.API.List(ctx, list, client.InNamespace(tenant.Name())); err != nil {
			return err
		}
		if len(list.Items) > 0 {
			return fmt.Errorf("there are %d LoadBalancers", len(list.Items))
		}
		return checkNotFound(w.GetAddress(ctx, a))
	}
	poll.Eventually(t, waitTimeout, "the deletion of all objects of "+tenant.Name(), nothing)
	if err := checkRefused(t.Context(), a, w.allProxies()...); err != nil {
		t.Error(err)
	}
	consistently(t, 3*time.Second, "the objects of "+tenant.Name()+" stay deleted", nothing)
}
