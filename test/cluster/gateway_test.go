//go:build e2e

package cluster_test

import (
	"strings"
	"testing"
)

// TestGatewayAPI runs a sample of the conformance suite. TestConformance runs all of it.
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
	out := runSuite(t, "^("+strings.Join(names, "|")+")$")
	// The suite succeeds even if it skips a test or no longer has it.
	for _, name := range names {
		if !strings.Contains(out, " "+name+" passed\n") {
			t.Errorf("%s did not pass", name)
		}
	}
}
