//go:build e2e || long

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
	// soon bounds what should take a moment; it is never a claim.
	soon = 2 * time.Minute
)

// dataPlane is one that stories are told over. It has a pool of one proxy, a class and an AddressPool, all of its name; or, as those of
// others_test.go, no proxy, but classes that others serve.
type dataPlane struct {
	name string
	// addresses are for load balancers of Tenants.
	addresses string
	args      []string
	// serve makes the class of a name that somebody else serves; nil: proxies do.
	serve func(h *hub, class string) v1alpha1.LoadBalancerClassSpec
	// machines is the format of a world's subnet of Machines, by its number; "": one of loopback's.
	machines string
	// leaves is how long a Machine may be held after it has been taken out; 0: watchesEnd.
	leaves time.Duration
}

var dataPlanes = []dataPlane{
	// A connection is tried on one member alone, as by load balancers that can't do better: nothing but the removal of members
	// from them saves a request.
	{name: "builtin", addresses: "127.78.0.0/24", args: []string{"--metrics-address=127.0.0.1:9401", "--connect-attempts=1"}},
	{name: "nftables", addresses: "127.78.1.0/24", args: []string{"--metrics-address=127.0.0.1:9402"}},
}

// hub is a management cluster: Cluster API's own programs, our manager, and a proxy of each data plane.
type hub struct {
	*kubetest.Cluster
	t    testing.TB
	life testing.TB // for as long as which the hub is there
	// manager, or the agent where the hub is elsewhere, is started again whenever it ends, until stopManager.
	manager     *testkit.Process
	stopManager func()
	// proxies by their data plane.
	proxies map[string]*testkit.Process
	state   string // where proxies keep their files
	program string
}

func newHub(t testing.TB) *hub {
	t.Helper()
	ctrllog.SetLogger(logr.Discard()) // else controller-runtime complains, with a stack, that nobody did
	h := startHub(t, "hub", t.TempDir())
	h.installKinds(filepath.Join(root(t), "bin", "capi", "crd"))
	h.startProviders()
	h.startFairlead(managerMetrics)
	for _, p := range dataPlanes {
		h.proxied(p)
	}
	return h
}

// proxied has a data plane's proxy run, and a class and addresses for it.
func (h *hub) proxied(p dataPlane) {
	h.t.Helper()
	h.Ensure(h.t,
		&v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: p.name}, Spec: v1alpha1.AddressPoolSpec{Ranges: []string{p.addresses}}},
		kubetest.ProxyClass(p.name, p.name, p.name),
	)
	h.proxies[p.name] = kubetest.StartProcess(h.t, h.proxy(p))
}

// startHub starts a hub in which nothing is installed. state is where its proxies keep their files.
func startHub(t testing.TB, name, state string) *hub {
	t.Helper()
	h := &hub{
		t: t, life: t, Cluster: kubetest.StartCluster(t, testkit.Options{Name: name}),
		state: state, program: kubetest.Build(t, "cmd/fairlead"), proxies: map[string]*testkit.Process{},
	}
	scheme := h.API.Scheme()
	kubetest.Must(t, errors.Join(capiv1.AddToScheme(scheme), kcpv1.AddToScheme(scheme), bootstrapv1.AddToScheme(scheme)))
	return h
}

// in is the same hub in a test of its own.
func (h *hub) in(t testing.TB) *hub {
	same := *h
	same.t = t
	return &same
}

// startFairlead installs our kinds and rights, and starts our manager with those that it gets where it is installed.
func (h *hub) startFairlead(metrics string) {
	h.t.Helper()
	h.Install(h.t, crd.Install, rbac.InstallHub, rbac.InstallClusterAPI)
	h.manager = kubetest.StartProcess(h.t, testkit.Command{Name: "manager", Path: h.program, Args: []string{"manager",
		"--kubeconfig=" + h.KubeconfigFor(h.t, v1alpha1.SystemNamespace, "fairlead-manager"), "--metrics-address=" + metrics}})
	h.stopManager = h.kept(h.manager)
}

// kept has a program run until stop is called, however often it ends.
func (h *hub) kept(p *testkit.Process) (stop func()) {
	stopRestarting := kubetest.Supervise(h.t, p)
	return func() {
		stopRestarting()
		ctx, cancel := context.WithTimeout(context.Background(), soon)
		defer cancel()
		if err := p.Stop(ctx); err != nil {
			h.t.Errorf("stopping %s: %v", p.Name(), err)
		}
	}
}

// proxy is what runs the one proxy of a data plane, with the rights that it gets here.
func (h *hub) proxy(p dataPlane) testkit.Command {
	h.t.Helper()
	name := p.name + "-1"
	return testkit.Command{Name: name, Path: h.program, Args: append([]string{"proxy", "--name=" + name, "--pool=" + p.name,
		"--dataplane=" + p.name, "--kubeconfig=" + h.ProxyKubeconfig(h.t, name), "--state-dir=" + filepath.Join(h.state, p.name)}, p.args...)}
}

// root is the folder of the main module.
func root(t testing.TB) string {
	t.Helper()
	dir, err := testkit.ModuleRoot()
	kubetest.Must(t, err)
	return dir
}

// tenant makes a Tenant, whose targets lie in a subnet, and waits for its namespace.
func (h *hub) tenant(name string, targets netip.Prefix, p dataPlane) {
	h.t.Helper()
	tn := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.TenantSpec{TargetCIDRs: []string{targets.String()}, DefaultClass: p.name}}
	h.Ensure(h.t, tn)
	if p.serve != nil {
		h.Ensure(h.t, &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: p.name}, Spec: p.serve(h, p.name)})
	}
	kubetest.WaitSlow(h.t, h.API, tn, soon, "Ready", func(tn *v1alpha1.Tenant) error { return isTrue(tn.Status.Conditions, "Ready") })
}

// operators makes a namespace of no Tenant, as Machines may be held in alone, and has load balancers there be served by a data plane.
func (h *hub) operators(name, addresses string, p dataPlane) {
	h.t.Helper()
	h.Ensure(h.t, kubetest.Namespace(name))
	if p.serve != nil {
		h.Ensure(h.t, &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: p.serve(h, name)})
		return
	}
	h.Ensure(h.t,
		&v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.AddressPoolSpec{
			Ranges: []string{addresses}, Use: &v1alpha1.PoolUse{NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{corev1.LabelMetadataName: name}}},
		}},
		kubetest.ProxyClass(name, p.name, name),
	)
}

// served waits until a load balancer is served, and returns where.
func (h *hub) served(l *clusterv1.LoadBalancer) netip.AddrPort {
	h.t.Helper()
	kubetest.WaitSlow(h.t, h.API, l, soon, "served", func(l *clusterv1.LoadBalancer) error {
		if len(l.Status.Addresses) == 0 {
			return fmt.Errorf("it has no address: %v", whatIsWrong(l.Status.Conditions))
		}
		return isTrue(l.Status.Conditions, clusterv1.ConditionProgrammed)
	})
	address, err := netip.ParseAddr(l.Status.Addresses[0].Value)
	kubetest.Must(h.t, err)
	return netip.AddrPortFrom(address, apiServerPort)
}

// isTrue says why a condition isn't.
func isTrue(conditions []metav1.Condition, kind string) error {
	return kubetest.CheckCondition(conditions, kind, metav1.ConditionTrue, "")
}
