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

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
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

// patience is how long anything may take on a machine that is busy.
const patience = 2 * time.Minute

// hub is an API server with Fairlead's kinds, Cluster API's and the examples', and with a manager.
type hub struct {
	*kubetest.Cluster
	// foo and fks are kubeconfigs of the examples' ServiceAccounts.
	foo, fks string
	manager  *testkit.Process
}

func TestProviders(t *testing.T) {
	h := newHub(t)
	t.Run("rights", func(t *testing.T) { rights(t, h) })
	cloud, controller := h.fooProgram(t)
	t.Run("a drain goes on where it was, though the controller is killed and the cloud fails", func(t *testing.T) { drain(t, h, cloud, controller) })
	t.Run("what keeps a LoadBalancer from a provider kind is said", func(t *testing.T) { unserved(t, h) })
	t.Run("a class makes an object, and its LoadBalancer follows, whoever is killed", func(t *testing.T) { byClass(t, h, cloud, controller) })
	t.Run("an object that a person made is the LoadBalancer's while that refers to it", func(t *testing.T) { byReference(t, h) })
	t.Run("a Machine behind an object keeps its hook until its provider calls it removed", func(t *testing.T) { machinesBehind(t, h, cloud, controller) })
	t.Run("examples", func(t *testing.T) { testExamples(t, h, cloud) })
	service := h.fksProgram(t)
	for _, s := range []struct {
		name string
		tell func(*testing.T, *hub, *testkit.Process)
	}{
		{"Scenario 1: FKS takes care of the entire Kubernetes Cluster infrastructure", entire},
		{"Scenario 2: FKS takes care of only a subset of the Kubernetes Cluster infrastructure", subset},
		{"Scenario 3: FKS is not taking care of the control plane endpoint", noEndpoint},
	} {
		t.Run(s.name, func(t *testing.T) { s.tell(t, h, service) })
	}
	if !t.Failed() {
		onlyTheirOwn(t, h)
	}
}

func newHub(t *testing.T) *hub {
	t.Helper()
	ctrl.SetLogger(logr.Discard())
	h := &hub{Cluster: kubetest.StartHub(t, testkit.Options{Name: "hub", Audit: true}, rbac.InstallClusterAPI)}
	scheme := h.API.Scheme()
	kubetest.Must(t, errors.Join(api.AddToScheme(scheme), infrastructure.AddToScheme(scheme), controlplane.AddToScheme(scheme)))
	h.InstallClusterAPIKinds(t, "Cluster", "Machine")
	kubetest.Must(t, testkit.Create(t.Context(), h.RESTConfig(), fooconfig.Manifests))
	kubetest.Must(t, testkit.Create(t.Context(), h.RESTConfig(), fksconfig.Manifests))
	h.foo, h.fks = h.KubeconfigFor(t, "foo-provider-system", "foo-provider"), h.KubeconfigFor(t, "fks-provider-system", "fks-provider")
	h.startManager(t)
	return h
}

// startManager runs the manager under its own identity until the test ends.
func (h *hub) startManager(t *testing.T) {
	t.Helper()
	h.manager = kubetest.StartProcess(t, testkit.Command{Name: "manager", Path: kubetest.Build(t, "cmd/fairlead"), Args: []string{
		"manager", "--kubeconfig", h.KubeconfigFor(t, v1alpha1.SystemNamespace, "fairlead-manager"), "--leader-elect=false",
	}})
}

// fooProgram starts foo-provider as two processes: the cloud, whose control address it returns, and the controller.
func (h *hub) fooProgram(t *testing.T) (control string, controller *testkit.Process) {
	t.Helper()
	file := kubetest.Build(t, "examples/foo-provider")
	serve, control := h.at(198, 9090), h.at(198, 9091)
	kubetest.StartProcess(t, testkit.Command{Name: "the Foo cloud", Path: file, Args: []string{
		"--serve", serve, "--control", control, "--addresses", netip.PrefixFrom(h.Address(200), 29).String(), "--apply-delay", "1s",
	}})
	return "http://" + control, kubetest.StartProcess(t, testkit.Command{Name: "foo-provider", Path: file, Args: []string{
		"--kubeconfig", h.foo, "--webhook", "http://" + serve,
	}})
}

// fksProgram starts fks-provider.
func (h *hub) fksProgram(t *testing.T) *testkit.Process {
	t.Helper()
	return kubetest.StartProcess(t, testkit.Command{Name: "fks-provider", Path: kubetest.Build(t, "examples/fks-provider"), Args: []string{
		"--kubeconfig", h.fks, "--addresses", netip.PrefixFrom(h.Address(160), 27).String(), "--file", filepath.Join(t.TempDir(), "fks.json"),
	}})
}

func (h *hub) at(n byte, port int) string {
	return net.JoinHostPort(h.Address(n).String(), strconv.Itoa(port))
}
