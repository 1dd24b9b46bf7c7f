//go:build e2e

package cluster_test

import (
	"os"
	"strings"
	"testing"
)

// TestGatewayAPI runs a sample of the conformance suite, and then follows the guide. TestConformance
// runs the whole suite.
func TestGatewayAPI(t *testing.T) {
	names := []string{
		"BackendTLSPolicy",
		"GRPCExactMethodMatching",
		"GatewayWithAttachedRoutes",
		"HTTPRouteHTTPSListener",
		"HTTPRouteMatching",
		"HTTPRouteReferenceGrant",
		"HTTPRouteRequestHeaderModifier",
		"HTTPRouteWeight",
		"ListenerSetHTTPRouting",
		"TCPRouteWeightedRouting",
		"TLSRouteSimpleSameNamespace",
		"UDPRoute",
	}
	out := runSuite(t, "standard", "^("+strings.Join(names, "|")+")$")
	// The suite succeeds even if it skips a test or no longer has it.
	for _, name := range names {
		if !strings.Contains(out, " "+name+" passed\n") {
			t.Errorf("%s did not pass", name)
		}
	}

	_, tenant := setup(t)
	text, err := os.ReadFile("docs/guides/gateway.md")
	if err != nil {
		t.Fatal(err)
	}
	g := guide{env: tenant, text: string(text), variables: "export KUBECONFIG=" + tenant.Kubeconfig + "\ncd " + t.TempDir() + "\nln -sfn \"$OLDPWD/examples\" .\n"}
	for _, heading := range []string{"Create a GatewayClass", "Route HTTP requests", "Add HTTPS and a TCP port", "Add a second certificate", "Clean up"} {
		g.run(heading)
	}
}
