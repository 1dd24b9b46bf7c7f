//go:build long

package capi_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testNodeTargets puts the hub's Nodes behind a proxy and behind foo-provider. It checks that no
// requests are lost when one Node is temporarily disabled and another is deleted.
func testNodeTargets(h *hub) {
	const namespace, role = "nodes", "example.com/role"
	h.Install(h.t, rbac.InstallNodes)
	h.createOperatorNamespace(namespace, "127.79.70.0/24", dataPlanes[0])
	h.Ensure(h.t, &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "nodes-foo"}, Spec: foo.classSpec(h, "nodes-foo")})
	at := map[string]netip.Addr{"node-a": netip.MustParseAddr("127.77.70.10"), "node-b": netip.MustParseAddr("127.77.70.11"), "node-c": netip.MustParseAddr("127.77.70.12")}
	names := []string{}
	for name, address := range at {
		names = append(names, address.String())
		h.Ensure(h.t, &corev1.Node{
			ObjectMeta: metav1.ObjectMeta{Name: name, Labels: map[string]string{role: "edge"}},
			Status:     corev1.NodeStatus{Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address.String()}}},
		})
	}
	var balancers []*balancer
	for _, class := range []string{namespace, "nodes-foo"} {
		l := hookedLoadBalancer(namespace)
		l.Name, l.Spec.ClassName, l.Spec.ClusterName, l.Spec.Role, l.Spec.MachineHooks = class, class, "", clusterv1.RoleWorkload, nil
		l.Spec.TargetKind = &clusterv1.KindReference{Kind: "Node"}
		l.Spec.Selector = &metav1.LabelSelector{MatchLabels: map[string]string{role: "edge"}}
		b := &balancer{LoadBalancer: l}
		h.Ensure(h.t, l)
		b.at = h.waitForProgrammed(l)
		balancers, names = append(balancers, b), append(names, b.at.Addr().String())
	}
	cert, key, err := newServingCert(nil, names...)
	kubetest.Must(h.t, err)
	pair, err := tls.X509KeyPair(cert, key)
	kubetest.Must(h.t, err)
	roots, apiServers := x509.NewCertPool(), map[string]*fakeAPIServer{}
	roots.AppendCertsFromPEM(cert)
	backend := startStubBackend(h.t)
	for name, address := range at {
		if apiServers[name], err = startFakeAPIServer(name, netip.AddrPortFrom(address, apiServerPort), backend, pair); err != nil {
			h.t.Fatal(err)
		}
		h.t.Cleanup(apiServers[name].crash)
	}
	has := func(active ...string) {
		h.t.Helper()
		for _, b := range balancers {
			h.waitForActiveTargets(b.LoadBalancer, active)
		}
	}
	more := func() {
		h.t.Helper()
		for _, b := range balancers {
			b.traffic.waitForRequests(requestBatch)
		}
	}
	has("node-a", "node-b", "node-c")
	for _, b := range balancers {
		b.traffic = startTrafficClient(h.t, "https://"+b.at.String(), &tls.Config{RootCAs: roots})
	}
	more()

	node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "node-a"}}
	disable := func(value string) {
		h.t.Helper()
		patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%s}}}`, clusterv1.DisabledAnnotation, value)
		kubetest.Must(h.t, h.API.Patch(h.t.Context(), node, client.RawPatch(types.MergePatchType, patch)))
	}
	disable(`"maintenance"`)
	has("node-b", "node-c")
	for _, b := range balancers { // Both LoadBalancers must finish draining the Node first.
		h.waitForNodeState(node, b.LoadBalancer, targetstate.Disabled)
	}
	apiServers["node-a"].crash()
	more()
	if apiServers["node-a"], err = startFakeAPIServer("node-a", netip.AddrPortFrom(at["node-a"], apiServerPort), backend, pair); err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(apiServers["node-a"].crash)
	disable("null")
	has("node-a", "node-b", "node-c")
	more()

	h.Delete(h.t, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "node-b"}})
	has("node-a", "node-c")
	poll.Eventually(h.t, waitTimeout, "the deleted Node to be removed from the targets", func(ctx context.Context) error { return h.checkNoTarget(ctx, namespace, "node-b") })
	apiServers["node-b"].crash()
	more()
	for _, b := range balancers {
		b.traffic.stop()
		h.t.Logf("Nodes behind %s: %s", b.Name, b.traffic)
		if n := b.traffic.failed(); n > 0 {
			h.t.Errorf("%d requests to %s were lost", n, b.Name)
		}
		h.Delete(h.t, b.LoadBalancer)
	}
	kubetest.WaitSlow(h.t, h.API, node, waitTimeout, "to have no load balancer status annotation", func(n *corev1.Node) error {
		if a := n.Annotations[targetstate.StatusAnnotation]; a != "" {
			return fmt.Errorf("got annotation %s", a)
		}
		return nil
	})
}

// waitForActiveTargets waits until l has exactly the given active targets, which must be sorted.
func (h *hub) waitForActiveTargets(l *clusterv1.LoadBalancer, active []string) {
	h.t.Helper()
	kubetest.WaitSlow(h.t, h.API, l, waitTimeout, "to have active targets "+strings.Join(active, ", "), func(l *clusterv1.LoadBalancer) error {
		has := slices.Sorted(slices.Values(l.Status.ActiveTargets))
		if !slices.Equal(has, active) {
			return fmt.Errorf("got active targets %v: %+v", has, l.Status.Targets)
		}
		return nil
	})
}

// waitForNodeState waits until the Node's status annotation reports state s for l.
func (h *hub) waitForNodeState(n *corev1.Node, l *clusterv1.LoadBalancer, s targetstate.State) {
	h.t.Helper()
	kubetest.WaitSlow(h.t, h.API, n, waitTimeout, "to be "+string(s)+" for "+l.Name, func(n *corev1.Node) error {
		if a := n.Annotations[targetstate.StatusAnnotation]; !strings.Contains(a, l.Namespace+"/"+l.Name+"="+string(s)) {
			return fmt.Errorf("got annotation %q", a)
		}
		return nil
	})
}

// checkNoTarget returns an error if any TargetGroup in the namespace has the named target.
func (h *hub) checkNoTarget(ctx context.Context, namespace, name string) error {
	list := &v1alpha1.TargetGroupList{}
	if err := h.API.List(ctx, list, client.InNamespace(namespace)); err != nil {
		return err
	}
	for _, g := range list.Items {
		for _, t := range g.Spec.Targets {
			if t.Name == name {
				return fmt.Errorf("TargetGroup %s still has the target in state %s", g.Name, t.State)
			}
		}
	}
	return nil
}
