//go:build long

package cluster_test

import (
	"strings"
	"testing"
)

// TestTenantCertificate lets cert-manager in the hub get and renew a wildcard certificate for a Tenant, as
// docs/guides/cert-manager-external-dns.md describes.
func TestTenantCertificate(t *testing.T) {
	const (
		bind       = "127.0.0.1:53"
		host       = "shop.tenant.lb.example.com"
		secret     = "fairlead-default-certificate"
		manifest   = "<(sed s/prod-eu/tenant/ examples/cert-manager/tenant-certificate.yaml)"
		agentInHub = "system:serviceaccount:tenant:fairlead-agent"
	)
	tenant := setupAddons(t)
	hub := env{tenant.hub, t, tenant.hub}
	hub.installAddonCRDs()
	hub.startBIND()
	root := hub.startPebbleWithDNS(bind)
	startOnClient(t, "cert-manager", addonsDir+"/cert-manager",
		"--kubeconfig="+hub.Kubeconfig, "--cluster-resource-namespace=default", "--dns01-recursive-nameservers="+bind)
	hub.applyAddonObjects("dns-issuer.yaml", "get clusterissuers,certificates,orders,challenges -A -o wide")

	hub.kubectl(`patch tenant tenant --type merge -p '{"spec": {"hostnames": ["*.tenant.lb.example.com"]}}'`)
	t.Cleanup(func() { hub.kubectl(`patch tenant tenant --type merge -p '{"spec": {"hostnames": null}}'`) })
	tenant.kubectl("create ingress wildcard --class fairlead --rule '%s/*=shop:80,tls'", host)
	t.Cleanup(func() { tenant.kubectl("delete ingress wildcard") })
	site := acmeSite{host: host, address: tenant.waitForAddress("ingress/wildcard"), root: root}
	tenant.eventually("the Ingress lacks a certificate", func() error {
		return contains("the events", tenant.kubectl("get events --field-selector involvedObject.name=wildcard"), "NoCertificate")
	})

	// waitForRevision waits until the proxy serves the current key, in a certificate that Pebble has signed.
	waitForRevision := func(revision int) {
		t.Helper()
		hub.kubectl("-n tenant wait certificate/default --for=jsonpath='{.status.revision}'=%d --timeout=170s", revision)
		hub.kubectl(`-n tenant get secret %s -o jsonpath='{.data.tls\.crt}' | base64 -d | openssl x509 -noout -pubkey >%s.key`, secret, root)
		tenant.waitForCurl(client, "--pinnedpubkey "+root+".key "+site.url("https"), echoResponse)
	}
	hub.kubectl("apply -f %s", manifest)
	t.Cleanup(func() {
		hub.kubectl("delete -f %s", manifest)
		hub.kubectl("-n tenant delete --ignore-not-found secret %s", secret)
	})
	waitForRevision(1)

	// cert-manager issues a new certificate, with a new key, when the names change.
	hub.kubectl(`-n tenant patch certificate default --type json -p '[{"op": "add", "path": "/spec/dnsNames/-", "value": "www.example.com"}]'`)
	waitForRevision(2)

	// The agent may read its RouteCertificates, so no copy of the key must be among them.
	if copies := hub.kubectl("-n tenant get routecertificates -o name --as %s", agentInHub); copies != "" {
		t.Errorf("got the RouteCertificates %s, want none", copies)
	}
	if out, err := hub.tryKubectl("-n tenant get secret " + secret + " --as " + agentInHub); err == nil || !strings.Contains(err.Error()+out, "orbidden") {
		t.Errorf("got %q and the error %v, want the agent to be forbidden to read the key", out, err)
	}
}
