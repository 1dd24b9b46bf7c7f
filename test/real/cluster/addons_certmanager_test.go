//go:build long

package cluster_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"fairlead.dev/fairlead/test/real/cluster"
)

const (
	acmeSolverImage = "test.invalid/acmesolver:1"
	// acmeNameserver is the DNS server that Pebble and cert-manager's self check use.
	acmeNameserver = "127.0.0.1:8053"
	// retryUntilStarted makes curl wait for a server.
	retryUntilStarted = "--retry 60 --retry-delay 1 --retry-connrefused"
	// echoResponse is a part of each response of the Deployment "web".
	echoResponse = `"kubeadm"`
)

// TestCertManager gets certificates from Pebble through HTTP-01 challenges, for hosts that redirect
// to HTTPS and restrict access. hack/thirdparty/addons/README.md describes which parts of cert-manager run.
func TestCertManager(t *testing.T) {
	tenant := setupAddons(t)
	root := tenant.startPebble()
	tenant.startCertManager()

	t.Cleanup(func() {
		tenant.kubectl("delete --ignore-not-found secret basic-tls allowed-tls in-place-tls store-tls ingress-account gateway-account")
	})
	tenant.applyAddonObjects("cert-manager.yaml",
		"get clusterissuers,certificates,certificaterequests,orders -o wide",
		"get challenges -o yaml",
		"describe pods -l acme.cert-manager.io/http01-solver",
		"logs -l acme.cert-manager.io/http01-solver --prefix --tail=10",
	)

	// Pebble connects from the client host, which is not in the allow list.
	allowed := tenant.Nodes[0]
	tenant.kubectl("annotate ingress allowed --overwrite nginx.ingress.kubernetes.io/whitelist-source-range=%s/32", allowed.IP())
	tenant.kubectl("wait clusterissuer --all --for=condition=Ready --timeout=2m")

	// The hosts need their addresses before they have certificates.
	site := func(object, host string) acmeSite {
		s := acmeSite{host: host, address: tenant.waitForAddress(object), root: root}
		tenant.on(client, fmt.Sprintf(`curl -fsS -d '{"host": "%s.", "addresses": ["%s"]}' http://127.0.0.1:8055/add-a`, s.host, s.address))
		return s
	}
	basic := site("ingress/basic", "basic.example.com")
	restricted := site("ingress/allowed", "allowed.example.com")
	inPlace := site("ingress/in-place", "in-place.example.com")
	store := site("gateway/store", "store.example.com")

	run := func(name string, test func(e env)) {
		t.Run(name, func(t *testing.T) { test(env{tenant.Cluster, t, tenant.hub}) })
	}
	checkPassword := func(e env, s acmeSite, secret string) {
		e.t.Helper()
		e.waitForCertificate(client, s, secret, "status 401")
		e.waitForCurl(client, "-u alice:secret "+s.url("https"), echoResponse)
		e.waitForCurl(client, s.url("http"), "status 308 https://"+s.host+"/")
	}

	run("basic authentication", func(e env) { checkPassword(e, basic, "basic-tls") })

	run("edit in place", func(e env) { checkPassword(e, inPlace, "in-place-tls") })

	run("allow list", func(e env) {
		e.waitForCertificate(allowed, restricted, "allowed-tls", echoResponse)
		e.waitForCurl(client, restricted.url("https"), "status 403")
		e.waitForCurl(allowed, restricted.url("http"), "status 308 https://"+restricted.host+"/")
	})

	run("Gateway", func(e env) {
		e.waitForCertificate(client, store, "store-tls", echoResponse)
		e.waitForCurl(client, store.url("http"), "status 301 https://"+store.host+"/")
	})

	if t.Failed() {
		return
	}

	run("second certificate", func(e env) {
		e.kubectl("delete secret basic-tls")
		e.kubectl("wait certificate/basic-tls --for=jsonpath='{.status.revision}'=2 --timeout=170s")
		checkPassword(e, basic, "basic-tls")
	})

	// Fairlead's finalizers must not keep the solvers' objects.
	run("solvers are removed", func(e env) {
		e.eventually("no solver is left", func() error {
			if left := e.kubectl("get pods,services,ingresses,httproutes -o name | grep cm-acme-http-solver || true"); left != "" {
				return fmt.Errorf("found %s", left)
			}
			return nil
		})
	})
}

