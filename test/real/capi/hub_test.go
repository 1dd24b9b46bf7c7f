//go:build long

package capi_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	bootstrapv1 "sigs.k8s.io/cluster-api/api/bootstrap/kubeadm/v1beta2"
	kcpv1 "sigs.k8s.io/cluster-api/api/controlplane/kubeadm/v1beta2"
	capiv1 "sigs.k8s.io/cluster-api/api/core/v1beta2"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

const (
	// waitTimeout is a generous limit for fast operations, not a performance requirement.
	waitTimeout = 2 * time.Minute
)

// dataPlane is a load balancer implementation under test: a Fairlead proxy, a provider or
// kube-proxy.
type dataPlane struct {
	name string
	// addresses is the CIDR for tenant load balancers.
	addresses string
	args      []string
	// classSpec returns the spec of the named class and creates any objects it needs. It is nil for
	// proxy data planes.
	classSpec func(h *hub, class string) v1alpha1.LoadBalancerClassSpec
	// machines is the subnet for Machine addresses, with %d for a number that is unique to each test
	// Cluster. If it is empty, a loopback subnet is used.
	machines string
	// drainTimeout overrides defaultDrainTimeout if it is not zero.
	drainTimeout time.Duration
	// dial, if not nil, opens the connections of test clients.
	dial dialFunc
}

var dataPlanes = []dataPlane{
	// Disable connection retries, which would hide a target that is removed too late.
	{name: "builtin", addresses: "127.78.0.0/24", args: []string{"--metrics-address=127.0.0.1:9401", "--connect-attempts=1"}},
	{name: "nftables", addresses: "127.78.1.0/24", args: []string{"--metrics-address=127.0.0.1:9402"}},
}

// hub is a management cluster that runs Cluster API, the Fairlead manager and the proxies.
type hub struct {
	*kubetest.Cluster
	t     testing.TB
	owner testing.TB // the test whose cleanup stops the hub
	// manager is the manager process, or the agent if the hub is remote. It is restarted on exit
	// until stopManager is called.
	manager     *testkit.Process
	stopManager func()
	// proxies is keyed by data plane name.
	proxies map[string]*testkit.Process
	state   string // parent of the proxies' state directories
	program string
}

func newHub(t testing.TB) *hub {
	t.Helper()
	ctrllog.SetLogger(logr.Discard()) // Avoid controller-runtime's warning about an unset logger.
	h := startHub(t, "hub", t.TempDir())
	h.installCRDs(filepath.Join(root(t), "bin", "capi", "crd"))
	h.startProviders()
	h.startFairlead(managerMetrics)
	for _, p := range dataPlanes {
		h.startProxy(p)
	}
	return h
}

// startProxy creates the class and AddressPool of a data plane and starts its proxy.
func (h *hub) startProxy(p dataPlane) {
	h.t.Helper()
	h.Ensure(h.t,
		&v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: p.name}, Spec: v1alpha1.AddressPoolSpec{Ranges: []string{p.addresses}}},
		kubetest.ProxyClass(p.name, p.name, p.name),
	)
	h.proxies[p.name] = kubetest.StartProcess(h.t, h.proxyCommand(p))
}

// startHub starts an empty cluster. Its proxies keep their files in the directory state.
func startHub(t testing.TB, name, state string) *hub {
	t.Helper()
	return startHubWith(t, testkit.Options{Name: name}, state)
}

// startHubWith is like startHub with more options.
func startHubWith(t testing.TB, o testkit.Options, state string) *hub {
	t.Helper()
	h := &hub{
		t: t, owner: t, Cluster: kubetest.StartCluster(t, o),
		state: state, program: kubetest.Build(t, "cmd/fairlead"), proxies: map[string]*testkit.Process{},
	}
	scheme := h.API.Scheme()
	kubetest.Must(t, errors.Join(capiv1.AddToScheme(scheme), kcpv1.AddToScheme(scheme), bootstrapv1.AddToScheme(scheme)))
	return h
}

// forTest returns a copy of h that reports failures to t.
func (h *hub) forTest(t testing.TB) *hub {
	same := *h
	same.t = t
	return &same
}

