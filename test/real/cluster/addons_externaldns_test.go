//go:build long

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
)

const (
	bindKey  = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="
	bindZone = `@ 5 SOA ns admin 1 60 60 600 5
@ 5 NS ns
ns 5 A 127.0.0.1
`
	bindConfig = `options { directory "%s"; pid-file none; session-keyfile none; recursion no; notify no; dnssec-validation no; };
controls {};
key external-dns { algorithm hmac-sha256; secret "%s"; };
zone example.com { type primary; file "zone"; allow-update { key external-dns; }; allow-transfer { key external-dns; }; };
`
)

// TestExternalDNS lets external-dns publish the addresses that Fairlead reports in a tenant cluster.
// hack/thirdparty/addons/README.md describes which parts of external-dns run.
func TestExternalDNS(t *testing.T) {
	tenant := setupAddons(t)
	tenant.startBIND()
	startOnClient(t, "external-dns", addonsDir+"/external-dns",
		"--kubeconfig="+tenant.Kubeconfig,
		"--source=service", "--source=ingress", "--source=gateway-httproute",
		"--domain-filter=example.com", "--policy=sync", "--txt-owner-id=tenant", "--interval=3s",
		"--provider=rfc2136", "--rfc2136-host=127.0.0.1", "--rfc2136-port=53", "--rfc2136-zone=example.com", "--rfc2136-axfr",
		"--rfc2136-tsig-keyname=external-dns", "--rfc2136-tsig-secret-alg=hmac-sha256", "--rfc2136-tsig-secret="+bindKey,
	)
	file := tenant.applyAddonObjects("external-dns.yaml")

	run := func(name string, test func(e env)) {
		t.Run(name, func(t *testing.T) { test(env{tenant.Cluster, t, tenant.hub}) })
	}

	run("Ingress", func(e env) { e.checkPublished("ingress/shop", "shop.example.com", 80) })
	run("Service", func(e env) { e.checkPublished("service/direct", "direct.example.com", 20001) })
	run("HTTPRoute", func(e env) { e.checkPublished("gateway/outlet", "outlet.example.com", 80) })

	run("rejected Ingress", func(e env) {
		e.eventually("the Ingress is rejected", func() error {
			return contains("the events", e.kubectl("get events --field-selector involvedObject.name=rejected"), "IngressRejected")
		})

		// This record shows that external-dns has read the Ingresses since the rejection.
		e.kubectl(`patch ingress shop --type json -p '[{"op": "replace", "path": "/spec/rules/0/host", "value": "moved.example.com"}]'`)
		e.checkPublished("ingress/shop", "moved.example.com", 80)
		kubetest.Must(e.t, resolvesTo(e.t.Context(), "rejected.example.com"))

		e.kubectl("annotate ingress rejected nginx.ingress.kubernetes.io/configuration-snippet-")
		e.checkPublished("ingress/rejected", "rejected.example.com", 80)
	})

	if t.Failed() {
		return
	}

	run("deletion", func(e env) {
		e.kubectl("delete --timeout=2m -f %s", file)
		for _, name := range []string{"shop", "moved", "direct", "outlet", "rejected"} {
			e.eventually(name+" has no record", func() error { return resolvesTo(e.t.Context(), name+".example.com") })
		}
	})
}

// checkPublished waits until host resolves to the address of the object, and its Pods answer there.
func (e env) checkPublished(object, host string, port int) {
	e.t.Helper()
	address := e.waitForAddress(object)
	e.eventually(host+" resolves", func() error { return resolvesTo(e.t.Context(), host, address) })
	e.waitForCurl(client, fmt.Sprintf("--resolve %[1]s:%[2]d:%[3]s http://%[1]s:%[2]d/", host, port, address), echoResponse)
}

// startBIND serves the zone example.com on the client host.
func (e env) startBIND() {
	e.t.Helper()
	dir := e.t.TempDir()
	config := filepath.Join(dir, "named.conf")
	kubetest.Must(e.t, os.WriteFile(config, fmt.Appendf(nil, bindConfig, dir, bindKey), 0o600))
	kubetest.Must(e.t, os.WriteFile(filepath.Join(dir, "zone"), []byte(bindZone), 0o600))

	startOnClient(e.t, "BIND", "named", "-g", "-n1", "-c", config)
	e.eventually("BIND answers", func() error { return resolvesTo(e.t.Context(), "ns.example.com", "127.0.0.1") })
}

// resolvesTo returns an error unless BIND has exactly these addresses for host.
func resolvesTo(ctx context.Context, host string, want ...string) error {
	resolver := net.Resolver{
		PreferGo: true,
		Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return client.Dial(ctx, "tcp", "127.0.0.1:53")
		},
	}
	got, err := resolver.LookupHost(ctx, host+".")

	var dnsErr *net.DNSError
	notFound := errors.As(err, &dnsErr) && dnsErr.IsNotFound
	if err != nil && !notFound {
		return err
	}
	if !slices.Equal(got, want) {
		return fmt.Errorf("%s has the addresses %v, want %v", host, got, want)
	}
	return nil
}
