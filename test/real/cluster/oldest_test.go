//go:build long

package cluster_test

import (
	"errors"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/real/cluster"
)

// TestOldestVersions follows the guides with the versions of hack/thirdparty/oldest.sh. Each cluster has one node.
// The tests in test/integration/schema check the admission rules, and that older versions are refused.
func TestOldestVersions(t *testing.T) {
	hub, tenant := setupWith(t, func() (c [2]*cluster.Cluster, err error) {
		for i, name := range []string{"hub", "tenant"} {
			c[i], err = network.CreateWith(t.Context(), name, 1, cluster.Options{Release: "bin/oldest/" + name})
			if err != nil {
				return c, err
			}
		}
		return c, nil
	})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(tenant.kubectl("get pods -A; kubectl describe ingresses,gateway-api -A || true"))
			t.Log(tenant.kubectl("-n fairlead-system logs -l app.kubernetes.io/component=agent --tail=40 || true"))
		}
	})
	tenant.kubectl("taint node --all node-role.kubernetes.io/control-plane-")

	g := gettingStarted(hub, tenant)
	g.sectionTimeout = 6 * time.Minute
	// kubectl 1.31 supports both clusters.
	g.variables += "PATH=$PWD/bin/oldest/helm-3.14:$PWD/bin/oldest/kubernetes-1.31:$PATH\n"
	kubetest.Must(t, errors.Join(
		contains("Helm's version", hub.on(client, g.variables+"helm version --short"), "v3.14"),
		contains("the hub's version", hub.kubectl("get --raw /version"), "v1.32."),
		contains("the tenant's version", tenant.kubectl("get --raw /version"), "v1.30.")))

	g.run("Install")
	for _, heading := range []string{"Expose a Service", "Join a second cluster"} {
		kubetest.Must(t, contains("the response", g.run(heading), `"hello-`))
	}
	expectServiceNetworkRefused(hub)

	hub.on(client, g.variables+"kubectl fairlead join prod-eu --tenant-context prod-eu --ingress")
	tenant.expectResponse(tenant.createIngress("hello"), `"hello-`)
	tenant.kubectl("delete ingress hello --timeout=2m")
	serveOldestGateway(tenant)

	g.variables += "IMAGE=fairlead:next\n"
	g.run("Upgrade")
	g.rollBackPastNewerField("fairlead", tenantCRD, "local")
	g.run("Uninstall")
	kubetest.Must(t, hub.checkHostIsClean())
	expectUninstalled(hub, tenant)
}

// expectServiceNetworkRefused adds a target to the Tenant "local", whose ranges cover all addresses. The
// hub has no ServiceCIDRs.
func expectServiceNetworkRefused(hub env) {
	hub.t.Helper()
	const objects = "-n fairlead-local -f test/real/cluster/testdata/oldest/service-network.yaml"
	hub.kubectl("apply %s", objects)
	hub.eventually("the target is refused", func() error {
		status := hub.kubectl("get %s -o jsonpath='{..status}'", objects)
		return errors.Join(contains("the status", status, "TargetNotAllowed"), contains("the status", status, "Service network"))
	})
	hub.kubectl("delete %s --timeout=2m", objects)
}

// serveOldestGateway routes requests to a TLS server in another namespace.
func serveOldestGateway(tenant env) {
	tenant.t.Helper()
	const manifest = "test/real/cluster/testdata/oldest/gateway.yaml"
	tenant.kubectl("apply --server-side -f bin/oldest/gateway-api")
	tenant.kubectl("wait crd --all --for=condition=Established --timeout=1m")
	tenant.kubectl(`create namespace backend
		cd %s
		openssl req -x509 -newkey rsa:2048 -nodes -keyout tls.key -out ca.crt -subj /CN=backend \
			-addext subjectAltName=DNS:backend.example.com
		kubectl -n backend create secret tls certificate --cert ca.crt --key tls.key
		kubectl -n backend create configmap ca --from-file ca.crt`, tenant.t.TempDir())
	tenant.kubectl("apply -f %s", manifest)

	const path = "jsonpath='{.status.addresses[0].value}'"
	tenant.kubectl("wait gateway/shop --for=%s --timeout=2m", path)
	address := tenant.kubectl("get gateway shop -o %s", path)
	tenant.expectResponse(address, "TLS for backend.example.com")

	tenant.kubectl(`-n backend patch backendtlspolicy secure --type merge -p '{"spec": {"validation": {"hostname": "other.example"}}}'`)
	tenant.expectResponse(address, "status 502")
	tenant.kubectl("-n backend delete referencegrant routes")
	tenant.expectResponse(address, "status 500")

	tenant.kubectl("delete -f %s --ignore-not-found --timeout=2m", manifest)
}

// createIngress routes shop.example.com to port 80 of a Service, and returns the Ingress's address.
func (e env) createIngress(service string) string {
	e.t.Helper()
	const path = "jsonpath='{.status.loadBalancer.ingress[0].ip}'"
	e.kubectl("create ingress %s --class fairlead --rule 'shop.example.com/*=%[1]s:80'", service)
	e.kubectl("wait ingress/%s --for=%s --timeout=2m", service, path)
	return e.kubectl("get ingress %s -o %s", service, path)
}

// expectResponse waits until the body or "status CODE" of a response from shop.example.com contains want.
func (e env) expectResponse(address, want string) {
	e.t.Helper()
	e.eventually("a response has "+want, func() error {
		out, err := shell(client, "curl -gsS -m 10 -w 'status %{http_code}' -H 'Host: shop.example.com' 'http://"+address+"'")
		return errors.Join(err, contains("the response", out, want))
	})
}
