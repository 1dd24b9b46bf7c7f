//go:build long

package cluster_test

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// TestQuickStart runs docs/getting-started.md. It needs empty clusters, so it must precede the tests that call setup.
func TestQuickStart(t *testing.T) {
	hub, tenant := setupWith(t, created)
	g := gettingStarted(hub, tenant)

	for _, invalid := range []string{"10.77.0.200-250", "10.77.0.100-10.77.0.99"} {
		g.fails("helm install fairlead charts/fairlead -n fairlead --set image=$IMAGE --set 'addresses={"+invalid+"}'", `invalid address range "`+invalid)
	}
	g.run("Install")
	if err := contains("the response", g.run("Expose a Service"), `"hello-`); err != nil {
		t.Error(err)
	}
	// A join with a wrong address says so, and can be interrupted and repeated.
	hub.on(client, g.variables+`exec 3< <(exec kubectl-fairlead join prod-eu --tenant-context prod-eu --server https://10.77.0.11:1 --timeout 2m 2>&1)
		grep -m1 'the hub at https://10.77.0.11:1 is unreachable' <&3; kill $!`)
	out := g.run("Join a second cluster")
	if err := errors.Join(contains("the response", out, `"hello-`), contains("the check", out, "renewed automatically"),
		contains("the check", out, "the Pod answered a request from this machine"),
		contains("the check", out, "the Pod answered a request from a Pod on the announcing node")); err != nil {
		t.Error(err)
	}
	namespaces := hub.kubectl("get namespaces -o name") + "\n" + tenant.kubectl("get namespaces -o name")
	if strings.Contains(namespaces, "fairlead-check-") {
		t.Errorf("the check left its namespace behind:\n%s", namespaces)
	}

	crd := "crd addresspools.fairlead.dev"
	hub.kubectl(`patch %s --type json -p '[{"op": "remove", "path": "/spec/versions/0/additionalPrinterColumns"}]'`, crd)
	g.variables += "IMAGE=fairlead:next\n"
	ip := tenant.kubectl("get service hello -o jsonpath='{.status.loadBalancer.ingress[0].ip}'")
	route := traffic.Route{Name: "upgrade", Address: netip.AddrPortFrom(netip.MustParseAddr(ip), 80), Dial: client.Dial}
	report := tenant.measure(route, 8, 1000, func() { g.run("Upgrade") })
	if problem := report.CheckFailures(); problem != "" {
		t.Error(problem)
	}
	if err := errors.Join(contains("the CRD", hub.kubectl("get %s -o yaml", crd), "additionalPrinterColumns"),
		contains("the proxy", hub.kubectl("-n fairlead-hosts get pods -o yaml"), "fairlead:next"),
		contains("the agent", tenant.kubectl("-n fairlead-system get pods -o yaml"), "fairlead:next")); err != nil {
		t.Error(err)
	}

	g.fails("kubectl fairlead leave prod-eu --tenant-context prod-eu", "Service default/hello")
	g.expectRefusal("helm uninstall fairlead -n fairlead", "Service default/hello in tenant prod-eu", "Service default/hello in tenant local")
	if _, err := route.Request(t.Context(), "/"); err != nil {
		t.Error(err)
	}

	if hub.checkHostIsClean() == nil {
		t.Error("the proxy's rules are not detected")
	}
	// This Service stands in for a companion that the agent still keeps after its last use.
	for _, e := range []env{hub, tenant} {
		e.kubectl("create service nodeport fairlead-companion --tcp 80")
		e.kubectl(`patch service fairlead-companion -p '{"metadata": {"labels": {%q: "hello"},
			"ownerReferences": [{"apiVersion": "v1", "kind": "Service", "name": "kubernetes", "uid": %q}]}}'`,
			v1alpha1.LabelCompanionOf, e.kubectl("get service kubernetes -o jsonpath='{.metadata.uid}'"))
	}
	if strings.Contains(g.run("Uninstall"), "were kept") {
		t.Error("Helm reports that it kept resources")
	}
	if err := hub.checkHostIsClean(); err != nil {
		t.Error(err)
	}
	expectUninstalled(hub, tenant)
}

// TestProxyRemoval takes the proxy off its node, and puts it back.
func TestProxyRemoval(t *testing.T) {
	hub, tenant := setup(t)
	route := tenant.expose("removal", "")
	hub.kubectl("label node --all fairlead.dev/proxy-pool-")
	hub.kubectl("-n fairlead-hosts wait pod -l app.kubernetes.io/component=proxy --for=delete --timeout=1m")
	if err := errors.Join(hub.checkHostIsClean(), contains("the Proxy", hub.kubectl("get proxies"), "Decommissioned")); err != nil {
		t.Error(err)
	}
	hub.kubectl("label node --all fairlead.dev/proxy-pool=edge")
	tenant.waitForResponses(route)
	hub.eventually("the proxy is no longer drained", func() error {
		return contains("spec.draining", "["+hub.kubectl("get proxies -o jsonpath='{.items[?(@.spec.draining==true)].metadata.name}'")+"]", "[]")
	})

	// The agent chart cannot be removed while it serves a Service.
	g := guide{env: tenant, variables: "export KUBECONFIG=" + tenant.Kubeconfig + "\n"}
	g.expectRefusal("helm uninstall fairlead-agent -n fairlead", "Service default/removal")
}
