//go:build e2e

package cluster_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/traffic"
	"fairlead.dev/fairlead/test/real/cluster"
	"k8s.io/client-go/util/keyutil"
)

// newCertificate generates a certificate. apply writes it to the Secret shop-tls.
func (e env) newCertificate() (apply func(), chain []byte) {
	e.t.Helper()
	// RSA handshakes would need more CPU than Envoy gets while other Pods start.
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	kubetest.Must(e.t, err)
	template := &x509.Certificate{DNSNames: []string{e.Name + ".example.com"}, NotAfter: time.Now().AddDate(1, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	kubetest.Must(e.t, err)
	key, err := keyutil.MarshalPrivateKeyToPEM(private)
	kubetest.Must(e.t, err)
	chain = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	return func() {
		e.kubectl("create secret tls shop-tls --cert <(echo '%s') --key <(echo '%s') --dry-run=client -o yaml | kubectl apply -f -", chain, key)
	}, chain
}

// TestIngress serves both clusters' Ingresses on one address, with Envoy in a Pod. It leaves Envoy
// installed, so it must be the last test.
func TestIngress(t *testing.T) {
	hub, tenant := setup(t)
	node := hub.Nodes[0]
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(hub.kubectl("get routes -A -o jsonpath='{..status}'"), tenant.kubectl("describe ingress"))
			t.Log(hub.kubectl("-n fairlead-hosts logs daemonset/fairlead-envoy --tail=20"))
		}
	})
	hub.on(client, fmt.Sprintf("KUBECONFIG=%s:%s bash test/real/cluster/testdata/ingress.sh", hub.Kubeconfig, tenant.Kubeconfig))

	var shared traffic.Route
	trusted := map[string][]byte{}
	for _, e := range []env{hub, tenant} {
		apply, chain := e.newCertificate()
		apply()
		trusted[e.Name] = chain
		e.kubectl("create ingress shop --class fairlead --rule '%s.example.com/*=shop:80,tls=shop-tls'", e.Name)
		e.kubectl("wait ingress/shop --for=jsonpath='{.status.loadBalancer.ingress[0].ip}' --timeout=2m")
		address := netip.AddrPortFrom(netip.MustParseAddr(e.kubectl("get ingress shop -o jsonpath='{..ingress[0].ip}'")), 443)
		if shared.Address.IsValid() && shared.Address != address {
			t.Fatalf("the Ingresses have the addresses %s and %s, want one", shared.Address, address)
		}
		shared = traffic.Route{Name: "ingress", Address: address, Dial: client.Dial}
		pods := e.kubectl("get pods -l app=web -o name")
		e.eventually(e.Name+" answers", func() error { return e.answers(shared.HTTPS(e.Name+".example.com", chain), pods) })
	}

	// A tenant cannot take another tenant's hostname.
	tenant.kubectl("create ingress thief --class fairlead --rule 'hub.example.com/=shop:80'")
	tenant.eventually("the foreign hostname is reported", func() error {
		return contains("the events", tenant.kubectl("get events --field-selector involvedObject.name=thief"), "HostnameNotAllowed")
	})
	hubRoute, hubPods := shared.HTTPS("hub.example.com", trusted["hub"]), hub.kubectl("get pods -l app=web -o name")
	if err := hub.answers(hubRoute, hubPods); err != nil {
		t.Error(err)
	}

	for args, want := range map[string]string{
		"hostname hub.example.com": "is not delegated to this Tenant",
		"ingress shop --tenant tenant --tenant-kubeconfig " + tenant.Kubeconfig: "Ingress is ready at",
		"loadbalancer ingress -n fairlead-system":                               "3 Routes",
	} {
		out, err := hub.fairlead("explain " + args)
		if t.Log(out); err != nil || !strings.Contains(out, want) {
			t.Errorf("explain %s: got error %v, want output with %q", args, err, want)
		}
	}

	t.Run("HTTP-01", func(t *testing.T) {
		env{t: t}.on(client, fmt.Sprintf("KUBECONFIG=%s ECHO_IMAGE=%s test/real/cluster/testdata/acme.sh acme.tenant.example.com %s",
			tenant.Kubeconfig, cluster.EchoImage, shared.Address.Addr()))
	})

	rotate, renewed := tenant.newCertificate()
	route := shared.HTTPS("tenant.example.com", slices.Concat(trusted["tenant"], renewed))
	report := tenant.measure(route, 4, 1000, func() {
		rotate()
		tenant.eventually("the new certificate is served", func() error {
			strict := shared.HTTPS("tenant.example.com", renewed)
			_, err := strict.Request(t.Context(), "/")
			return err
		})
		tenant.kubectl("delete ingress thief --timeout=1m")
		hub.on(client, "helm --kubeconfig "+hub.Kubeconfig+" upgrade fairlead charts/fairlead -n fairlead --reuse-values --set image=fairlead:next --wait")
	})
	if problem := report.CheckFailures(); problem != "" {
		t.Error(problem)
	}

	// Without the hub, a restarted proxy configures a restarted Envoy from its checkpoint and its
	// cached certificates.
	pods := tenant.kubectl("get pods -l app=web -o name")
	containers := hub.kubectl("-n fairlead-hosts get pods -o jsonpath='{..containerStatuses[0].containerID}'")
	hub.on(node, "nft 'table inet outage { chain in { type filter hook input priority 0; tcp dport 6443 reject with tcp reset; }; }'")
	defer hub.on(node, "nft delete table inet outage")
	bothAnswer := func() error { return errors.Join(tenant.answers(route, pods), hub.answers(hubRoute, hubPods)) }
	if err := bothAnswer(); err != nil {
		t.Error(err)
	}
	for id := range strings.FieldsSeq(containers) {
		hub.on(node, "ctr -n k8s.io tasks kill -s KILL "+strings.TrimPrefix(id, "containerd://"))
	}
	hub.eventually("requests fail without Envoy", func() error {
		if bothAnswer() == nil {
			return errors.New("they succeed")
		}
		return nil
	})
	hub.eventually("both tenants answer again", bothAnswer)
}
