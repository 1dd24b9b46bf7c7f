//go:build long

package providers_test

import (
	"errors"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/examples/fks-provider/api/controlplane"
	"fairlead.dev/fairlead/examples/fks-provider/api/infrastructure"
	fksconfig "fairlead.dev/fairlead/examples/fks-provider/config"
	"fairlead.dev/fairlead/examples/foo-provider/api"
	fooconfig "fairlead.dev/fairlead/examples/foo-provider/config"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	ctrl "sigs.k8s.io/controller-runtime"
)

// waitTimeout is long enough for any step on a busy host.
const waitTimeout = 2 * time.Minute

// hub is an API server with a manager and the CRDs of Fairlead, Cluster API and the example
// providers.
type hub struct {
	*kubetest.Cluster
	// foo and fks are the kubeconfigs of the two example providers.
	foo, fks string
	manager  *testkit.Process
}

func TestProviders(t *testing.T) {
	h := newHub(t)
	t.Run("RBAC", func(t *testing.T) { testRBAC(t, h) })
	cloud, controller := h.startFooProvider(t)
	t.Run("drain survives a controller restart and cloud faults", func(t *testing.T) { testDrain(t, h, cloud, controller) })
	t.Run("conditions report provider misconfiguration", func(t *testing.T) { testMisconfiguration(t, h) })
	t.Run("provider object from a template survives restarts", func(t *testing.T) { testTemplateLifecycle(t, h, cloud, controller) })
	t.Run("existing provider object is owned while referenced", func(t *testing.T) { testReferenceLifecycle(t, h) })
	t.Run("Machine keeps its hook until the provider removes it", func(t *testing.T) { testMachineHooks(t, h, cloud, controller) })
	t.Run("settings of a newer version are refused", func(t *testing.T) { testNewerSettings(t, h, cloud, controller) })
	t.Run("examples", func(t *testing.T) { testExamples(t, h, cloud) })
	service := h.startFKSProvider(t)
	for _, s := range []struct {
		name string
		run  func(*testing.T, *hub, *testkit.Process)
	}{
		{"FKS manages all infrastructure", testFullyManaged},
		{"FKS manages part of the infrastructure", testPartiallyManaged},
		{"FKS does not manage the endpoint", testInfraEndpoint},
	} {
		t.Run(s.name, func(t *testing.T) { s.run(t, h, service) })
	}
	if !t.Failed() {
		checkAuditLog(t, h)
	}
}

func newHub(t *testing.T) *hub {
	t.Helper()
	ctrl.SetLogger(logr.Discard())
	h := &hub{Cluster: kubetest.StartHub(t, testkit.Options{Name: "hub", Audit: true}, rbac.InstallClusterAPI)}
	h.GrantKubeconfigAccess(t)
	scheme := h.API.Scheme()
	kubetest.Must(t, errors.Join(api.AddToScheme(scheme), infrastructure.AddToScheme(scheme), controlplane.AddToScheme(scheme)))
	h.InstallClusterAPIKinds(t, "Cluster", "Machine")
	kubetest.Must(t, testkit.Create(t.Context(), h.RESTConfig(), fooconfig.Manifests))
	kubetest.Must(t, testkit.Create(t.Context(), h.RESTConfig(), fksconfig.Manifests))
	h.foo, h.fks = h.KubeconfigFor(t, "foo-provider-system", "foo-provider"), h.KubeconfigFor(t, "fks-provider-system", "fks-provider")
	h.manager = h.StartManager(t, "--leader-elect=false")
	return h
}

// startFooProvider starts the example provider's controller and the simulated cloud that it
// manages. It returns the URL of the cloud's settings API and the controller process.
func (h *hub) startFooProvider(t *testing.T) (control string, controller *testkit.Process) {
	t.Helper()
	file := kubetest.Build(t, "examples/foo-provider")
	serve, control := h.hostPort(198, 9090), h.hostPort(198, 9091)
	kubetest.StartProcess(t, testkit.Command{Name: "the Foo cloud", Path: file, Args: []string{
		"--serve", serve, "--control", control, "--addresses", netip.PrefixFrom(h.Address(200), 29).String(), "--apply-delay", "1s",
	}})
	return "http://" + control, kubetest.StartProcess(t, testkit.Command{Name: "foo-provider", Path: file, Args: []string{
		"--kubeconfig", h.foo, "--webhook", "http://" + serve,
	}})
}

func (h *hub) startFKSProvider(t *testing.T) *testkit.Process {
	t.Helper()
	return kubetest.StartProcess(t, testkit.Command{Name: "fks-provider", Path: kubetest.Build(t, "examples/fks-provider"), Args: []string{
		"--kubeconfig", h.fks, "--addresses", netip.PrefixFrom(h.Address(160), 27).String(), "--file", filepath.Join(t.TempDir(), "fks.json"),
	}})
}

func (h *hub) hostPort(n byte, port int) string {
	return net.JoinHostPort(h.Address(n).String(), strconv.Itoa(port))
}
