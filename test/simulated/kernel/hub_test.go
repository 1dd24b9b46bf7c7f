//go:build long

package kernel_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	nodeCount = 2
	podCIDRs  = "10.2.0.0/16,fd02::/32"
	// hostLoopback is the address that QEMU forwards to the host's 127.0.0.1.
	hostLoopback = "10.0.2.2"
)

// hubObjects has one object per line. The emulated CPU is too slow for the default heartbeat interval.
const hubObjects = `{kind: ProxyPool, metadata: {name: edge}, spec: {heartbeat: {interval: 2s}}}
{kind: AddressPool, metadata: {name: vlan}, spec: {ranges: [10.3.0.200-10.3.0.209, "fd03::200-fd03::209"]}}
{kind: LoadBalancerClass, metadata: {name: edge, annotations: {fairlead.dev/is-default-class: "true"}}, spec: {proxy: {pool: edge}, addressPools: [vlan]}}
{kind: Tenant, metadata: {name: guest}, spec: {allowHubNodes: true, targetCIDRs: [10.1.0.0/24, 10.2.0.0/16, "fd01::/64", "fd02::/32"]}}`

// settings tells the guest what the host has prepared.
type settings struct {
	// APIServer is the address in the kubeconfigs. The guest forwards it to Relay.
	APIServer, Relay netip.AddrPort
	// These are the paths of programs.
	Fairlead, Kube, TestPod string

	AdminKubeconfig, KubeProxyKubeconfig string
	ProxyKubeconfigs                     map[node]string
}

// node is the number of a node, starting at 1. Each node has one Pod.
type node int

func (n node) name() string    { return fmt.Sprintf("node-%d", n) }
func (n node) ip4() string     { return fmt.Sprintf("10.1.0.%d", n) }
func (n node) ip6() string     { return fmt.Sprintf("fd01::%d", n) }
func (n node) podName() string { return fmt.Sprintf("web-%d", n) }
func (n node) podIP4() string  { return fmt.Sprintf("10.2.%d.2", n) }
func (n node) podIP6() string  { return fmt.Sprintf("fd02:0:%d::2", n) }

// startHub runs everything that does not depend on the kernel outside the guest: a cluster that is
// both hub and tenant, the manager and the agent. It returns the path of the settings.
func startHub(t *testing.T) string {
	t.Helper()
	s := settings{
		Fairlead:         kubetest.Build(t, "cmd/fairlead"),
		TestPod:          kubetest.Build(t, "test/real/cluster/testpod"),
		ProxyKubeconfigs: map[node]string{},
	}

	// No kubelet renews the Nodes' status.
	options := testkit.Options{Name: "hub", DualStack: true, ControllerFlags: []string{"--node-monitor-grace-period=1h"}}
	hub := kubetest.StartHub(t, options, rbac.InstallTenant, rbac.InstallIngress)
	for line := range strings.Lines(hubObjects) {
		object := kubetest.Parse(t, line)
		object.SetAPIVersion(v1alpha1.GroupVersion.String())
		hub.Ensure(t, object)
	}
	for n := node(1); n <= nodeCount; n++ {
		registerNode(t, hub, n)
		s.ProxyKubeconfigs[n] = hub.ProxyKubeconfig(t, n.name())
	}

	hub.StartManager(t)
	hub.StartAgent(t, "guest", hub, "--ingress")

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	kubetest.Must(t, err)
	s.APIServer = hub.APIServerAddress()
	s.Relay = netip.AddrPortFrom(netip.MustParseAddr(hostLoopback), uint16(listener.Addr().(*net.TCPAddr).Port))
	relay := fleet.NewRelay(listener, s.APIServer)
	t.Cleanup(relay.Close)

	s.AdminKubeconfig = hub.Kubeconfig()
	s.KubeProxyKubeconfig, err = hub.UserKubeconfig("system:kube-proxy")
	kubetest.Must(t, err)
	s.Kube, err = testkit.KubeBinary("")
	kubetest.Must(t, err)

	text, err := json.Marshal(s)
	kubetest.Must(t, err)
	path := filepath.Join(t.TempDir(), "settings.json")
	kubetest.Must(t, os.WriteFile(path, text, 0o600))
	return path
}

// registerNode creates a Node and its Pod, and reports them as ready.
func registerNode(t *testing.T, hub *kubetest.Cluster, n node) {
	t.Helper()
	hub.Create(t, &corev1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: n.name()},
		Status: corev1.NodeStatus{
			Addresses: []corev1.NodeAddress{
				{Type: corev1.NodeInternalIP, Address: n.ip4()},
				{Type: corev1.NodeInternalIP, Address: n.ip6()},
			},
			Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
		},
	})

	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Namespace: corev1.NamespaceDefault, Name: n.podName(), Labels: map[string]string{"app": "web"}},
		Spec:       corev1.PodSpec{NodeName: n.name(), Containers: []corev1.Container{{Name: "web", Image: "testpod"}}},
	}
	hub.Ensure(t, pod)
	pod.Status.Phase = corev1.PodRunning
	pod.Status.PodIP = n.podIP4()
	pod.Status.PodIPs = []corev1.PodIP{{IP: n.podIP4()}, {IP: n.podIP6()}}
	pod.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}
	kubetest.Must(t, hub.API.Status().Update(t.Context(), pod))
}
