package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"fairlead.dev/fairlead/test/bench/report"
	"fairlead.dev/fairlead/test/framework/testkit"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// envoyTLS starts the filter chain of a handwritten configuration. Its parameters are the files of the
// certificate and the key.
const envoyTLS = `- transport_socket:
        name: tls
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext
          common_tls_context:
            alpn_protocols: [h2, http/1.1]
            tls_certificates: [{certificate_chain: {filename: %s}, private_key: {filename: %s}}]
      filters:`

// traefikRoutes has the parameters hostname, servers, certificate and key.
const traefikRoutes = `http:
  routers: {web: {rule: 'Host("%s")', service: web, tls: {}}}
  services: {web: {loadBalancer: {servers: [%s]}}}
tls: {certificates: [{certFile: %s, keyFile: %s}]}
`

// defaultNginx has the parameters path prefix, servers, port, certificate and key. It runs in one
// process, so that all of its CPU time is counted. It enables TLS 1.3, which the other proxies use, and
// keeps client connections open, because h2load does not reopen those of HTTP/2.
//
// Each request opens an upstream connection. That does not exhaust the ephemeral ports: a sample
// lasts one second, after which Linux reuses a loopback port in TIME_WAIT (tcp_tw_reuse=2).
const defaultNginx = `daemon off; master_process off; pid %[1]s.pid; events {}
http {
  access_log %[1]s-access.log;
  keepalive_requests 1000000;
  upstream web { %[2]s }
  server {
    listen 127.0.0.1:%[3]d ssl http2;
    ssl_protocols TLSv1.2 TLSv1.3;
    ssl_certificate %[4]s;
    ssl_certificate_key %[5]s;
    location / { proxy_pass http://web; }
  }
}`

// tunedNginx has the same parameters as defaultNginx.
const tunedNginx = `daemon off; master_process off; pid %s.pid; events {}
http {
  access_log off;
  keepalive_requests 1000000;
  upstream web { %s keepalive 128; }
  server {
    listen 127.0.0.1:%d ssl http2;
    ssl_protocols TLSv1.2 TLSv1.3;
    ssl_certificate %s;
    ssl_certificate_key %s;
    proxy_http_version 1.1;
    proxy_set_header Connection "";
    proxy_set_header Host $host;
    proxy_set_header X-Forwarded-For $remote_addr;
    proxy_set_header X-Forwarded-Host $host;
    proxy_set_header X-Forwarded-Proto $scheme;
    proxy_set_header X-Real-IP $remote_addr;
    location / { proxy_pass http://web; }
  }
}`

// peerHost is the hostname of the proxies that Fairlead does not configure.
const peerHost = "peer.example.com"

// keyFiles holds the paths of a certificate and its key.
type keyFiles struct{ certificate, key string }

// tls compares the shared TLS listener with a handwritten Envoy, Contour, Traefik and nginx. All have one host
// with an ECDSA certificate. Only Contour and nginx with its defaults write an access log.
func (b *bench) tls() {
	b.start("tls")
	b.startBackend(1)
	must(b.addHTTPSHost(0))
	own := &variant{
		url:     httpsURL(b.address().String(), httpsPort),
		host:    hostname(routeName(0)),
		process: b.envoy,
		proxy:   b.Proxies[0].Process,
	}

	pair := value(newKeyPair(peerHost))
	files := keyFiles{
		certificate: b.write("peer.crt", string(pair[v1.TLSCertKey])),
		key:         b.write("peer.key", string(pair[v1.TLSPrivateKeyKey])),
	}
	byHand := b.startHandwrittenTLS(files)
	peers := []*variant{
		byHand,
		b.startContourTLS(pair),
		b.startTraefik("Traefik", 9002, files),
		b.startTraefik("Traefik with fastProxy", 9004, files, "--experimental.fastProxy"),
		b.startNginxProxy("nginx with its defaults", 9005, files, defaultNginx),
		b.startNginxProxy("tuned nginx", 9003, files, tunedNginx),
	}

	for _, protocol := range protocols {
		variants := []*variant{own.overHTTPS(protocol)}
		for _, peer := range peers {
			variants = append(variants, peer.overHTTPS(protocol))
		}
		b.sampleInRounds(variants)

		for i, peer := range variants[1:] {
			var bounds report.Bounds
			if peers[i] == byHand {
				bounds = sharedTLSRateBounds[protocol]
			}
			name := fmt.Sprintf("requests per CPU second over %s, relative to %s", protocol, peer.name)
			b.addRatio(name, variants[0].rates, peer.rates, "requests", bounds)
		}
	}
}

