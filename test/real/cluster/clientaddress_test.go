//go:build e2e

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"fairlead.dev/fairlead/test/real/cluster"
)

const routedClass = `-f - <<END
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata: {name: routed}
spec:
  proxy: {pool: routed}
  addressPools: [routed]
  defaults: {drainTimeout: 1s}
---
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata: {name: routed}
spec: {ranges: [10.78.0.200-10.78.0.209]}
END`

// TestClientAddress runs docs/guides/preserve-client-addresses.md against real nginx.
func TestClientAddress(t *testing.T) {
	t.Run("Hub", func(t *testing.T) {
		hub, _ := setup(t)
		// The chart defaults to Pod targets.
		hub.patchTenant("local", `{"targetType": "Pod"}`, `{"targetType": "NodePort"}`)

		clientAddressGuide(hub).run("Use direct forwarding")
	})

	t.Run("SameSubnet", func(t *testing.T) {
		_, tenant := setup(t)
		clientAddressGuide(tenant).run("Use direct forwarding")

		explanation, _ := tenant.explain("whoami")
		if err := contains("explain", strings.Join(strings.Fields(explanation), " "), "; direct forwarding"); err != nil {
			t.Error(err)
		}
	})

	t.Run("Routed", func(t *testing.T) {
		hub, tenant := setup(t)
		startRoutedProxy(hub)
		hub.patchTenant(tenant.Name, `{"defaultClass": "routed"}`, `{"defaultClass": null}`)
		g := clientAddressGuide(tenant)

		tenant.kubectl("apply -f examples/client-address.yaml")
		tenant.kubectl("wait service/whoami --for=condition=fairlead.dev/Programmed --timeout=2m")
		g.run("Find out why the address is hidden")

		g.run("Use the PROXY protocol")
		if address := tenant.addressOf("whoami-proxied"); !strings.HasPrefix(address, "10.78.0.") {
			t.Errorf("the Service has the address %s, want one of the routed proxy", address)
		}
	})
}

// clientAddressGuide returns the guide for a cluster, and runs its last section when the test ends.
func clientAddressGuide(e env) guide {
	text, err := os.ReadFile("docs/guides/preserve-client-addresses.md")
	if err != nil {
		e.t.Fatal(err)
	}

	g := guide{env: e, text: string(text), variables: "export KUBECONFIG=" + e.Kubeconfig + "\n"}
	e.t.Cleanup(func() {
		if e.t.Failed() {
			e.t.Log(e.kubectl("describe services,pods | grep -A40 '^Name: *whoami' || true"))
		}
		g.run("Clean up")
	})
	return g
}

// startRoutedProxy serves the class "routed" until the test ends. A router separates its proxy from all Nodes.
func startRoutedProxy(hub env) {
	t := hub.t
	host, disconnect, err := network.AddRoutedHost("routed")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(disconnect)

	dir := t.TempDir()
	kubeconfig := filepath.Join(dir, "kubeconfig")
	token := hub.on(client, "fairlead token create proxy routed --pool routed --kubeconfig "+hub.Kubeconfig)
	if _, err := cluster.Run(t.Context(), host, token, "fairlead", "proxy", "join", "--name=routed", "--kubeconfig="+kubeconfig); err != nil {
		t.Fatal(err)
	}

	// The proxy must outlive the test's context, to confirm the release of its addresses.
	flags := fmt.Sprintf("--name=routed --kubeconfig=%s --state-dir=%s", kubeconfig, filepath.Join(dir, "state"))
	var log strings.Builder
	proxy := host.Command(context.WithoutCancel(t.Context()), strings.Fields("fairlead proxy --pool=routed --http-dataplane=builtin --token-lifetime=720h "+flags)...)
	proxy.Stdout, proxy.Stderr = &log, &log
	if err := proxy.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		err := errors.Join(proxy.Process.Signal(syscall.SIGTERM), proxy.Wait())
		if t.Failed() {
			t.Logf("the routed proxy (%v):\n%s", err, &log)
		}
		hub.on(host, "fairlead proxy decommission --timeout=1s "+flags)
		hub.kubectl("delete proxy routed")
	})

	hub.kubectl("apply %s", routedClass)
	t.Cleanup(func() { hub.deleteWhenUnused("--timeout=1m " + routedClass) })
	hub.eventually("the routed proxy is ready", func() error {
		_, err := shell(client, "kubectl wait proxy/routed --for=condition=Ready --kubeconfig "+hub.Kubeconfig)
		return err
	})
}
