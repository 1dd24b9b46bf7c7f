//go:build long

package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/real/cluster"
)

// addonsDir holds the output of `make addons`.
const addonsDir = "bin/addons"

const addonsGatewayClass = `apply -f - <<END
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: fairlead}
spec: {controllerName: fairlead.dev/gateway}
END`

// setupAddons returns the tenant cluster with the ClusterIP Service "shop". It leaves Envoy, the
// GatewayClass, and the CRDs of Gateway API and cert-manager installed.
func setupAddons(t *testing.T) env {
	t.Helper()
	hub, tenant := setup(t)
	if tenant.kubectl("get ingressclass fairlead --ignore-not-found -o name") == "" {
		hub.on(client, fmt.Sprintf("KUBECONFIG=%s:%s bash test/real/cluster/testdata/enable-ingress.sh", hub.Kubeconfig, tenant.Kubeconfig))
	}
	hub.kubectl("-n fairlead-hosts wait daemonset/fairlead-envoy --for=jsonpath='{.status.numberReady}'=1 --timeout=2m")

	tenant.installAddonCRDs()
	tenant.kubectl(addonsGatewayClass)
	tenant.kubectl("wait gatewayclass/fairlead --for=condition=Accepted --timeout=2m")

	tenant.kubectl("expose deployment web --name shop --port 80 --target-port http")
	t.Cleanup(func() { tenant.kubectl("delete service shop") })
	return tenant
}

func (e env) installAddonCRDs() {
	e.t.Helper()
	e.kubectl("apply --server-side -f %s/crd", addonsDir)
	e.eventually("the CRDs are established", func() error {
		// kubectl fails instead of waiting if a CRD has no conditions yet.
		_, err := e.tryKubectl("wait crd --all --for=condition=Established --timeout=30s")
		return err
	})
}

// tryKubectl is like kubectl, but returns its error.
func (e env) tryKubectl(args string) (string, error) {
	return shell(client, "export KUBECONFIG="+e.Kubeconfig+"; kubectl "+args)
}

// applyAddonObjects applies a file of testdata/addons until the test ends. If the test fails, it
// first logs the state of Fairlead, and the output of the additional kubectl commands.
func (e env) applyAddonObjects(name string, commands ...string) (file string) {
	e.t.Helper()
	file = filepath.Join("test/real/cluster/testdata/addons", name)
	e.t.Cleanup(func() { e.kubectl("delete --ignore-not-found --timeout=2m -f %s", file) })

	e.t.Cleanup(func() {
		if !e.t.Failed() {
			return
		}
		show := func(in env, commands ...string) {
			for _, command := range commands {
				out, err := in.tryKubectl(command)
				e.t.Logf("%s: kubectl %s (error: %v)\n%s", in.Name, command, err, out)
			}
		}
		show(e, "get pods,services,endpointslices -o wide", "get ingresses,gateways,httproutes -o yaml", "events")
		show(e, commands...)
		show(e, "-n fairlead-system logs deployment/fairlead-agent --tail=60")
		show(env{e.hub, e.t, e.hub}, "get routes -A -o yaml", "-n fairlead-hosts logs daemonset/fairlead-envoy --tail=40")
	})

	e.kubectl("apply -f %s", file)
	return file
}

// startOnClient runs a server on the client host until the test ends. If the test fails, it logs
// the end of the server's output.
func startOnClient(t *testing.T, name string, args ...string) {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	kubetest.Must(t, err)
	defer log.Close()

	cmd := client.Command(t.Context(), args...)
	cmd.Stdout, cmd.Stderr = log, log
	kubetest.Must(t, cmd.Start())
	t.Cleanup(func() {
		exit := cmd.Wait() // The end of the test's context kills it.
		if !t.Failed() {
			return
		}
		text, err := os.ReadFile(log.Name())
		lines := strings.Split(string(text), "\n")
		t.Logf("%s (%v):\n%s", name, errors.Join(exit, err), strings.Join(lines[max(0, len(lines)-150):], "\n"))
	})
}

// waitForCurl runs curl on a host until its output contains want. The output ends with the status and
// the target of a redirect, such as "status 308 https://example.com/".
func (e env) waitForCurl(from cluster.Host, args, want string) {
	e.t.Helper()
	e.eventually("curl "+args, func() error {
		out, err := shell(from, "curl -sS -m 10 -w 'status %{http_code} %{redirect_url}' "+args)
		if err != nil {
			return err
		}
		return contains("the output", out, want)
	})
}