// startFairlead installs the CRDs and RBAC, and starts the manager under its ServiceAccount.
func (h *hub) startFairlead(metrics string) {
	h.t.Helper()
	h.Install(h.t, crd.Install, rbac.InstallHub, rbac.InstallServiceBackend, rbac.InstallClusterAPI)
	h.GrantKubeconfigAccess(h.t)
	h.manager = h.StartManager(h.t, "--allow-local-control-planes", "--metrics-address="+metrics)
	h.stopManager = h.supervise(h.manager)
}

// supervise restarts p whenever it exits, until stop is called.
func (h *hub) supervise(p *testkit.Process) (stop func()) {
	stopRestarting := kubetest.Supervise(h.t, p)
	return func() {
		stopRestarting()
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		if err := p.Stop(ctx); err != nil {
			h.t.Errorf("stopping %s: %v", p.Name(), err)
		}
	}
}

// proxyCommand returns the command that runs a data plane's proxy with credentials for this hub.
func (h *hub) proxyCommand(p dataPlane) testkit.Command {
	h.t.Helper()
	name := p.name + "-1"
	return testkit.Command{Name: name, Path: h.program, Args: append([]string{"proxy", "--announce=false", "--allow-targets=127.0.0.0/8", "--name=" + name, "--pool=" + p.name,
		"--dataplane=" + p.name, "--http-dataplane=builtin",
		"--kubeconfig=" + h.ProxyKubeconfig(h.t, name), "--state-dir=" + filepath.Join(h.state, p.name)}, p.args...)}
}

// root returns the directory of the main module.
func root(t testing.TB) string {
	t.Helper()
	dir, err := testkit.ModuleRoot()
	kubetest.Must(t, err)
	return dir
}

// createTenant creates a Tenant with the given target CIDR and waits until it is ready.
func (h *hub) createTenant(name string, targets netip.Prefix, p dataPlane) {
	h.t.Helper()
	tn := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.TenantSpec{ShareTargets: true, TargetCIDRs: []string{targets.String()}, DefaultClass: p.name}}
	h.Ensure(h.t, tn)
	if p.classSpec != nil {
		h.Ensure(h.t, &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: p.name}, Spec: p.classSpec(h, p.name)})
	}
	kubetest.WaitSlow(h.t, h.API, tn, waitTimeout, "Ready", func(tn *v1alpha1.Tenant) error { return checkTrue(tn.Status.Conditions, "Ready") })
}

// createOperatorNamespace creates a namespace and a class of the same name for data plane p. The
// namespace belongs to no Tenant, because Machine deletion hooks are not allowed in tenant
// namespaces.
func (h *hub) createOperatorNamespace(name, addresses string, p dataPlane) {
	h.t.Helper()
	h.Ensure(h.t, kubetest.Namespace(name))
	if p.classSpec != nil {
		h.Ensure(h.t, &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: p.classSpec(h, name)})
		return
	}
	h.Ensure(h.t,
		&v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.AddressPoolSpec{
			Ranges: []string{addresses}, AllowedConsumers: &v1alpha1.AllowedConsumers{NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: name}}},
		}},
		kubetest.ProxyClass(name, p.name, name),
	)
}

// waitForProgrammed waits until l is programmed and returns its endpoint.
func (h *hub) waitForProgrammed(l *clusterv1.LoadBalancer) netip.AddrPort {
	h.t.Helper()
	kubetest.WaitSlow(h.t, h.API, l, waitTimeout, "served", func(l *clusterv1.LoadBalancer) error {
		if len(l.Status.Addresses) == 0 {
			return fmt.Errorf("no address: %v", conditionMessages(l.Status.Conditions))
		}
		return checkTrue(l.Status.Conditions, clusterv1.ConditionProgrammed)
	})
	address, err := netip.ParseAddr(l.Status.Addresses[0].Value)
	kubetest.Must(h.t, err)
	return netip.AddrPortFrom(address, apiServerPort)
}

// checkTrue returns an error unless the condition is True.
func checkTrue(conditions []metav1.Condition, kind string) error {
	return kubetest.CheckCondition(conditions, kind, metav1.ConditionTrue, "")
}
