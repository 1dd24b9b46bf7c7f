//go:build long

package capi_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net"
	"path/filepath"
	"strings"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// powerDNS is the address of the DNS server for example.com.
const powerDNS = "127.0.0.1:5300"

// acmeAuthority is Pebble, an ACME server.
type acmeAuthority struct {
	roots *x509.CertPool
}

// startACME runs PowerDNS, Pebble and cert-manager, and creates the DNSZone of the example with its issuer.
func (l *lab) startACME() *acmeAuthority {
	l.t.Helper()
	l.write("pdns.conf", fmt.Sprintf("launch=gsqlite3\ngsqlite3-database=%s/pdns.db\nsocket-dir=%[1]s\nlocal-address=%s\n"+
		"api=yes\napi-key=key\nwebserver-port=8053\ndnsupdate=yes\n"+
		"security-poll-suffix=\ncache-ttl=0\nquery-cache-ttl=0\nnegquery-cache-ttl=0\n", l.dir, powerDNS))
	l.write("pebble.json", `{"pebble": {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
		"certificate": "pebble.crt", "privateKey": "pebble.key"}}`)
	l.sh(`cd "$HOME"
		sqlite3 pdns.db </usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql
		pdnsutil --config-dir=. create-zone example.com ns.example.com
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout pebble.key -out pebble.crt \
			-subj /CN=pebble -addext subjectAltName=IP:127.0.0.1`)
	l.sh(`kubectl apply --server-side -k config/rbac/dns
		kubectl apply --server-side -f bin/addons/crd
		kubectl wait crd --all --for=condition=Established
		kubectl -n fairlead-system create secret generic fairlead-dns --from-literal=powerdns=key`)

	kubetest.StartProcess(l.t, testkit.Command{Name: "PowerDNS", Path: "pdns_server", Args: []string{"--config-dir=" + l.dir}})
	kubetest.StartProcess(l.t, testkit.Command{
		Name: "Pebble", Path: "pebble", Dir: l.dir,
		Args: []string{"-config", "pebble.json", "-dnsserver", powerDNS},
		Env:  []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0"},
	})
	kubetest.StartProcess(l.t, testkit.Command{
		Name: "cert-manager", Path: filepath.Join(root(l.t), "bin", "addons", "cert-manager"),
		Args: []string{"--kubeconfig=" + l.Kubeconfig(), "--cluster-resource-namespace=default", "--dns01-recursive-nameservers=" + powerDNS},
	})

	authority := &acmeAuthority{roots: x509.NewCertPool()}
	authority.roots.AppendCertsFromPEM([]byte(l.sh(
		`curl -fs --retry 60 --retry-delay 1 --retry-connrefused --cacert "$HOME/pebble.crt" https://127.0.0.1:15000/roots/0`)))

	l.apply(fmt.Sprintf(`apiVersion: cert-manager.io/v1
kind: ClusterIssuer
metadata: {name: internal-acme}
spec:
  acme:
    server: https://127.0.0.1:14000/dir
    caBundle: %s
    privateKeySecretRef: {name: acme-account}
    solvers: [{dns01: {rfc2136: {nameserver: %q}}}]`, base64.StdEncoding.EncodeToString([]byte(l.sh(`cat "$HOME/pebble.crt"`))), powerDNS))
	zone, _, _ := strings.Cut(l.read("examples/dns/powerdns.yaml"), "\n---")
	l.apply(strings.ReplaceAll(zone, "pdns.example.com:8081", "127.0.0.1:8053"))
	l.sh("kubectl wait dnszone example --for=condition=Ready --timeout=1m")
	return authority
}

// verify resolves a name with PowerDNS, connects to the API server there, and returns its certificate. That
// must come from the authority.
func (a *acmeAuthority) verify(l *lab, host string) *x509.Certificate {
	l.t.Helper()
	toPowerDNS := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, network, powerDNS)
	}
	dialer := &net.Dialer{Timeout: requestTimeout, Resolver: &net.Resolver{PreferGo: true, Dial: toPowerDNS}}

	conn, err := tls.DialWithDialer(dialer, "tcp", net.JoinHostPort(host, "6443"), &tls.Config{RootCAs: a.roots})
	kubetest.Must(l.t, err)
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0]
}
