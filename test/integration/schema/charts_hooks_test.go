//go:build e2e

package schema_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/config/crd"
	"fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/test/framework/kubetest"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
)

func testHookPermissions(t *testing.T, c *kubetest.Cluster) {
	definitions, err := crd.All()
	kubetest.Must(t, err)
	hubCRDs := sets.New[string]()
	for _, definition := range definitions {
		hubCRDs.Insert(definition.GetName())
	}

	var rules []rbacv1.PolicyRule
	for chart, values := range map[string]string{"fairlead": chartValues, "fairlead-agent": chartValues + ",tunnel.enabled=true"} {
		// The charts have hooks only if they can read the cluster.
		for _, o := range decodeManifests(t, helm(t, c, "template", chart, "../../../charts/"+chart, "--dry-run=server", "--namespace=fairlead", values)) {
			if o.GetAnnotations()["helm.sh/hook"] != "" && strings.HasSuffix(o.GetKind(), "Role") {
				role := &rbacv1.ClusterRole{}
				kubetest.Must(t, runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, role))
				rules = append(rules, role.Rules...)
			}
		}
	}

	patchable := sets.New[string]()
	for _, rule := range rules {
		if slices.Contains(rule.Resources, "secrets") || slices.Contains(rule.Resources, "*") || slices.Contains(rule.Verbs, "*") {
			t.Errorf("a hook has the rule %v", rule)
		}
		if slices.Contains(rule.Resources, "customresourcedefinitions") {
			if len(rule.ResourceNames) == 0 {
				t.Errorf("a hook can change all CRDs: %v", rule)
			}
			patchable.Insert(rule.ResourceNames...)
		}
	}
	if !patchable.Equal(hubCRDs) {
		t.Errorf("hooks can change the CRDs %q, want %q", sets.List(patchable), sets.List(hubCRDs))
	}

	// An uninstall removes the agent's status from these kinds.
	for _, kind := range gatewaygraph.Kinds() {
		updatesStatus := func(rule rbacv1.PolicyRule) bool { return slices.Contains(rule.Resources, kind.Resource+"/status") }
		if kind.Name != gatewaygraph.KindReferenceGrant && !slices.ContainsFunc(rules, updatesStatus) {
			t.Errorf("no hook can update the status of a %s", kind.Name)
		}
	}
}

func testReleaseNamespace(t *testing.T, c *kubetest.Cluster) {
	const autoJoin = "--set=autoJoin.server=https://hub.example.com,autoJoin.namespaces={clusters}"
	for _, test := range []struct {
		chart   string
		flags   []string
		refusal string
	}{
		{"fairlead", []string{"--namespace=default"}, "add --namespace fairlead --create-namespace"},
		{"fairlead-agent", []string{"--namespace=default"}, "add --namespace fairlead --create-namespace"},
		{"fairlead-aws", []string{"--namespace=default"}, "a namespace of its own"},
		{"fairlead", []string{"--namespace=clusters", autoJoin}, "keep Clusters in another namespace"},
	} {
		args := []string{"install", test.chart, "../../../charts/" + test.chart, "--dry-run=server", "--set=image=test.invalid/fairlead", "--kubeconfig=" + c.Kubeconfig()}
		out, err := exec.CommandContext(t.Context(), "../../../bin/helm", append(args, test.flags...)...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), test.refusal) {
			t.Errorf("%s %q: got error %v, want the refusal %q\n%.2000s", test.chart, test.flags, err, test.refusal, out)
		}
	}
}
