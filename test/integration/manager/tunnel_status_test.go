package manager_test

import (
	"context"
	"errors"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testTunnelStatus follows a tunnel from its first keys, through blocked UDP, to its removal.
func testTunnelStatus(h *hub) {
	h.startManager(app.LeaderElection{})
	h.Create(h.t, h.newPool("198.19.163.1-198.19.163.4"), h.newClass())
	tenant := h.createTenant(func(t *v1alpha1.Tenant) { t.Spec.Tunnel, t.Spec.Classes = true, []string{h.name} })
	expect := func(state, text string) {
		h.t.Helper()
		kubetest.Wait(h.t, h.API, tenant, state, func(t *v1alpha1.Tenant) error {
			c := meta.FindStatusCondition(t.Status.Conditions, v1alpha1.ConditionTunnelConnected)
			if c == nil || !strings.Contains(c.Message, text) {
				return fmt.Errorf("got %v, want a message with %q", c, text)
			}
			return checkCondition(t.Status.Conditions, "TunnelConnected="+state)
		})
	}
	expect("False/WaitingForConnectors", "no keys")

	p := h.startFakeProxy("1")
	p.announcement = &v1alpha1.ProxyAnnouncement{Links: []v1alpha1.HostLink{{Address: "198.19.163.9/24", MAC: "02:00:00:00:00:01"}}}
	p.tunnel = &v1alpha1.ProxyTunnel{Keys: &v1alpha1.TunnelKeys{Current: tunnel.Key{1}.String()}}
	p.unreachableConnectors = []int32{0, 1}
	p.run()
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: v1alpha1.AgentLease}}
	lease.Annotations = map[string]string{
		v1alpha1.AnnotationClusterUID:       "cluster",
		v1alpha1.AnnotationTunnelConnectors: fmt.Sprintf(`[{"ordinal":0,"keys":{"current":%q}}]`, tunnel.Key{2}.String()),
	}
	h.Create(h.t, lease)
	expect("False/TunnelDown", "198.19.163.1:7981")
	entry := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "tunnel-entry-" + h.name}}
	h.waitFor(entry, "Ready=True", "Degraded=False")

	group := h.newTargetGroup(tunneladdr.Alias(tenancy.AliasBlock(tenant), tunneladdr.FirstTargetIndex).String())
	h.Create(h.t, group)
	web := h.createLoadBalancer("web", 80)
	h.waitFor(web, "Degraded=True/TunnelDown")

	p.syncing.Lock()
	p.unreachableConnectors = []int32{1}
	p.syncing.Unlock()
	expect("True/ConnectorUnreachable", "fairlead-connector-1")
	h.waitFor(web, "Ready=True", "Degraded=False")

	h.update(tenant, func(o client.Object) { o.(*v1alpha1.Tenant).Spec.Tunnel = false })
	h.Delete(h.t, group)
	h.Delete(h.t, lease) // A tunnel without connectors has nothing to drain.
	poll.Eventually(h.t, waitTimeout, "the entry to be deleted", func(ctx context.Context) error {
		if err := h.API.Get(ctx, client.ObjectKeyFromObject(entry), entry); err != nil {
			return client.IgnoreNotFound(err)
		}
		return errors.New("it still exists")
	})
}