// acmeSite is a host that gets its certificate from Pebble.
type acmeSite struct {
	host, address string
	// root is the file with Pebble's root certificate.
	root string
}

// url returns curl's arguments for the site's main page.
func (s acmeSite) url(scheme string) string {
	return fmt.Sprintf("--cacert %s --resolve %[2]s:80:%[3]s --resolve %[2]s:443:%[3]s %[4]s://%[2]s/", s.root, s.host, s.address, scheme)
}

// waitForCertificate waits until the site serves a certificate that Pebble has signed for the
// Secret's current key, and its response contains want.
func (e env) waitForCertificate(from cluster.Host, s acmeSite, secret, want string) {
	e.t.Helper()
	e.eventually("Certificate "+secret+" is ready", func() error {
		_, err := e.tryKubectl("wait certificate/" + secret + " --for=condition=Ready --timeout=10s")
		return err
	})

	key := filepath.Join(filepath.Dir(s.root), secret+".pem")
	e.kubectl(`get secret %s -o jsonpath='{.data.tls\.crt}' | base64 -d | openssl x509 -noout -pubkey >%s`, secret, key)
	e.waitForCurl(from, "--pinnedpubkey "+key+" "+s.url("https"), want)
}

// startPebble runs the ACME server and its DNS server on the client host. It returns the file with
// the root certificate.
func (e env) startPebble() (root string) {
	e.t.Helper()
	startOnClient(e.t, "Pebble's DNS server", "pebble-challtestsrv", "-dns01", acmeNameserver, "-management", "127.0.0.1:8055",
		"-defaultIPv4=", "-defaultIPv6=", "-http01=", "-https01=", "-tlsalpn01=")
	e.on(client, "curl -sS "+retryUntilStarted+" http://127.0.0.1:8055/")
	return e.startPebbleWithDNS(acmeNameserver)
}

// startPebbleWithDNS is like startPebble, for a DNS server that is already running.
func (e env) startPebbleWithDNS(nameserver string) (root string) {
	e.t.Helper()
	dir := e.t.TempDir()
	e.on(client, "cd "+dir+`
		openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout api.key -out api.crt \
			-subj /CN=pebble -addext subjectAltName=IP:127.0.0.1
		echo '{"pebble": {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
			"certificate": "api.crt", "privateKey": "api.key", "httpPort": 80}}' >pebble.json`)

	startOnClient(e.t, "Pebble", "env", "-C", dir, "PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "PEBBLE_AUTHZREUSE=0",
		"pebble", "-config", "pebble.json", "-dnsserver", nameserver)

	e.on(client, "cd "+dir+" && curl -fsS "+retryUntilStarted+" --cacert api.crt -o root.crt https://127.0.0.1:15000/roots/0")
	return filepath.Join(dir, "root.crt")
}

// startCertManager runs the controllers on the client host, and loads the solver's image on the nodes.
func (e env) startCertManager() {
	e.t.Helper()
	archive := filepath.Join(e.t.TempDir(), "acmesolver.tar")
	e.on(client, fmt.Sprintf("tar -C %s --mode=755 -c acmesolver | bin/image -o %s -tag %s -entrypoint /acmesolver -user 65532",
		addonsDir, archive, acmeSolverImage))
	for _, node := range e.Nodes {
		e.on(node, "ctr -n k8s.io images import "+archive)
	}

	startOnClient(e.t, "cert-manager", addonsDir+"/cert-manager",
		"--kubeconfig="+e.Kubeconfig,
		"--cluster-resource-namespace=default",
		"--acme-http01-solver-image="+acmeSolverImage,
		"--acme-http01-solver-nameservers="+acmeNameserver,
	)
}
