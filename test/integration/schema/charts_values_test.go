//go:build e2e

package schema_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/utils/ptr"
)

// podValues sets each value that all workloads have. Where possible, it uses the name of the section.
func podValues(section string) (flags []string) {
	for _, value := range []string{
		"podLabels.section=" + section,
		"podAnnotations.section=" + section,
		`podLabels.app\.kubernetes\.io/name=other`,
		"priorityClassName=" + section,
		"podSecurityContext.seLinuxOptions.type=" + section,
		"securityContext.readOnlyRootFilesystem=false",
		"env[0].name=SECTION",
		"env[0].value=" + section,
		"resources.requests.cpu=123m",
	} {
		flags = append(flags, fmt.Sprintf("--set=%s.%s", section, value))
	}
	return flags
}

func testPodValues(t *testing.T, c *kubetest.Cluster) {
	for chart, sections := range map[string][]string{
		"fairlead":       {"agent", "envoy", "hooks", "manager", "proxy"},
		"fairlead-agent": {"agent", "connector", "hooks"},
		"fairlead-aws":   {"provider"},
	} {
		// The charts have hooks only if they can read the cluster.
		args := []string{"template", chart, "../../../charts/" + chart, "--dry-run=server", "--namespace=fairlead", "--set=image=test.invalid/fairlead"}
		if chart == "fairlead" {
			args = append(args, "--values=../../../examples/openshift/values.yaml")
		}
		if chart == "fairlead-agent" {
			args = append(args, "--set=tunnel.enabled=true")
		}
		for _, section := range sections {
			args = append(args, podValues(section)...)
		}

		var visited []string
		for _, o := range decodeManifests(t, helm(t, c, args...)) {
			if len(podSpecOf(t, &o).Containers) > 0 {
				visited = append(visited, checkPodValues(t, &o))
			}
		}
		slices.Sort(visited)
		if got := slices.Compact(visited); !slices.Equal(got, sections) {
			t.Errorf("the workloads of chart %s use the sections %q, want %q", chart, got, sections)
		}
	}
}

// checkPodValues checks that a workload has the podValues of its section, and returns that section.
func checkPodValues(t *testing.T, o *unstructured.Unstructured) string {
	t.Helper()
	metadata := func(field, key string) string {
		value, _, _ := unstructured.NestedString(o.Object, "spec", "template", "metadata", field, key)
		return value
	}
	pod := podSpecOf(t, o)
	c := pod.Containers[0]
	section := metadata("labels", "section")

	for what, ok := range map[string]bool{
		"its own labels":      strings.HasPrefix(section, c.Name),
		"the selector's name": o.GetKind() == "Job" || metadata("labels", "app.kubernetes.io/name") != "other",
		"the annotation":      metadata("annotations", "section") == section,
		"the priority class":  pod.PriorityClassName == section,
		"the SELinux type":    slices.Contains(privileges(pod, c), section),
		"a writable image":    !ptr.Deref(c.SecurityContext.ReadOnlyRootFilesystem, true),
		"its other defaults":  !ptr.Deref(c.SecurityContext.AllowPrivilegeEscalation, true),
		"the variable":        slices.Contains(c.Env, corev1.EnvVar{Name: "SECTION", Value: section}),
		"the resources":       c.Resources.Requests.Cpu().MilliValue() == 123,
	} {
		if !ok {
			t.Errorf("%s %s lacks %s", o.GetKind(), o.GetName(), what)
		}
	}
	return section
}
