//go:build e2e

package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"k8s.io/client-go/util/cert"
)

// TestMigrationFromIngressNginx runs docs/guides/migrate-ingress-nginx.md in a cluster with a blocked host.
// The name of this file places the test before TestIngress.
func TestMigrationFromIngressNginx(t *testing.T) {
	hub, tenant := setup(t)
	serveIngressesWithEnvoy(hub, tenant)
	t.Cleanup(func() { tenant.kubectl("delete --ignore-not-found %s fairlead-nginx", classKinds) })
	g := migrationGuide(tenant, imitateIngressNginx(hub, tenant))

	check, _ := g.firstCommand()
	g.fails(check, "Host blog.example.com: blocked", "Hosts: 0 ready, 1 with changes, 1 blocked")
	g.run("Create the classes")
	if out := g.run("Serve copies"); !strings.HasSuffix(out, "403") {
		t.Error("the copy does not refuse /admin with status 403")
	}

	address := tenant.kubectl("get ingress shop-fairlead -o jsonpath='{.status.loadBalancer.ingress[0].ip}'")
	g.variables += "IP=" + address + "\n"
	g.run("Switch")

	classes := tenant.kubectl(`get ingresses -A -o jsonpath='{range .items[*]}{.metadata.name}={.spec.ingressClassName} {end}'`)
	for _, want := range []string{"shop=fairlead-nginx", "shop-admin=fairlead-nginx", "blog=nginx"} {
		if !strings.Contains(classes, want) || strings.Contains(classes, "-fairlead=") {
			t.Fatalf("got the Ingresses %s, want %s, and no copies", classes, want)
		}
	}
	const status = `curl -s -m 10 -o /dev/null -w '%{http_code} ' --resolve shop.example.com:443:$IP https://shop.example.com`
	if got := tenant.on(client, g.variables+status+"/\n"+status+"/admin"); got != "200 403" {
		t.Errorf("got the statuses %s for / and /admin after the switch, want 200 403", got)
	}
}

// imitateIngressNginx creates a controller and its Ingresses until the test ends. It returns the path of the
// shop's certificate.
func imitateIngressNginx(hub, tenant env) (certificate string) {
	const manifest = "test/real/cluster/testdata/ingress-nginx.yaml"
	t := tenant.t
	chain, key, err := cert.GenerateSelfSignedCertKey("shop.example.com", nil, nil)
	kubetest.Must(t, err)
	certificate = filepath.Join(t.TempDir(), "tls.crt")
	kubetest.Must(t, os.WriteFile(certificate, chain, 0o600))

	ingresses := []string{"shop", "shop-admin", "shop-fairlead", "shop-admin-fairlead"}
	t.Cleanup(func() {
		tenant.kubectl("delete --ignore-not-found --timeout=2m ingress %s", strings.Join(ingresses, " "))
		// Namespaces take several seconds to disappear.
		tenant.kubectl("delete --ignore-not-found --wait=false -f %s", manifest)
		tenant.kubectl("delete --ignore-not-found secret storefront-tls")
	})
	t.Cleanup(func() {
		if t.Failed() {
			logIngressState(hub, tenant, ingresses)
		}
	})
	tenant.kubectl("create secret tls storefront-tls --cert %s --key <(echo '%s')", certificate, key)
	tenant.kubectl("create -f %s", manifest)
	return certificate
}
