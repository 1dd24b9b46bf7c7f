//go:build long

package faults

import (
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// tenantRestored restores a tenant cluster from a snapshot that lacks a Service. The Service was not
// deleted on purpose, so the hub must keep its LoadBalancer and address until it is recreated.
func tenantRestored(t *testing.T, w *fixture) {
	tenant := w.Tenants[0]
	saved, err := tenant.SaveSnapshot()
	kubetest.Must(t, err)
	createService(t, tenant, "young", "")
	a := waitForAddress(t, tenant, "young")
	w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
		kubetest.Must(t, tenant.Restore(t.Context(), saved, 1000))
		poll.Eventually(t, waitTimeout, "the missing Service's LoadBalancer to be retained", func(ctx context.Context) error {
			list := &clusterv1.LoadBalancerList{}
			if err := w.Hub.API.List(ctx, list, client.InNamespace(tenant.Name())); err != nil {
				return err
			}
			for _, l := range list.Items {
				if l.Annotations[v1alpha1.AnnotationOrigin] == "Service/default/young" && l.Annotations[v1alpha1.AnnotationRetainUntil] != "" {
					return nil
				}
			}
			return fmt.Errorf("none of the %d LoadBalancers is retained", len(list.Items))
		})
		consistently(t, 3*time.Second, "the address stays allocated", func(ctx context.Context) error {
			o, err := w.GetAddress(ctx, a)
			if err == nil && o.Spec.Phase != v1alpha1.AddressAllocated {
				err = fmt.Errorf("the Address has phase %s", o.Spec.Phase)
			}
			return err
		})
		createService(t, tenant, "young", "")
		if got := waitForAddress(t, tenant, "young"); got != a {
			t.Errorf("the Service's address changed from %s to %s", a, got)
		}
		waitForResponses(t, tenant, a, w.allProxies()...)
	})
	deleteService(t, tenant, "young")
	waitForRefused(t, a, w.allProxies()...)
}

// secondCluster runs an agent in one cluster with the credentials of another cluster's Tenant. The
// agent must not change that Tenant's objects, and the Tenant must report the cluster UID mismatch.
func secondCluster(t *testing.T, w *fixture) {
	tenant, other := w.Tenants[0], w.Tenants[1]
	hub, err := w.Hub.ServiceAccountKubeconfig(t.Context(), tenant.Name(), v1alpha1.AgentServiceAccount)
	kubetest.Must(t, err)
	own, err := other.ServiceAccountKubeconfig(t.Context(), v1alpha1.SystemNamespace, "fairlead-agent")
	kubetest.Must(t, err)
	w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
		before := w.generations(t, tenant.Name())
		p, err := testkit.StartProcess(testkit.Command{
			Name: "agent of another cluster", Path: w.binary, Log: filepath.Join(w.Dir, "agent-other.log"),
			Args: []string{"agent", "--tenant=" + tenant.Name(), "--hub-kubeconfig=" + hub, "--kubeconfig=" + own},
		})
		kubetest.Must(t, err)
		poll.Eventually(t, waitTimeout, "the Tenant to report a cluster UID mismatch", func(ctx context.Context) error {
			return w.checkTenantReason(ctx, tenant, v1alpha1.ConditionAgentConnected, v1alpha1.ReasonClusterUIDMismatch)
		})
		pause(t, 3*time.Second)
		if now := w.generations(t, tenant.Name()); now != before {
			t.Errorf("the tenant's hub objects changed from %s to %s", before, now)
		}
		kubetest.Must(t, p.Kill())
	})
}

// generations lists the name, UID and generation of each LoadBalancer and TargetGroup in a
// namespace.
func (w *fixture) generations(t *testing.T, namespace string) string {
	t.Helper()
	balancers, groups, text := &clusterv1.LoadBalancerList{}, &v1alpha1.TargetGroupList{}, ""
	kubetest.Must(t, w.Hub.API.List(t.Context(), balancers, client.InNamespace(namespace)))
	kubetest.Must(t, w.Hub.API.List(t.Context(), groups, client.InNamespace(namespace)))
	for _, o := range balancers.Items {
		text += fmt.Sprintf("%s %s %d; ", o.Name, o.UID, o.Generation)
	}
	for _, o := range groups.Items {
		text += fmt.Sprintf("%s %s %d; ", o.Name, o.UID, o.Generation)
	}
	return text
}
