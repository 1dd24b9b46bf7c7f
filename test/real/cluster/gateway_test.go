//go:build e2e

package cluster_test

import (
	"os"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/real/cluster"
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
	for _, heading := range []string{
		"Create a GatewayClass", "Route HTTP requests", "Add HTTPS and a TCP port", "Add a second certificate", "Share an address",
	} {
		g.run(heading)
	}
	if out, err := shell(client, g.variables+policyAuthenticationScript); err != nil {
		t.Errorf("authentication by a RoutePolicy: %v\n%s", err, out)
	}
	g.run("Clean up")
}

// policyAuthenticationScript protects one of two Gateways with the same address. The authenticator requires
// the cookie "session".
const policyAuthenticationScript = `
IP=$(kubectl get gateway store -o jsonpath='{.status.addresses[0].value}')
await() {
  for i in $(seq 150); do
    got=$(curl -s -m 5 -o /dev/null -w '%{http_code}' -H 'Host: store.example.com' "${@:3}" http://$IP:$2/ || true)
    if [ "$got" = $1 ]; then return; fi
    sleep 0.2
  done
  echo "port $2: got status $got, want $1"
  return 1
}

trap 'kubectl delete routepolicy,service,deployment login' EXIT
kubectl create deployment login --image ` + cluster.EchoImage + `
kubectl expose deployment login --port 80 --target-port 8080
kubectl wait deployment/login --for=condition=Available --timeout=1m
kubectl apply -f - <<END
apiVersion: gateway.fairlead.dev/v1alpha1
kind: RoutePolicy
metadata: {name: login}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: preview}]
  externalAuth:
    protocol: HTTP
    backendRef: {name: login, port: 80}
    http: {path: /authenticate, allowedHeaders: [Cookie]}
    forwardBody: {maxSize: 4}
END
await 401 8000
await 413 8000 -b session=alice -d too-long
await 200 8000 -b session=alice

kubectl patch routepolicy login --type=merge -p '{"spec": {"externalAuth": {"backendRef": {"name": "missing"}}}}'
await 500 8000
await 200 80

kubectl patch routepolicy login --type=merge -p '{"spec": {"noAuthRoutes": [{"kind": "HTTPRoute", "namespace": "default", "name": "preview"}]}}'
await 200 8000
`
