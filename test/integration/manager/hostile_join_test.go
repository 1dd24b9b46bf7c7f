//go:build long

package manager_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// TestHostileJoin joins a cluster whose Nodes report addresses that belong to the proxies, the hub and another tenant.
func TestHostileJoin(t *testing.T) {
	t.Parallel()
	// These networks are too generous, so that the other rules must hold too.
	h := newJoiningHub(t, "10.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16")
	older := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "older"}, Spec: v1alpha1.TenantSpec{TargetCIDRs: []string{"10.88.0.0/16"}}}
	h.Create(t, older, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "hub-1"}, Spec: corev1.NodeSpec{PodCIDRs: []string{"10.244.0.0/24"}}})
	apiService := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: metav1.NamespaceDefault, Name: "kubernetes"}}
	kubetest.Wait(t, h.API, apiService, "to exist", func(*corev1.Service) error { return nil })

	const ownHost, unrelatedHost, olderHost = "10.1.2.3", "192.0.2.1", "10.88.1.1"
	protected := []string{"127.0.0.1", "169.254.169.254", olderHost, "10.244.0.7", apiService.Spec.ClusterIP}
	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "forged"}}
	for _, address := range append(protected, ownHost, unrelatedHost) {
		node.Status.Addresses = append(node.Status.Addresses, corev1.NodeAddress{Type: corev1.NodeInternalIP, Address: address})
	}
	workload := kubetest.StartCluster(t, testkit.Options{Name: "hostile"})
	workload.Create(t, node)

	expectOnly := func(t *testing.T, name string, want ...string) {
		tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: name}}
		kubetest.Wait(t, h.API, tenant, "Ready", func(t *v1alpha1.Tenant) error { return checkCondition(t.Status.Conditions, "Ready=True") })
		allows := translate.TargetFilter(tenant)
		for _, a := range node.Status.Addresses {
			if got := allows(netip.MustParseAddr(a.Address)); got != slices.Contains(want, a.Address) {
				t.Errorf("with the target CIDRs %v, the target %s is allowed: %t", tenant.Spec.TargetCIDRs, a.Address, got)
			}
		}

		h.Get(t, older)
		if !translate.TargetFilter(older)(netip.MustParseAddr(olderHost)) {
			t.Errorf("the older Tenant has lost %v", older.Status.ExcludedTargetCIDRs)
		}
	}
	labelCluster := func(t *testing.T, namespace, wantEvent string) {
		h.Ensure(t, kubetest.Namespace(namespace))
		h.addKubeconfig(namespace, "hostile", workload)
		cluster := h.newCluster("hostile", nil)
		cluster.SetNamespace(namespace)
		cluster.SetLabels(map[string]string{v1alpha1.LabelJoin: "true"})
		h.Create(t, cluster)

		poll.Eventually(t, kubetest.Timeout, "an event with "+wantEvent, func(ctx context.Context) error {
			events := &corev1.EventList{}
			err := h.API.List(ctx, events, client.InNamespace(namespace))
			if slices.ContainsFunc(events.Items, func(e corev1.Event) bool { return strings.Contains(e.Message, wantEvent) }) {
				return nil
			}
			return fmt.Errorf("got %v and error %w", events.Items, err)
		})
	}

	t.Run("unlisted namespace", func(t *testing.T) { labelCluster(t, "intruder", "--auto-join-namespaces") })

	t.Run("automatic", func(t *testing.T) {
		labelCluster(t, h.name, "did not get all ranges")
		expectOnly(t, "fleet-hostile", ownHost)
	})

	t.Run("manual", func(t *testing.T) {
		self, err := install.Connect(t.Context(), h.RESTConfig())
		kubetest.Must(t, err)
		cluster, err := install.Connect(t.Context(), workload.RESTConfig())
		kubetest.Must(t, err)
		cluster.UID = self.UID // Its API server can report any UID.

		var printed strings.Builder
		hub := &install.Hub{Cluster: self, Server: self.Config.Host, Progress: func(s string) { fmt.Fprintln(&printed, s) }}
		_, err = hub.Join(t.Context(), cluster, install.JoinOptions{TenantOptions: install.TenantOptions{Name: "manual"}})
		kubetest.Must(t, err)

		expectOnly(t, "manual", ownHost, unrelatedHost)
		for _, want := range []string{"with the target CIDRs 10.1.2.0/24, 192.0.2.0/24\n", "127.0.0.0/24 has loopback", "reports the hub's UID"} {
			if !strings.Contains(printed.String(), want) {
				t.Errorf("the output lacks %q:\n%s", want, &printed)
			}
		}
	})
}
