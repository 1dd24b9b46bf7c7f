package kubetest

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Timeout bounds the waits of this package. It allows for a leader election on a busy machine.
const Timeout = 2 * time.Minute

// Cluster is a control plane with an uncached administrator client. Subtests can share one.
type Cluster struct {
	*testkit.ControlPlane
	API client.WithWatch
}

// An Installer adds objects to a cluster.
type Installer = fleet.Installer

// StartCluster starts a cluster that runs until the test ends, and runs the installers in order.
func StartCluster(t testing.TB, o testkit.Options, installers ...Installer) *Cluster {
	t.Helper()
	plane := Start(t, o)
	c := &Cluster{ControlPlane: plane, API: Client(t, plane.RESTConfig())}
	c.Install(t, installers...)
	return c
}

// StartHub is like StartCluster, but first installs Fairlead's CRDs and the hub's RBAC objects.
func StartHub(t testing.TB, o testkit.Options, installers ...Installer) *Cluster {
	t.Helper()
	return StartCluster(t, o, append([]Installer{crd.Install, rbac.InstallHub, rbac.InstallServiceBackend}, installers...)...)
}

// StartManager runs a manager for this hub under its ServiceAccount, until the test ends.
func (c *Cluster) StartManager(t testing.TB, flags ...string) *testkit.Process {
	t.Helper()
	command, err := c.harness(t).ManagerCommand(t.Context(), nil, flags...)
	Must(t, err)
	return StartProcess(t, command)
}

// StartAgent is like StartManager, for the agent of a Tenant. The agent serves the cluster in.
func (c *Cluster) StartAgent(t testing.TB, tenant string, in *Cluster, flags ...string) *testkit.Process {
	t.Helper()
	agent := fleet.Agent{Tenant: tenant, Cluster: &fleet.Cluster{ControlPlane: in.ControlPlane}}
	command, err := c.harness(t).AgentCommand(t.Context(), agent, flags...)
	Must(t, err)
	return StartProcess(t, command)
}

func (c *Cluster) harness(t testing.TB) *fleet.Harness {
	return &fleet.Harness{Dir: c.Dir(), Binary: Build(t, "cmd/fairlead"), Hub: &fleet.Cluster{ControlPlane: c.ControlPlane}}
}

// Install runs the installers in order.
func (c *Cluster) Install(t testing.TB, installers ...Installer) {
	t.Helper()
	for _, install := range installers {
		Must(t, install(t.Context(), c.RESTConfig()))
	}
}

// GrantKubeconfigAccess lets the manager and the agent read kubeconfig Secrets in all namespaces.
func (c *Cluster) GrantKubeconfigAccess(t testing.TB) {
	t.Helper()
	const role = "fairlead-kubeconfig-reader"
	c.Ensure(t, &rbacv1.ClusterRoleBinding{
		ObjectMeta: metav1.ObjectMeta{Name: role},
		RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: role},
		Subjects:   []rbacv1.Subject{{APIGroup: rbacv1.GroupName, Kind: rbacv1.GroupKind, Name: "system:serviceaccounts:" + v1alpha1.SystemNamespace}},
	})
}

// InstallClusterAPIKinds installs the CRDs of core Cluster API kinds and waits until they are served.
func (c *Cluster) InstallClusterAPIKinds(t testing.TB, kinds ...string) {
	t.Helper()
	for _, kind := range kinds {
		c.Create(t, ClusterAPICRD(t, strings.ToLower(kind)+"s"))
	}
	for _, kind := range kinds {
		poll.Eventually(t, Timeout, kind+" to be served", func(ctx context.Context) error {
			list := &unstructured.UnstructuredList{}
			list.SetAPIVersion("cluster.x-k8s.io/v1beta2")
			list.SetKind(kind + "List")
			return c.API.List(ctx, list)
		})
	}
}

// Address returns the nth address of the cluster's loopback subnet.
func (c *Cluster) Address(n byte) netip.Addr {
	a := c.Subnet().Addr().As4()
	a[3] = n
	return netip.AddrFrom4(a)
}

// KubeconfigFor waits for a ServiceAccount and returns the path of a kubeconfig with its token.
func (c *Cluster) KubeconfigFor(t testing.TB, namespace, name string) (path string) {
	t.Helper()
	poll.Eventually(t, Timeout, "ServiceAccount "+namespace+"/"+name, func(ctx context.Context) (err error) {
		path, err = c.ServiceAccountKubeconfig(ctx, namespace, name)
		return err
	})
	return path
}

// ConfigFor waits for a ServiceAccount and returns a client configuration with its token.
func (c *Cluster) ConfigFor(t testing.TB, namespace, name string) *rest.Config {
	t.Helper()
	return Config(t, c.KubeconfigFor(t, namespace, name))
}

// ProxyKubeconfig creates a proxy's ServiceAccount if needed and returns the path of its kubeconfig.
func (c *Cluster) ProxyKubeconfig(t testing.TB, name string) string {
	t.Helper()
	c.Ensure(t, &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.ProxyNamespace, Name: name}})
	return c.KubeconfigFor(t, v1alpha1.ProxyNamespace, name)
}

// Config loads a kubeconfig and disables client-side rate limiting.
func Config(t testing.TB, kubeconfig string) *rest.Config {
	t.Helper()
	cfg, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	Must(t, err)
	cfg.QPS = -1
	return cfg
}

// Client returns an uncached client. It has its own scheme, to which the caller can add kinds.
func Client(t testing.TB, cfg *rest.Config) client.WithWatch {
	t.Helper()
	c, err := fleet.NewClient(cfg)
	Must(t, err)
	return c
}
