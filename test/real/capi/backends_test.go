//go:build long

package capi_test

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/examples/foo-provider/api"
	fooconfig "fairlead.dev/fairlead/examples/foo-provider/config"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// applyDelay is how long the example provider's simulated cloud takes to add or remove a target.
const applyDelay = 5 * time.Second

// foo is the data plane of the example provider in examples/foo-provider.
var foo = dataPlane{name: "foo", classSpec: func(h *hub, class string) v1alpha1.LoadBalancerClassSpec {
	t := &unstructured.Unstructured{Object: map[string]any{"spec": map[string]any{"template": map[string]any{"spec": map[string]any{}}}}}
	t.SetGroupVersionKind(api.GroupVersion.WithKind("FooLoadBalancerTemplate"))
	t.SetNamespace(v1alpha1.SystemNamespace)
	t.SetName(class)
	h.Ensure(h.t, t)
	return v1alpha1.LoadBalancerClassSpec{InfrastructureTemplate: &clusterv1.ObjectReference{
		APIGroup: api.GroupVersion.Group, Kind: t.GetKind(), Name: class,
	}}
}}

// fooCloud is the API address of the example provider's simulated cloud.
const fooCloud = "127.0.0.1:9500"

// startFooCloud starts the simulated cloud that all foo-provider controllers share.
func startFooCloud(t testing.TB) {
	t.Helper()
	kubetest.StartProcess(t, testkit.Command{Name: "the Foo cloud", Path: kubetest.Build(t, "examples/foo-provider"), Args: []string{
		"--serve=" + fooCloud, "--addresses=127.80.0.0/24", "--apply-delay=" + applyDelay.String(),
	}})
}

// startFooProvider installs foo-provider and starts it under its ServiceAccount.
func (h *hub) startFooProvider() {
	h.t.Helper()
	kubetest.Must(h.t, testkit.Create(h.t.Context(), h.RESTConfig(), fooconfig.Manifests))
	kubetest.StartProcess(h.t, testkit.Command{Name: "foo-provider", Path: kubetest.Build(h.t, "examples/foo-provider"), Args: []string{
		"--kubeconfig=" + h.KubeconfigFor(h.t, "foo-provider-system", "foo-provider"), "--webhook=http://" + fooCloud,
	}})
}

// service is the backend that uses Services in the hub, implemented by a real kube-proxy.
// kube-proxy syncs at most once per second and does not report when it has, so the drain timeout
// must be longer than kube-proxy's delay on a busy host.
var service = dataPlane{
	name: "service", machines: serviceMachineSubnet, drainTimeout: 10 * time.Second, dial: dialFromRandomAddress,
	classSpec: func(*hub, string) v1alpha1.LoadBalancerClassSpec {
		return v1alpha1.LoadBalancerClassSpec{Service: &v1alpha1.ClassService{Type: string(corev1.ServiceTypeClusterIP)}}
	},
}

// serviceMachineSubnet is outside 127.0.0.0/8 because EndpointSlices reject loopback addresses.
const serviceMachineSubnet = "198.18.%d.0/24"

// dialFromRandomAddress connects from one of the local addresses in 198.18.128.0/17, so that a new
// connection does not have the source of an earlier one.
//
// After some resets, the kernel keeps a conntrack entry for five minutes, and kube-proxy does not
// delete it. A connection with the same source follows that entry, even to a Machine that is gone.
// The default drain timeout outlasts these entries, but the short one of these tests does not.
func dialFromRandomAddress(ctx context.Context, network, address string) (net.Conn, error) {
	source := net.IPv4(198, 18, byte(128+rand.N(128)), byte(1+rand.N(254)))
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: source}}
	return dialer.DialContext(ctx, network, address)
}

// startKubeProxy registers this host as a Node and starts kube-proxy on it.
func (h *hub) startKubeProxy() {
	h.t.Helper()
	const node = "host"
	h.Ensure(h.t, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: node}, Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{
		{Type: corev1.NodeInternalIP, Address: netip.MustParsePrefix(lan).Addr().String()},
	}}})
	p, err := h.StartKubeProxy(h.t.Context(), testkit.KubeProxy{Node: node})
	kubetest.Must(h.t, err)
	h.t.Cleanup(func() {
		if err := p.Kill(); err != nil {
			h.t.Error(err)
		}
	})
}
