//go:build e2e

package schema_test

import (
	"context"
	"os/exec"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/internal/kube/credential"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const chartValues = "--set=image=test.invalid/fairlead,ingress.enabled=true"

// TestCharts has its own API server, because the charts' admission policies would affect other tests.
func TestCharts(t *testing.T) {
	c := kubetest.StartCluster(t, testkit.Options{Name: "charts", PriorityAndFairness: true}, crd.Install)

	t.Run("containers have only the listed privileges", func(t *testing.T) {
		for chart, values := range map[string]string{
			"fairlead":       chartValues,
			"fairlead-agent": chartValues + ",tunnel.enabled=true",
			"fairlead-aws":   "--set=image=test.invalid/fairlead-aws",
		} {
			checkPrivileges(t, helm(t, c, "template", chart, "../../../charts/"+chart, values))
		}
	})

	// Helm would refuse to adopt the objects of the later subtests.
	t.Run("every workload takes the Pod values", func(t *testing.T) { testPodValues(t, c) })
	t.Run("hooks have no access to Secrets or other CRDs", func(t *testing.T) { testHookPermissions(t, c) })
	t.Run("the release needs its own namespace", func(t *testing.T) { testReleaseNamespace(t, c) })

	// The later subtests grant the agent more permissions.
	t.Run("Envoy gives the hub's agent no Secrets", func(t *testing.T) {
		applyTemplate(t, c, "fairlead", "--set=ingress.enabled=false", "--namespace=fairlead-system")
		agent := dryRun{t, kubetest.Client(t, c.ConfigFor(t, v1alpha1.SystemNamespace, v1alpha1.AgentServiceAccount))}
		agent.create(leaseOf(v1alpha1.ManagerLease), "its own Lease") // Its roles and policies are now in effect.

		if err := agent.c.List(t.Context(), &corev1.SecretList{}); !apierrors.IsForbidden(err) {
			t.Errorf("listing Secrets: got %v, want Forbidden", err)
		}
		token := client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: credential.SecretName}
		if err := agent.c.Get(t.Context(), token, &corev1.Secret{}); !apierrors.IsForbidden(err) {
			t.Errorf("reading Secret %s: got %v, want Forbidden", token, err)
		}
	})

	t.Run("the agent reads Secrets only in the listed namespaces", func(t *testing.T) {
		const values = "--set=ingress.secretNamespaces={default}"
		for _, chart := range []string{"fairlead", "fairlead-agent"} {
			if !strings.Contains(helm(t, c, "template", chart, "../../../charts/"+chart, chartValues, values), "--secret-namespaces=default") {
				t.Errorf("chart %s does not set the flag", chart)
			}
		}

		applyTemplate(t, c, "fairlead-agent", values)
		agent := dryRun{t, kubetest.Client(t, c.ConfigFor(t, v1alpha1.SystemNamespace, v1alpha1.AgentServiceAccount))}
		agent.expect("list", &corev1.Secret{}, "", func(ctx context.Context, _ client.Object) error {
			return agent.c.List(ctx, &corev1.SecretList{}, client.InNamespace("default"))
		})
		if err := agent.c.List(t.Context(), &corev1.SecretList{}, client.InNamespace("kube-system")); !apierrors.IsForbidden(err) {
			t.Errorf("listing the Secrets of another namespace: got %v, want Forbidden", err)
		}
	})

	t.Run("template output installs without hooks", func(t *testing.T) {
		applyTemplate(t, c, "fairlead", "--set=addresses={192.0.2.0/28}", "--namespace=fairlead-system")
		applyTemplate(t, c, "fairlead-agent", "--set=tunnel.enabled=true")
	})

	t.Run("the tunnel's permissions cover only its objects", func(t *testing.T) { testTunnelPermissions(t, c) })

	t.Run("the values for clouds give valid objects", func(t *testing.T) { testCloudValues(t, c) })

	t.Run("the hub's CRDs exclude that of RoutePolicies", func(t *testing.T) {
		if strings.Contains(helm(t, c, "show", "crds", "../../../charts/fairlead"), "name: routepolicies.") {
			t.Error("the chart installs the CRD regardless of ingress.enabled")
		}
	})

	t.Run("uninstall keeps the CRD of RoutePolicies", func(t *testing.T) {
		const namespace = "--namespace=fairlead-system"
		helm(t, c, "install", "agent", "../../../charts/fairlead-agent", namespace, chartValues, "--take-ownership")
		hooks := helm(t, c, "get", "hooks", "agent", namespace)
		if !strings.Contains(hooks, "uninstall-agent") {
			t.Errorf("the release has no uninstall hook:\n%s", hooks)
		}
		checkPrivileges(t, hooks) // The hooks of all charts share one template.

		helm(t, c, "uninstall", "agent", namespace, "--no-hooks") // The cluster has no nodes to run Jobs.

		definition := kubetest.Parse(t, read(t, "../../../config/crd/tenant/gateway.fairlead.dev_routepolicies.yaml"))
		c.Get(t, definition)
		if definition.GetDeletionTimestamp() != nil {
			t.Error("the CRD is being deleted")
		}
	})
}