func httpsURL(host string, port int) string {
	return fmt.Sprintf("https://%s:%d/catalog/shoes?page=2", host, port)
}

// startContourTLS serves peerHost with the given data of a Secret.
func (b *bench) startContourTLS(pair map[string][]byte) *variant {
	must(testkit.Create(b.ctx, b.Hub.RESTConfig(), os.DirFS(binary("contour/crd"))))
	b.addContourServices(1)
	meta := metav1.ObjectMeta{Namespace: v1.NamespaceDefault, Name: "peer"}
	must(b.Hub.API.Create(b.ctx, &v1.Secret{ObjectMeta: meta, Type: v1.SecretTypeTLS, Data: pair}))
	must(b.apply(b.Hub, `{apiVersion: projectcontour.io/v1, kind: HTTPProxy, metadata: {name: peer},
  spec: {virtualhost: {fqdn: %s, tls: {secretName: peer}}, routes: [{services: [{name: static-0, port: 80}]}]}}`, peerHost))

	processes := b.runContour(b.Hub, "--envoy-service-https-address=127.0.0.1", "--envoy-service-https-port=9443")
	return &variant{name: "Contour", url: httpsURL("127.0.0.1", 9443), host: peerHost, process: processes[1], proxy: processes[0]}
}

func (b *bench) startHandwrittenTLS(files keyFiles) *variant {
	// Contour's Envoy has its admin listener on port 9001. Two Envoys can bind the same port, and then share
	// its connections without an error.
	const port = 9006
	config := strings.Replace(handwritten, "- filters:", fmt.Sprintf(envoyTLS, files.certificate, files.key), 1)
	v := b.startHandwritten("Envoy by hand, with TLS", config, port, "", peerHost)
	v.url = httpsURL("127.0.0.1", port)
	return v
}

func (b *bench) startTraefik(name string, port int, files keyFiles, flags ...string) *variant {
	routes := fmt.Sprintf(traefikRoutes, peerHost, b.formatEndpoints(`{url: "http://%s:%d"},`), files.certificate, files.key)
	id := fmt.Sprint("traefik-", port)
	flags = append(flags,
		"--global.checkNewVersion=false",
		fmt.Sprint("--entryPoints.web.address=127.0.0.1:", port),
		"--providers.file.watch=false",
		"--providers.file.filename="+b.write(id+".yaml", routes))
	process := b.background(id, binary("traefik"), flags...)
	return &variant{name: name, url: httpsURL("127.0.0.1", port), host: peerHost, process: process}
}

func (b *bench) startNginxProxy(name string, port int, files keyFiles, format string) *variant {
	id := fmt.Sprint("nginx-", port)
	servers := b.formatEndpoints("server %s:%d;")
	config := fmt.Sprintf(format, filepath.Join(b.Dir, id), servers, port, files.certificate, files.key)
	process := b.background(id, value(exec.LookPath("nginx")), "-e", "stderr", "-c", b.write(id+".conf", config))
	return &variant{name: name, url: httpsURL("127.0.0.1", port), host: peerHost, process: process}
}

// formatEndpoints repeats format for the address of each Node and the first node port.
func (b *bench) formatEndpoints(format string) string {
	var text strings.Builder
	for _, node := range b.tenant.Nodes() {
		fmt.Fprintf(&text, format, node.Address, firstNodePort)
	}
	return text.String()
}
