//go:build long

package schema_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// startRelease starts an API server that `make oldest` has installed.
func startRelease(t *testing.T, version string, installers ...kubetest.Installer) *hub {
	t.Helper()
	binary, err := filepath.Abs("../../../bin/oldest/kubernetes-" + version + "/kube-apiserver")
	kubetest.Must(t, err)
	o := testkit.Options{Name: "kube-" + version, APIServerBinary: binary, PriorityAndFairness: true}
	return newHub(t, kubetest.StartCluster(t, o, installers...))
}

// TestOldestVersionsEnforceRules checks the CRDs and admission policies, whose CEL libraries and cost
// limits depend on the API server's version.
func TestOldestVersionsEnforceRules(t *testing.T) {
	t.Run("hub", func(t *testing.T) {
		h := startRelease(t, "1.32", crd.Install)
		t.Run("every bound", func(t *testing.T) { testEveryBound(t, h) })
		testHub(t, h)
	})

	t.Run("tenant", func(t *testing.T) {
		tenant := startRelease(t, "1.30")
		testAgentInTenant(t, tenant)

		admin := dryRun{t, tenant.API}
		policy := kubetest.Parse(t, read(t, "..", "..", "..", "examples", "gateway", "policy.yaml"))
		policy.SetNamespace(tenant.namespace(t))
		admin.create(policy, "")
		for _, object := range parseAll(t, read(t, "..", "..", "..", "examples", "ingress-classes", "internal.yaml")) {
			admin.create(object, "")
		}

		t.Run("traffic permissions", func(t *testing.T) { testTrafficPermissions(t, tenant) })
		t.Run("forged traffic requests", func(t *testing.T) { testForgedTrafficRequests(t, tenant) })
	})
}

// TestOldestVersionsAreRequired tries to install Fairlead in the releases before the oldest supported ones.
func TestOldestVersionsAreRequired(t *testing.T) {
	const (
		helm       = "bin/oldest/helm-3.14/helm"
		hubChart   = " install fairlead bin/charts/fairlead --set image=fairlead"
		agentChart = " install agent bin/charts/fairlead-agent -n fairlead-system --create-namespace --set image=fairlead,joinToken=x"
	)

	t.Run("hub", func(t *testing.T) {
		h := startRelease(t, "1.31")
		for _, program := range []string{helm, "bin/helm"} {
			// Helm creates CRDs before it checks versions, so this text is part of the first CRD's rejection.
			h.expectRefusal(t, program+hubChart, "needs Kubernetes 1.32")
		}
		h.expectRefusal(t, helm+hubChart+" --skip-crds", "1.31", "1.32")
		h.expectNoObjects(t, "fairlead")
		h.expectNoObjects(t, "x-k8s.io")
	})

	t.Run("tenant", func(t *testing.T) {
		h, tenant := startRelease(t, "1.32"), startRelease(t, "1.29")
		if out, err := h.runCommand(t, helm+hubChart+" -n fairlead --create-namespace --no-hooks"); err != nil {
			t.Fatalf("installing the hub: %v\n%s", err, out)
		}

		for _, program := range []string{helm, "bin/helm"} {
			tenant.expectRefusal(t, program+agentChart, "1.29", "1.30")
		}
		h.expectRefusal(t, "bin/kubectl-fairlead join prod-eu --tenant-kubeconfig "+tenant.Kubeconfig(), "1.29", "1.30")
		tenant.expectNoObjects(t, "fairlead")
		h.expectNoObjects(t, "prod-eu", "tenants")
	})
}

// runCommand runs a shell command against the cluster, in the repository's root.
func (h *hub) runCommand(t *testing.T, command string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
	cmd.Dir = "../../.."
	cmd.Env = append(os.Environ(), "KUBECONFIG="+h.Kubeconfig(), "HOME="+t.TempDir())
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (h *hub) expectRefusal(t *testing.T, command string, texts ...string) {
	t.Helper()
	out, err := h.runCommand(t, command)
	for _, text := range texts {
		if err == nil || !strings.Contains(out, text) {
			t.Errorf("%s: got error %v, want a failure with %q:\n%s", command, err, text, out)
		}
	}
}

// expectNoObjects looks for a name among the objects that an installation creates, including Helm's release.
func (h *hub) expectNoObjects(t *testing.T, name string, moreKinds ...string) {
	t.Helper()
	kinds := append([]string{"namespaces", "secrets", "serviceaccounts", "crds", "clusterroles", "clusterrolebindings"}, moreKinds...)
	out, err := h.runCommand(t, "bin/oldest/kubernetes-1.30/kubectl get -A -o name "+strings.Join(kinds, ","))
	if err != nil || strings.Contains(out, name) {
		t.Errorf("%s: got error %v and these objects, want none with %q:\n%s", h.Name(), err, name, out)
	}
}
