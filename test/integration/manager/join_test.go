package manager_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube/credential"
	"fairlead.dev/fairlead/internal/manager"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/clientcmd"
)

// newJoiningHub returns a hub whose manager joins the labeled Clusters in the namespace "fleet".
func newJoiningHub(t *testing.T, networks ...string) *hub {
	h := newHub(t)
	h.name = "fleet"
	h.InstallClusterAPIKinds(t, "Cluster")
	h.Install(t, rbac.InstallClusterAPI, rbac.InstallAutoJoin)
	h.GrantKubeconfigAccess(t)
	h.Ensure(t, kubetest.Namespace(h.name), kubetest.Parse(t, `{apiVersion: apps/v1, kind: Deployment,
		metadata: {name: fairlead-manager, namespace: fairlead-system}, spec: {replicas: 0, selector: {matchLabels: {a: b}},
		template: {metadata: {labels: {a: b}}, spec: {containers: [{name: manager, image: "fairlead:7"}]}}}}`))

	cfg := h.ConfigFor(t, v1alpha1.SystemNamespace, "fairlead-manager")
	kubetest.Run(t, "manager", func(ctx context.Context) error {
		return app.RunManagerWith(ctx, cfg, app.ManagerOptions{
			Logger:                  slog.New(slog.DiscardHandler),
			AutoJoinServer:          h.RESTConfig().Host,
			AutoJoinNamespaces:      []string{h.name},
			AutoJoinNetworks:        networks,
			AllowLocalControlPlanes: true,
			Intervals:               manager.Intervals{Poll: 200 * time.Millisecond},
		})
	})
	return h
}

// addKubeconfig creates the Secret through which the manager reaches a Cluster.
func (h *hub) addKubeconfig(namespace, cluster string, workload *kubetest.Cluster) {
	admin, err := os.ReadFile(workload.Kubeconfig())
	kubetest.Must(h.t, err)
	h.Create(h.t, &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: cluster + "-kubeconfig"},
		Data:       map[string][]byte{"value": admin},
	})
}

// TestJoin uses one API server as the hub and as the cluster that joins it.
func TestJoin(t *testing.T) {
	t.Parallel()
	h := newJoiningHub(t, "10.1.0.0/16")
	server := h.RESTConfig().Host
	h.Create(t, kubetest.Parse(t, `{apiVersion: v1, kind: Node, metadata: {name: a},
		status: {addresses: [{type: InternalIP, address: 10.1.2.3}, {type: ExternalIP, address: 192.0.2.1}]}}`))
	h.addKubeconfig(h.name, "prod", h.Cluster)

	cluster := h.newCluster("prod", nil)
	cluster.SetLabels(map[string]string{v1alpha1.LabelJoin: "true", v1alpha1.LabelJoinIngress: "true"})
	cluster.SetFinalizers([]string{"cluster.cluster.x-k8s.io"})
	h.Create(t, cluster)
	agent := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "fairlead-agent"}}
	kubetest.Wait(t, h.API, agent, "the labeled Cluster to get an agent", func(*appsv1.Deployment) error { return nil })
	tenant, secret := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "fleet-prod"}}, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "fairlead-hub"}}
	h.Get(t, tenant)
	h.Get(t, secret)
	if cidrs, image := strings.Join(tenant.Spec.TargetCIDRs, ","), agent.Spec.Template.Spec.Containers[0].Image; cidrs != "10.1.2.0/24" || image != "fairlead:7" {
		t.Errorf("got target CIDRs %s and image %s", cidrs, image)
	}

	joined, err := clientcmd.RESTConfigFromKubeConfig(secret.Data["kubeconfig"])
	kubetest.Must(t, err)
	renew := func(ctx context.Context, namespace string) error {
		_, err := credential.Request(ctx, joined, namespace, v1alpha1.AgentServiceAccount, time.Hour)
		return err
	}
	poll.Eventually(t, kubetest.Timeout, "the agent to renew its token", func(ctx context.Context) error { return renew(ctx, "fleet-prod") })
	if renew(t.Context(), v1alpha1.SystemNamespace) == nil {
		t.Error("the agent can request tokens for another ServiceAccount")
	}

	h.checkManagerTokens("fleet-prod")

	self, err := install.Connect(t.Context(), h.RESTConfig())
	kubetest.Must(t, err)
	hub := &install.Hub{Cluster: self, Server: server, Progress: func(string) {}}
	h.Create(t, &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "taken", Annotations: map[string]string{v1alpha1.AnnotationClusterUID: "another"}}})
	for want, o := range map[string]install.TenantOptions{
		"in use by another cluster": {Name: "taken"},
		"in use by a namespace":     {Name: "fleet"},
		"invalid tenant name":       {Name: "Prod"},
		"invalid target CIDR":       {Name: "new", TargetCIDRs: []string{"10.0.0.1"}},
	} {
		if _, err := hub.Join(t.Context(), self, install.JoinOptions{TenantOptions: o}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got error %v, want %q", err, want)
		}
	}

	if _, err := hub.TenantToken(t.Context(), install.TenantOptions{Name: "taken", TargetCIDRs: []string{"10.9.0.0/24"}}, time.Hour); err == nil {
		t.Error("creating a token changed the target CIDRs of a joined cluster")
	}

	kubetest.Must(t, hub.RevokeTenant(t.Context(), tenant.Name))
	poll.Eventually(t, kubetest.Timeout, "the token to be revoked", func(ctx context.Context) error {
		if renew(ctx, "fleet-prod") == nil {
			return errors.New("it still works")
		}
		return nil
	})
	h.Delete(t, cluster)
	h.WaitDeleted(t, tenant)
}

// checkManagerTokens checks that the manager gets only short tokens, and only for the Tenant that it has joined.
func (h *hub) checkManagerTokens(joined string) {
	manual := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "manual"}}
	h.Create(h.t, manual)
	kubetest.Wait(h.t, h.API, manual, "Ready", func(t *v1alpha1.Tenant) error { return checkCondition(t.Status.Conditions, "Ready=True") })
	// The manager could do this itself.
	kubetest.Update(h.t, h.API, manual, func(t *v1alpha1.Tenant) {
		t.Annotations = map[string]string{v1alpha1.AnnotationOrigin: "Cluster/fleet/manual"}
	})

	cfg := h.ConfigFor(h.t, v1alpha1.SystemNamespace, "fairlead-manager")
	for _, c := range []struct {
		namespace string
		lifetime  time.Duration
		denial    string
	}{
		{joined, 2 * time.Hour, "at most one hour"},
		{v1alpha1.SystemNamespace, time.Hour, "only for automatically joined Tenants"},
		{manual.Name, time.Hour, "only for automatically joined Tenants"},
	} {
		_, err := credential.Request(h.t.Context(), cfg, c.namespace, v1alpha1.AgentServiceAccount, c.lifetime)
		if err == nil || !strings.Contains(err.Error(), c.denial) {
			h.t.Errorf("%+v: got error %v", c, err)
		}
	}
}
