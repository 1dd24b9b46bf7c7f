//go:build long

package manager_test

import (
	"context"
	"fmt"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/manager/controller/proxyplacement"
	"fairlead.dev/fairlead/internal/model/placement"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const proxyDaemonSet = `
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: fairlead-proxy, namespace: fairlead-hosts}
spec:
  selector: {matchLabels: {app: proxy}}
  template:
    metadata: {labels: {app: proxy}}
    spec:
      containers: [{name: proxy, image: fairlead, args: [proxy, --pool=edge]}]
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
            - matchExpressions: [{key: fairlead.dev/proxy, operator: NotIn, values: [standby]}]
`

// This test has its own hub, because its Nodes and permissions would affect the scenarios.
func TestManagerReplacesProxyOfCordonedNode(t *testing.T) {
	t.Parallel()
	// The Nodes must stay ready without kubelets.
	options := testkit.Options{Name: "hub", ControllerFlags: []string{"--node-monitor-grace-period=1h"}}
	h := &hub{Cluster: kubetest.StartHub(t, options), t: t}
	set := kubetest.Parse(t, proxyDaemonSet)
	h.Create(t, kubetest.Namespace(v1alpha1.ProxyPodNamespace), set)
	h.Install(t, rbac.InstallProxyPlacement)

	h.createReadyNode("a", corev1.Taint{Key: "gpu", Effect: corev1.TaintEffectNoSchedule})
	first := h.createReadyNode("b")
	h.createReadyNode("c")
	h.createReadyNode("d")
	proxy := h.createServingProxy("b")

	h.proxyPlacement = proxyplacement.Options{DaemonSet: set.GetName(), MaxNodes: 1}
	h.startManager(app.LeaderElection{})
	h.waitForProxyLabels("[c=standby d=standby]")

	kubetest.Update(t, h.API, first, func(n *corev1.Node) { n.Spec.Unschedulable = true })
	h.waitForProxyLabels("[d=standby]")

	h.createServingProxy("c")
	h.waitForProxyLabels("[b=draining d=standby]")

	kubetest.Update(t, h.API, proxy, func(p *v1alpha1.Proxy) { p.Spec.Draining = true })
	h.patchProxyStatus(proxy, `{"announcement": {"publicKey": "key", "openConnections": 0, "incomingTraffic": "Stopped"}}`)
	h.waitForProxyLabels("[b=standby d=standby]")

	h.patchProxyStatus(proxy, `{"phase": "Decommissioned"}`)
	h.WaitDeleted(t, proxy)

	h.deleteInUse(set)
	h.waitForProxyLabels("[]")
}

func (h *hub) createReadyNode(name string, taints ...corev1.Taint) *corev1.Node {
	h.t.Helper()
	node := &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{corev1.LabelHostname: name}},
		Spec:       corev1.NodeSpec{Taints: taints},
		Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}},
	}
	h.Create(h.t, node)
	return node
}

func (h *hub) createServingProxy(name string) *v1alpha1.Proxy {
	h.t.Helper()
	proxy := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.ProxySpec{Pool: "edge"}}
	h.Create(h.t, proxy)
	h.patchProxyStatus(proxy, `{"phase": "Serving", "conditions": [
		{"type": "Ready", "status": "True", "reason": "Serving", "message": "", "lastTransitionTime": "2026-01-01T00:00:00Z"}]}`)
	return proxy
}

func (h *hub) patchProxyStatus(proxy *v1alpha1.Proxy, status string) {
	h.t.Helper()
	patch := client.RawPatch(types.MergePatchType, fmt.Appendf(nil, `{"status": %s}`, status))
	kubetest.Must(h.t, h.API.Status().Patch(h.t.Context(), proxy, patch))
}

func (h *hub) waitForProxyLabels(want string) {
	h.t.Helper()
	poll.Eventually(h.t, waitTimeout, "the Node labels "+want, func(ctx context.Context) error {
		nodes := &corev1.NodeList{}
		if err := h.API.List(ctx, nodes, client.HasLabels{placement.Label}); err != nil {
			return err
		}

		var labels []string
		for _, node := range nodes.Items {
			labels = append(labels, node.Name+"="+node.Labels[placement.Label])
		}
		if got := fmt.Sprint(labels); got != want {
			return fmt.Errorf("got %s", got)
		}
		return nil
	})
}
