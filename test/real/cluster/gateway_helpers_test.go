//go:build e2e || long

package cluster_test

import (
	"io"
	"strings"
	"testing"
)

// conformance runs a command of conformance.sh, and returns its output. It also logs the output
// while the command runs.
func (e env) conformance(args ...string) (string, error) {
	var out strings.Builder
	cmd := client.Command(e.t.Context(), append([]string{"test/real/cluster/conformance.sh"}, args...)...)
	cmd.Env = append(cmd.Env, "KUBECONFIG="+e.hub.Kubeconfig+":"+e.Kubeconfig)
	cmd.Stdout = io.MultiWriter(&out, e.t.Output())
	cmd.Stderr = cmd.Stdout
	err := cmd.Run()
	return out.String(), err
}

// runSuite runs the conformance tests that match pattern in the tenant cluster, and returns the
// suite's output. It leaves Envoy, the CRDs of the channel and the GatewayClass installed.
func runSuite(t *testing.T, channel, pattern string, flags ...string) string {
	t.Helper()
	_, tenant := setup(t)
	step := func(args ...string) string {
		t.Helper()
		out, err := tenant.conformance(args...)
		if err != nil {
			t.Errorf("conformance.sh %s: %v", args[0], err)
		}
		return out
	}
	var out string
	if step("prepare", channel); !t.Failed() {
		out = step(append([]string{"run", pattern}, flags...)...)
	}
	if t.Failed() {
		step("logs")
	}
	step("clean")
	return out
}
