//go:build e2e

package schema_test

import (
	"os/exec"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func testCloudValues(t *testing.T, c *kubetest.Cluster) {
	for _, cloud := range []string{"aws", "azure", "gcp", "hetzner", "metallb"} {
		args := []string{"template", "../../../charts/fairlead", chartValues, "--values=../../../examples/cloud-hub/" + cloud + ".yaml"}
		if !strings.Contains(helm(t, c, args...), "--default-controller=false") {
			t.Errorf("%s: the hub's agent serves Services without a class", cloud)
		}

		for _, o := range decodeManifests(t, helm(t, c, append(args, "--show-only=templates/external.yaml")...)) {
			o.SetName(cloud + "-" + o.GetName())
			if err := c.API.Create(t.Context(), &o, client.DryRunAll, client.FieldValidation(metav1.FieldValidationStrict)); err != nil {
				t.Errorf("%s: %v", cloud, err)
			}
		}
	}
}

func TestChartRefusesInvalidExternalLoadBalancer(t *testing.T) {
	const annotation = "externalLoadBalancer.proxyProtocol.annotations.a=b"
	for _, c := range []struct{ values, refusal string }{
		{"addresses={192.0.2.0/28}", "set either addresses or"},
		{"agent.defaultController=true", "unset agent.defaultController"},
		{"externalLoadBalancer.loadBalancerClass=fairlead.dev/edge", "loadBalancerClass"},
		{annotation, "trustedProxies"},
		{annotation + ",externalLoadBalancer.proxyProtocol.trustedProxies={192.0.2.0/28},envoy.enabled=false", "needs envoy.enabled"},
	} {
		out, err := exec.CommandContext(t.Context(), "../../../bin/helm", "template", "../../../charts/fairlead",
			chartValues, "--set=externalLoadBalancer.enabled=true,"+c.values).CombinedOutput()
		if err == nil || !strings.Contains(string(out), c.refusal) {
			t.Errorf("%s: got error %v, want the refusal %q\n%.2000s", c.values, err, c.refusal, out)
		}
	}
}
