//go:build long

package cluster_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/real/cluster"
	"k8s.io/client-go/util/cert"
)

const intranetClass = `-f - <<END
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata: {name: intranet}
spec: {ranges: [10.77.0.80-10.77.0.89]}
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata: {name: intranet}
spec:
  proxy: {pool: edge}
  addressPools: [intranet]
  defaults: {drainTimeout: 1s}
END`

// TestMigrateWholeCluster moves an external and an internal controller with the commands of
// docs/guides/migrate-ingress-nginx.md.
func TestMigrateWholeCluster(t *testing.T) {
	hub, tenant := setup(t)
	serveIngressesWithEnvoy(hub, tenant)
	hub.kubectl("apply %s", intranetClass)
	t.Cleanup(func() { hub.deleteWhenUnused("--wait=false " + intranetClass) })
	hub.patchTenant("tenant", `{"internalClass": "intranet"}`, `{"internalClass": null}`)

	stranger := tenant.Nodes[0]
	certificate := imitateTwoControllers(hub, tenant, stranger)
	const contents = `get ingress shop shop-admin payroll -o json | jq -c '.items[] | [(.spec | del(.ingressClassName)),
		(.metadata.annotations // {} | with_entries(select(.key | startswith("nginx"))))]'`
	before := tenant.kubectl(contents)

	g := migrationGuide(tenant, certificate)
	check, lines := g.firstCommand()
	report := tenant.on(client, g.variables+check)
	for _, line := range lines {
		kubetest.Must(t, contains("the report", report, line))
	}
	g.run("Create the classes")
	if out := g.run("Serve copies"); !strings.HasSuffix(out, "403") {
		t.Error("the copy does not refuse /admin with status 403")
	}
	g.run("Switch")
	if after := tenant.kubectl(contents); after != before {
		t.Errorf("the Ingresses changed from %s to %s", before, after)
	}

	roots, err := cert.NewPool(certificate)
	kubetest.Must(t, err)
	external := siteVisit{env: tenant, from: client, roots: roots, address: tenant.waitForAddress("ingress/shop")}
	internal := siteVisit{env: tenant, from: client, roots: roots, address: tenant.waitForAddress("ingress/payroll")}
	if !strings.HasPrefix(internal.address, "10.77.0.8") || strings.HasPrefix(external.address, "10.77.0.8") {
		t.Fatalf("got the internal address %s and the external address %s, want only the first in the intranet", internal.address, external.address)
	}

	checkExternalClass(external, stranger)
	checkInternalClass(internal, stranger)

	// A mistake closes its own class, and no other.
	tenant.kubectl(`patch ingressclassparameters fairlead-internal --type merge -p '{"spec":{"block":{"userAgents":["~("]}}}'`)
	tenant.kubectl("wait ingressclassparameters fairlead-internal --for=condition=Accepted=False --timeout=1m")
	tenant.eventually("the invalid class is closed", func() error { return internal.signedIn().isRefused(payrollURL) })
	kubetest.Must(t, internal.isRefused(payrollURL))
	kubetest.Must(t, external.signedIn().isRefused(payrollURL))
	external.expect(shopURL, "status 200")
}

const (
	shopURL    = "https://shop.example.com/"
	payrollURL = "https://payroll.example.com/"
)

func checkExternalClass(v siteVisit, stranger cluster.Host) {
	t := v.t
	page := v.with("X-Edge", "forged").expect(shopURL+"?large-cookies", "status 200", `"X-Edge":["external"]`,
		"X-Frame-Options: DENY", "Strict-Transport-Security: max-age=600; includeSubDomains; preload")
	if strings.Contains(page, "Set-Cookie") || strings.Contains(page, "Content-Encoding") {
		t.Errorf("the response has a hidden header, or an encoding that the client does not accept: %.500s", page)
	}
	v.expect("http://shop.example.com/cart", "status 308", "Location: "+shopURL+"cart")
	v.expect(shopURL+"admin", "status 403")
	v.with("User-Agent", "ExampleBot").expect(shopURL, "status 403")
	v.with("User-Agent", "Some Crawler/1.0").expect(shopURL, "status 403")
	for _, encoding := range []string{"gzip", "br"} {
		v.with("Accept-Encoding", encoding).expect(shopURL+strings.Repeat("a", 1200), "status 200", "Content-Encoding: "+encoding)
	}

	kubetest.Must(t, v.signedIn().isRefused(payrollURL))
	kubetest.Must(t, v.signedIn().isRefused("http://payroll.example.com/"))

	old := v
	old.maxTLS = tls.VersionTLS12
	if _, err := old.get(shopURL); err == nil {
		t.Error("the external class accepts TLS 1.2")
	}
	v.from = stranger
	v.expect(shopURL, "status 403")
}

