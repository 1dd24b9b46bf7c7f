package install

import (
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/tunnel/aliastable"
	"fairlead.dev/fairlead/internal/tunnel/connectorstate"
	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func tunnelOptions(enabled *bool) JoinOptions {
	return JoinOptions{TenantOptions: TenantOptions{Name: "prod", Tunnel: enabled}}
}

func (f *fixture) editProd(edit func(*v1alpha1.Tenant)) {
	f.Helper()
	tenant := &v1alpha1.Tenant{ObjectMeta: named("", "prod")}
	f.hubAPI.load(tenant)
	edit(tenant)
	f.must(f.hubAPI.store.Update(f.ctx, tenant))
}

func (f *fixture) expectConnectors(want bool) {
	f.Helper()
	set := &appsv1.StatefulSet{ObjectMeta: inSystemNamespace(connectorstate.Name)}
	agent := f.agentDeployment().Spec.Template.Spec.Containers[0]
	if got := f.clusterAPI.load(set); got != want || slices.Contains(agent.Args, tunnelFlag) != want {
		f.Fatalf("got connectors: %t and the agent arguments %q, want a tunnel: %t", got, agent.Args, want)
	}
	if want && set.Spec.Template.Spec.Containers[0].Image != agent.Image {
		f.Errorf("the connectors do not have the image %s", agent.Image)
	}
}

func TestJoinKeepsConnectorsUntilTunnelIsUnused(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addNode("node-1", nil, internalIP("10.1.2.3"))
		f.join(tunnelOptions(new(true)))
		f.editProd(func(t *v1alpha1.Tenant) { t.Status.Tunnel = &v1alpha1.TenantTunnel{AliasCIDR: "240.1.0.0/16"} })

		upgrade := tunnelOptions(nil)
		upgrade.Image = "fairlead:v2"
		if joined := f.join(upgrade); !joined.Tunnel || len(joined.TargetCIDRs) > 0 {
			f.Errorf("got %+v, want a tunnel and no target CIDRs", joined)
		}
		f.expectConnectors(true)

		if joined := f.join(tunnelOptions(new(false))); joined.Tunnel || !slices.Equal(joined.TargetCIDRs, []string{"10.1.2.0/24"}) {
			f.Errorf("got %+v, want the node's subnet and no tunnel", joined)
		}
		f.expectConnectors(true)

		f.editProd(func(t *v1alpha1.Tenant) { t.Status.Tunnel = nil })
		f.join(tunnelOptions(nil))
		f.expectConnectors(false)
	})
}

func TestHubCannotMakeJoinInstallConnectors(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(prodOptions())
		f.editProd(func(t *v1alpha1.Tenant) { t.Spec.Tunnel = true })
		f.join(prodOptions())
		f.expectConnectors(false)
	})
}

func TestJoinReportsWhyTunnelIsDown(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(tunnelOptions(new(true)))
		down := metav1.Condition{Type: v1alpha1.ConditionTunnelConnected, Status: metav1.ConditionFalse, Message: "allow UDP"}
		f.editProd(func(t *v1alpha1.Tenant) { t.Status.Conditions = []metav1.Condition{down} })
		f.expectError(f.hub.checkTunnel(f.ctx, f.cluster, "prod"), down.Message)
	})
}

func TestJoinSuggestsTunnelForOverlap(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.addTenant("other", "")
		f.addTenant("prod", "")
		f.hub.suggestTunnel(f.ctx, "prod")
		if len(f.progress) != 1 || !strings.Contains(f.progress[0], "Tenant other also has") {
			f.Errorf("got %q, want a warning about the overlap", f.progress)
		}
	})
}

func TestLeaveRemovesTunnel(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(tunnelOptions(new(true)))
		keys := &corev1.Secret{ObjectMeta: inSystemNamespace(connectorstate.Name)}
		table := &corev1.ConfigMap{ObjectMeta: inSystemNamespace(aliastable.ShardName(0))}
		table.Labels = map[string]string{aliastable.Label: "true"}
		other := &corev1.ConfigMap{ObjectMeta: inSystemNamespace("other")}
		f.clusterAPI.add(keys, table, other)

		f.must(f.hub.Leave(f.ctx, "prod", f.cluster, withoutForce))

		if remaining := f.clusterAPI.remaining(); len(remaining) > 0 {
			f.Errorf("the cluster still has %q", remaining)
		}
		if f.clusterAPI.load(keys) || f.clusterAPI.load(table) || !f.clusterAPI.load(other) {
			f.Error("want the keys and the alias table deleted, and other ConfigMaps kept")
		}
	})
}

func TestRevokeRemovesKeysThatRevokedTokenPublishes(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.join(tunnelOptions(new(true)))
		lease := &coordinationv1.Lease{ObjectMeta: annotated("prod", v1alpha1.AgentLease, v1alpha1.AnnotationTunnelConnectors, "[{}]")}
		late := lease.DeepCopy()
		time.AfterFunc(10*time.Second, func() { f.hubAPI.add(late) })

		f.must(f.hub.RevokeTenant(f.Context(), "prod"))

		f.hubAPI.load(lease)
		if got := lease.Annotations[v1alpha1.AnnotationTunnelConnectors]; got != "[]" {
			f.Errorf("got the connectors %s, want none", got)
		}
	})
}

func TestRoutedPathNeedsReachableTargets(t *testing.T) {
	withFixture(t, func(f *fixture) {
		f.must(f.hub.checkRoutedPath(f.ctx, "prod"))
		web := &clusterv1.LoadBalancer{ObjectMeta: named("prod", "web")}
		web.Status.Conditions = []metav1.Condition{{Type: clusterv1.ConditionDegraded, Reason: clusterv1.ReasonNoHealthyTargets}}
		f.hubAPI.add(web)
		f.expectError(f.hub.checkRoutedPath(f.ctx, "prod"), "web reports NoHealthyTargets")
	})
}

func TestLeaveRemovesLoadBalancersOfDeletedTenant(t *testing.T) {
	withFixture(t, func(f *fixture) {
		namespace := &corev1.Namespace{ObjectMeta: named("", "prod")}
		namespace.Labels = map[string]string{v1alpha1.LabelTenant: "prod"}
		web := &clusterv1.LoadBalancer{ObjectMeta: annotated("prod", "web", v1alpha1.AnnotationOrigin, "Service/shop/web")}
		f.hubAPI.add(namespace, web)

		f.expectError(f.hub.Leave(f.ctx, "prod", nil, withoutForce), "--force")
		f.must(f.hub.Leave(f.ctx, "prod", nil, true))
		if f.hubAPI.load(web) {
			f.Error("the LoadBalancer remains, so proxies keep the tunnel")
		}
	})
}
