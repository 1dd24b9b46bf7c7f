//go:build long

package capi_test

import (
	"errors"
	"net/netip"
	"path/filepath"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	"github.com/go-logr/logr"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

// remoteHubScenarios run against a management cluster that is separate from the hub.
var remoteHubScenarios = []scenario{
	{name: "rolling upgrade", run: upgradeControlPlane},
	{name: "API server hangs and restarts", run: restartHungAPIServer, unplanned: true},
	{name: "agent killed during Machine deletion", run: killManager},
}

// TestManagementCluster checks that no requests are lost when the management cluster is not the
// hub. The agent blocks each Machine's deletion until the hub reports that the proxies have drained
// it.
func TestManagementCluster(t *testing.T) {
	const tenant, namespace = "management", "clusters"
	machines, plane := netip.MustParsePrefix("127.77.60.0/24"), dataPlanes[0]
	ctrllog.SetLogger(logr.Discard()) // Avoid controller-runtime's warning about an unset logger.
	remote := startHub(t, "hub", t.TempDir())
	remote.startFairlead(managerMetrics)
	remote.startProxy(plane)
	remote.createTenant(tenant, machines, plane)
	local := startHub(t, tenant, "")
	local.installCRDs(filepath.Join(root(t), "bin", "capi", "crd"))
	local.startProviders()
	local.startAgent(tenant, remote)
	local.Ensure(local.t, kubetest.Namespace(namespace))

	l := hookedLoadBalancer(namespace)
	l.Spec.ClassName = plane.name
	c := local.startCluster(machines, l, withHooks, nil)
	c.scale(3)
	table, w := newTable(), variant{plane: plane}
	for _, s := range remoteHubScenarios {
		t.Run(s.name, func(t *testing.T) { table.add(w, s, c.forTest(t).runScenario(s)) })
	}
	c.delete()
	c.deleteLoadBalancer()
	t.Logf("results with a remote hub:\n%s", table)
}

// startAgent installs the Fairlead CRDs and agent RBAC, and starts an agent that connects to the
// remote hub as the given tenant.
func (h *hub) startAgent(tenant string, remote *hub) {
	h.t.Helper()
	ctx, cfg := h.t.Context(), h.RESTConfig()
	kubetest.Must(h.t, errors.Join(crd.Install(ctx, cfg), rbac.InstallTenant(ctx, cfg), rbac.InstallManagement(ctx, cfg)))
	h.GrantKubeconfigAccess(h.t)
	h.manager = kubetest.StartProcess(h.t, testkit.Command{Name: "agent", Path: h.program, Args: []string{"agent", "--management", "--allow-local-control-planes",
		"--kubeconfig=" + h.KubeconfigFor(h.t, v1alpha1.SystemNamespace, v1alpha1.AgentServiceAccount), "--tenant=" + tenant,
		"--hub-kubeconfig=" + remote.KubeconfigFor(remote.t, tenant, v1alpha1.AgentServiceAccount)}})
	h.stopManager = h.supervise(h.manager)
}