func TestChartsRefuseOldKubernetes(t *testing.T) {
	for _, c := range []struct{ chart, version, refusal string }{
		{"fairlead", "v1.31.4", "needs Kubernetes 1.32"},
		{"fairlead", "v1.32.0-gke.1448000", ""},
		{"fairlead-aws", "v1.31.0", "needs Kubernetes 1.32"},
		{"fairlead-aws", "v1.32.0-eks-036c24b", ""},
		{"fairlead-agent", "v1.29.4+k3s1", "needs Kubernetes 1.30"},
		{"fairlead-agent", "v1.30.0+k3s1", ""},
	} {
		out, err := exec.CommandContext(t.Context(), "../../../bin/helm", "template", "../../../charts/"+c.chart,
			"--set=image=test.invalid/fairlead", "--api-versions=v1/Service", "--kube-version="+c.version).CombinedOutput()
		if (err == nil) != (c.refusal == "") || !strings.Contains(string(out), c.refusal) {
			t.Errorf("%s on %s: got error %v, want the refusal %q\n%.2000s", c.chart, c.version, err, c.refusal, out)
		}
	}
}

func TestChartAddsExtraAddressPools(t *testing.T) {
	for values, want := range map[string]string{
		"addresses={192.0.2.0/28}":          `addressPools: [public, "gold", "10"]`,
		"externalLoadBalancer.enabled=true": `addressPools: [shared, dedicated, "gold", "10"]`,
	} {
		out, err := exec.CommandContext(t.Context(), "../../../bin/helm", "template", "../../../charts/fairlead",
			chartValues, "--set="+values, "--set-string=extraAddressPools={gold,10}").CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: got error %v, want %q in:\n%.2000s", values, err, want, out)
		}
	}
}

func TestChartsBindTrafficRolesAfterTheirPolicies(t *testing.T) {
	for chart, name := range map[string]string{"fairlead": "fairlead-manager-traffic", "fairlead-agent": "fairlead-agent-traffic"} {
		out, err := exec.CommandContext(t.Context(), "../../../bin/helm", "template", "../../../charts/"+chart, chartValues).Output()
		kubetest.Must(t, err)

		var kinds []string
		for _, o := range decodeManifests(t, string(out)) {
			if o.GetName() == name {
				kinds = append(kinds, o.GetKind())
			}
		}
		if !strings.HasSuffix(strings.Join(kinds, " "), "ValidatingAdmissionPolicy ValidatingAdmissionPolicyBinding Role RoleBinding") {
			t.Errorf("%s: got the order %q, want the role last", chart, kinds)
		}
	}
}

func TestChartLeavesAddressesForOtherTenants(t *testing.T) {
	for values, want := range map[string]string{
		"addresses={10.77.0.200-10.77.0.250}":              "41",
		"addresses={192.0.2.0/28,fd00::/64}":               "13",
		"addresses={10.0.0.250-10.0.1.2,192.0.2.1}":        "8",
		"addresses={10.0.0.0/8}":                           "13421773",
		"addresses={192.0.2.10/32,192.0.2.11/32}":          "",
		"addresses={fd00::1-fd00::9}":                      "8",
		"addresses={fd00::/124,fd01::-fd01::1f,fd02::1}":   "40",
		"addresses={fd00::/124,fd01::/64}":                 "",
		"addresses={fd00::1-fd00::1:9}":                    "",
		"addresses={192.0.2.0/28},addressesPerTenant=100":  "100",
		"addresses={192.0.2.0/28},addressesPerTenant=null": "13",
	} {
		out, err := exec.CommandContext(t.Context(), "../../../bin/helm", "template", "../../../charts/fairlead", chartValues, "--set="+values).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%.2000s", values, err, out)
		}
		_, rest, _ := strings.Cut(string(out), "\n  maxPerTenant: ")
		if got, _, _ := strings.Cut(rest, "\n"); got != want {
			t.Errorf("%s: got maxPerTenant %q, want %q", values, got, want)
		}
	}
}

func helm(t *testing.T, c *kubetest.Cluster, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	command := exec.CommandContext(t.Context(), "../../../bin/helm", append(args, "--kubeconfig="+c.Kubeconfig())...)
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		t.Fatalf("helm %s: %v\n%s", args[0], err, &stderr)
	}
	return string(out)
}

// applyTemplate applies the output of "helm template" in its order, as kubectl does.
func applyTemplate(t *testing.T, c *kubetest.Cluster, chart string, flags ...string) {
	t.Helper()
	args := append([]string{"template", chart, "../../../charts/" + chart, chartValues, "--set=serviceMonitor.enabled=true"}, flags...)

	for _, o := range decodeManifests(t, helm(t, c, args...)) {
		if event := o.GetAnnotations()["helm.sh/hook"]; event != "" {
			t.Fatalf("the output of chart %s has the %s hook %s", chart, event, o.GetName())
		}
		if o.GetKind() == "ServiceMonitor" {
			continue // The Prometheus Operator is not installed.
		}
		if err := c.API.Apply(t.Context(), client.ApplyConfigurationFromUnstructured(&o), client.FieldOwner("helm")); err != nil {
			t.Fatalf("applying %s %s of chart %s: %v", o.GetKind(), o.GetName(), chart, err)
		}
	}
}