func checkInternalClass(v siteVisit, stranger cluster.Host) {
	v.maxTLS = tls.VersionTLS12
	v.expect(payrollURL, "status 401")
	v.expect("http://payroll.example.com/", "status 401")
	page := v.signedIn().expect(payrollURL, "status 200", `"X-Auth-Request-User":["ann"]`)
	if strings.Contains(page, "Strict-Transport-Security") || strings.Contains(page, "X-Frame-Options") {
		v.t.Errorf("the response has a header of the external class: %s", page)
	}

	v.from = stranger
	kubetest.Must(v.t, v.signedIn().isRefused(payrollURL))
}

// imitateTwoControllers creates the objects of the guide until the test ends. The controllers refuse stranger.
// It returns the path of their default certificate.
func imitateTwoControllers(hub, tenant env, stranger cluster.Host) (certificate string) {
	t := tenant.t
	chain, key, err := cert.GenerateSelfSignedCertKey("*.example.com", nil, nil)
	kubetest.Must(t, err)
	certificate = filepath.Join(t.TempDir(), "tls.crt")
	kubetest.Must(t, os.WriteFile(certificate, chain, 0o600))

	manifest := fmt.Sprintf("<(sed 's/CLIENT/%s/; s/STRANGER/%s/' test/real/cluster/testdata/whole-cluster.yaml)", client.IP(), stranger.IP())
	ingresses := []string{"shop", "shop-admin", "payroll", "shop-fairlead", "shop-admin-fairlead", "payroll-fairlead"}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(tenant.kubectl("get %s -o yaml", classKinds))
			logIngressState(hub, tenant, ingresses)
		}
		tenant.kubectl("delete --ignore-not-found --timeout=2m ingress %s", strings.Join(ingresses, " "))
		tenant.kubectl("delete --ignore-not-found %s fairlead-external fairlead-internal", classKinds)
		tenant.kubectl("delete --ignore-not-found --wait=false -f - < %s", manifest)
	})

	tenant.kubectl("create -f - < %s", manifest)
	tenant.kubectl("-n network create secret tls wildcard --cert %s --key <(echo '%s')", certificate, key)
	tenant.kubectl("-n network rollout status deployment/sso --timeout=2m")
	tenant.kubectl("rollout status deployment/site --timeout=2m")
	return certificate
}

// siteVisit sends requests for any host to one address, each on a new connection.
type siteVisit struct {
	env
	from    cluster.Host
	address string
	roots   *x509.CertPool
	maxTLS  uint16
	header  http.Header
}

// with returns a copy that sends only this header.
func (v siteVisit) with(name, value string) siteVisit {
	v.header = http.Header{name: {value}}
	return v
}

func (v siteVisit) signedIn() siteVisit { return v.with("Cookie", "session=ann") }

// get returns the status, the headers and the body as text.
func (v siteVisit) get(url string) (string, error) {
	ctx, cancel := context.WithTimeout(v.t.Context(), 3*time.Second)
	defer cancel()
	transport := &http.Transport{
		DialContext: func(_ context.Context, network, address string) (net.Conn, error) {
			_, port, _ := net.SplitHostPort(address)
			return v.from.Dial(ctx, network, net.JoinHostPort(v.address, port))
		},
		TLSClientConfig:    &tls.Config{RootCAs: v.roots, MaxVersion: v.maxTLS},
		DisableKeepAlives:  true,
		DisableCompression: true,
	}

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	kubetest.Must(v.t, err)
	if v.header != nil {
		request.Header = v.header
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	var text strings.Builder
	fmt.Fprintf(&text, "status %d\n", response.StatusCode)
	kubetest.Must(v.t, response.Header.Write(&text))
	_, err = io.Copy(&text, response.Body)
	return text.String(), err
}

// expect waits for a response with all of texts, and returns it.
func (v siteVisit) expect(url string, texts ...string) (response string) {
	v.t.Helper()
	v.eventually(fmt.Sprintf("%q from %.60s", texts, url), func() error {
		var err error
		response, err = v.get(url)
		for _, text := range texts {
			err = errors.Join(err, contains("the response", response, text))
		}
		return err
	})
	return response
}

// isRefused returns an error if the request reaches a backend. A failed connection is a refusal too.
func (v siteVisit) isRefused(url string) error {
	if response, _ := v.get(url); strings.HasPrefix(response, "status 200") {
		return fmt.Errorf("%s serves %s to %s: %s", v.address, url, v.from.Name(), response)
	}
	return nil
}
