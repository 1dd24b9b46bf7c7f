//go:build long

package differential_test

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

const (
	tenantName  = "prod"
	metricsPort = 9400
)

// Each list has an IPv4 prefix followed by an IPv6 prefix.
var (
	// metalLBCIDRs are the ranges from which MetalLB allocates addresses.
	metalLBCIDRs = []netip.Prefix{netip.MustParsePrefix("10.70.0.0/24"), netip.MustParsePrefix("fd00:70::/120")}
	// clusterIPs are the hub's Service CIDRs.
	clusterIPs  = []netip.Prefix{netip.MustParsePrefix("10.96.0.0/16"), netip.MustParsePrefix("fd00:10:96::/112")}
	hubPodCIDRs = []netip.Prefix{netip.MustParsePrefix("10.245.0.0/16"), netip.MustParsePrefix("fd00:10:245::/48")}
)

// cluster is a control plane with an administrator's client.
type cluster struct {
	t testing.TB
	*kubetest.Cluster
}

func startCluster(t testing.TB, name string) *cluster {
	t.Helper()
	ctrllog.SetLogger(logr.Discard()) // controller-runtime prints a stack trace if no logger is set.
	o := testkit.Options{Name: name, DualStack: true, ControllerFlags: []string{"--node-monitor-grace-period=1h"}}
	return &cluster{t: t, Cluster: kubetest.StartCluster(t, o)}
}

// registerNode creates a ready Node. number is the last part of its IP addresses.
func (c *cluster) registerNode(name string, number int) {
	c.t.Helper()
	c.Ensure(c.t, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}, Status: corev1.NodeStatus{
		Addresses: []corev1.NodeAddress{
			{Type: corev1.NodeInternalIP, Address: address(number)}, {Type: corev1.NodeInternalIP, Address: address6(number)},
		},
		Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
	}})
}

func (c *cluster) createYAML(text string) {
	c.t.Helper()
	c.Ensure(c.t, kubetest.Parse(c.t, text))
}

func (c *cluster) metrics() string {
	return netip.AddrPortFrom(c.Address(200), metricsPort).String()
}

// startFairlead starts a manager in the hub and an agent in the tenant cluster, each with its own
// ServiceAccount.
func startFairlead(t testing.TB, hub, tenant *cluster, agentFlags ...string) {
	t.Helper()
	hub.Install(t, crd.Install, rbac.InstallHub, rbac.InstallServiceBackend)
	tenant.Install(t, rbac.InstallTenant)
	hub.StartManager(t, "--metrics-address="+hub.metrics())
	for name, kind := range map[string]corev1.ServiceType{"hub": corev1.ServiceTypeLoadBalancer, "inside": corev1.ServiceTypeClusterIP} {
		hub.createYAML(fmt.Sprintf(`{apiVersion: fairlead.dev/v1alpha1, kind: LoadBalancerClass, metadata: {name: %s}, spec: {service: {type: %s}}}`, name, kind))
	}
	hub.createYAML(`{apiVersion: fairlead.dev/v1alpha1, kind: Tenant, metadata: {name: ` + tenantName + `},
		spec: {targetCIDRs: [10.20.0.0/24, "fd00:20::/64"], externalEndpointNamespaces: ["*"]}}`)
	hub.StartAgent(t, tenantName, tenant.Cluster, append(agentFlags, "--metrics-address="+tenant.metrics())...)
}

// startMetalLB starts the MetalLB controller. It gets its own network namespace because it listens
// on all interfaces.
func startMetalLB(t testing.TB, n *network, c *cluster, pool string, ranges []netip.Prefix) *testkit.Process {
	t.Helper()
	const namespace, pod = "metallb-system", "controller"
	root, err := testkit.ModuleRoot()
	kubetest.Must(t, err)
	crds, err := filepath.Glob(filepath.Join(root, "bin", "metallb", "crd", "*.yaml"))
	if err != nil || len(crds) == 0 {
		t.Fatalf("MetalLB is not built; run `make metallb` (%v)", err)
	}
	for _, file := range crds {
		text, err := os.ReadFile(file)
		kubetest.Must(t, err)
		c.createYAML(string(text))
	}
	c.Ensure(c.t, kubetest.Namespace(namespace))
	// The controller needs its own Pod object in order to write its status.
	c.Ensure(c.t, &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: pod}, Spec: corev1.PodSpec{
		NodeName: "hub-1", Containers: []corev1.Container{{Name: "controller", Image: "any"}},
	}})
	host := n.Namespace("metallb")
	n.mustSucceed()
	n.exposeAPIServer(host, c.ControlPlane)
	p := kubetest.StartProcess(t, testkit.Command{Name: "metallb", Path: filepath.Join(root, "bin", "metallb", "controller"), Host: host,
		Env: []string{"METALLB_POD_NAME=" + pod}, Args: []string{
			"--kubeconfig=" + c.Kubeconfig(), "--namespace=" + namespace, "--webhook-mode=disabled", "--disable-cert-rotation", "--port=7472", "--health-probe-port=7473",
		}})
	addresses, err := json.Marshal(ranges)
	kubetest.Must(t, err)
	c.createYAML(`{apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: ` + pool + `, namespace: ` + namespace + `}, spec: {addresses: ` + string(addresses) + `}}`)
	return p
}
