//go:build long

package manager_test

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube/credential"
	"fairlead.dev/fairlead/internal/telemetry/stream"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	certutil "k8s.io/client-go/util/cert"
)

const (
	// relayHost does not resolve, so only the HTTP proxy can reach it.
	relayHost       = "hub.invalid"
	rootCAConfigMap = "kube-root-ca.crt"
)

// servingCA is a CA in PEM, and a certificate that it has issued for relayHost.
type servingCA struct {
	text   string
	issued tls.Certificate
}

func newServingCA(t *testing.T) *servingCA {
	chain, key, err := certutil.GenerateSelfSignedCertKey(relayHost, nil, nil)
	kubetest.Must(t, err)
	issued, err := tls.X509KeyPair(chain, key)
	kubetest.Must(t, err)
	_, ca := pem.Decode(chain)
	return &servingCA{text: string(ca), issued: issued}
}

// tlsRelay terminates TLS in front of an API server, behind an HTTP proxy.
type tlsRelay struct {
	server   *httptest.Server
	proxyURL *url.URL
	ca       atomic.Pointer[servingCA]
	// bundleReads and upgrades count the requests for the CA bundle and for WebSockets.
	bundleReads, upgrades atomic.Int64
}

func startTLSRelay(t *testing.T, api *rest.Config, ca *servingCA) *tlsRelay {
	target, err := url.Parse(api.Host)
	kubetest.Must(t, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.ErrorLog = log.New(io.Discard, "", 0)
	forward.Transport, err = rest.TransportFor(rest.AnonymousClientConfig(api))
	kubetest.Must(t, err)

	r := &tlsRelay{}
	r.ca.Store(ca)
	r.server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if strings.HasSuffix(request.URL.Path, rootCAConfigMap) {
			r.bundleReads.Add(1)
		}
		if request.Header.Get("Upgrade") == "websocket" {
			r.upgrades.Add(1)
		}
		forward.ServeHTTP(w, request)
	}))
	r.server.Config.ErrorLog = forward.ErrorLog
	r.server.EnableHTTP2 = true
	r.server.TLS = &tls.Config{
		NextProtos:     []string{"h2", "http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &r.ca.Load().issued, nil },
	}
	r.server.StartTLS()
	t.Cleanup(r.server.Close)

	proxy := httptest.NewServer(http.HandlerFunc(r.tunnel))
	t.Cleanup(proxy.Close)
	r.proxyURL = &url.URL{Scheme: "http", Host: proxy.Listener.Addr().String(), User: url.UserPassword("user", "secret")}
	return r
}

// tunnel is the HTTP proxy.
func (r *tlsRelay) tunnel(w http.ResponseWriter, request *http.Request) {
	want := "Basic " + base64.StdEncoding.EncodeToString([]byte("user:secret"))
	if request.Method != http.MethodConnect || request.Header.Get("Proxy-Authorization") != want {
		w.WriteHeader(http.StatusProxyAuthRequired)
		return
	}
	downstream, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer downstream.Close()
	upstream, err := net.Dial("tcp", r.server.Listener.Addr().String())
	if err != nil {
		return
	}

	fmt.Fprint(downstream, "HTTP/1.1 200 OK\r\n\r\n")
	go func() {
		defer upstream.Close()
		_, _ = io.Copy(upstream, downstream)
	}()
	_, _ = io.Copy(downstream, upstream)
}

func (r *tlsRelay) serve(ca *servingCA) {
	r.ca.Store(ca)
	r.server.CloseClientConnections()
}

// remoteComponent has the credentials of an agent or a proxy outside the hub.
type remoteComponent struct {
	t     *testing.T
	hub   *kubetest.Cluster
	relay *tlsRelay
	store credential.Store
	// namespace has the component's CA bundle.
	namespace  string
	kubeconfig atomic.Pointer[rest.Config]

	config *rest.Config
	core   corev1client.CoreV1Interface
	stop   func()
}

func (c *remoteComponent) setKubeconfig(text []byte, ca *servingCA) {
	config, err := clientcmd.RESTConfigFromKubeConfig(text)
	kubetest.Must(c.t, err)
	config.CAData = []byte(ca.text)
	config.QPS = -1
	c.kubeconfig.Store(config)
}

func (c *remoteComponent) start() {
	renewer, config := credential.New(c.t.Context(), c.kubeconfig.Load(), credential.Options{
		Load:     func() (*rest.Config, error) { return c.kubeconfig.Load(), nil },
		Store:    c.store,
		Lifetime: credential.MaxLifetime,
		Publish:  func(context.Context, *rest.Config, time.Time) error { return nil },
		Logger:   slog.New(slog.DiscardHandler),
		Interval: 50 * time.Millisecond,
	})
	c.config = config
	c.core = corev1client.NewForConfigOrDie(config)
	c.stop = kubetest.Run(c.t, "renewer", func(ctx context.Context) error {
		renewer.Run(ctx)
		return nil
	})
}

func (c *remoteComponent) bundle() *corev1.ConfigMap {
	return &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: rootCAConfigMap}}
}

// publish changes the hub's CA bundle, and waits until the component has processed it.
func (c *remoteComponent) publish(text string) {
	c.t.Helper()
	kubetest.Update(c.t, c.hub.API, c.bundle(), func(m *corev1.ConfigMap) { m.Data = map[string]string{"ca.crt": text} })
	before := c.relay.bundleReads.Load()
	poll.True(c.t, kubetest.Timeout, "the bundle to be read", func() bool { return c.relay.bundleReads.Load() > before+2 })
}

func (c *remoteComponent) request(ctx context.Context) error {
	_, err := c.core.ConfigMaps(c.namespace).Get(ctx, rootCAConfigMap, metav1.GetOptions{})
	return err
}

func (c *remoteComponent) accepts(ca *servingCA, what string) {
	c.t.Helper()
	c.relay.serve(ca)
	poll.Eventually(c.t, kubetest.Timeout, "a request to succeed with "+what, c.request)
}

func (c *remoteComponent) rejects(ca *servingCA, what string) {
	c.t.Helper()
	poll.Eventually(c.t, kubetest.Timeout, "the condition to name the error for "+what, func(ctx context.Context) error {
		c.relay.serve(ca)
		err := c.request(ctx)
		if err == nil {
			return errors.New("the request succeeded")
		}
		if problem, _, _ := syncer.HubProblem(err, time.Hour); !strings.Contains(problem.Message, "unknown authority") {
			return fmt.Errorf("got %q for %w", problem.Message, err)
		}
		return nil
	})
}

// checkRotation needs a relay that serves the CA old.
func (c *remoteComponent) checkRotation(kubeconfig []byte, old, next, unrelated *servingCA) {
	t := c.t
	c.hub.Ensure(t, c.bundle())
	c.setKubeconfig(kubeconfig, old)
	c.start()
	c.accepts(old, "the kubeconfig's CA")
	if _, err := c.core.ConfigMaps(c.namespace).Update(t.Context(), c.bundle(), metav1.UpdateOptions{}); !apierrors.IsForbidden(err) {
		t.Errorf("writing the bundle: got %v, want Forbidden", err)
	}
	streams, err := stream.NewClient(c.config, stream.Manager)
	kubetest.Must(t, err)

	// A CA that the hub publishes and then starts to serve is rightly learned if the change falls between
	// the read and the probe. A malformed bundle ends the publication, and leaves the trusted CAs as they are.
	c.publish(unrelated.text)
	c.publish("malformed")
	c.rejects(unrelated, "a bundle that did not verify the hub")
	c.accepts(old, "a CA that the hub does not publish")

	c.publish(old.text + next.text)
	c.accepts(next, "a learned CA")
	// No manager runs, so the stream fails at the API server.
	err = streams.Run(t.Context(), stream.Request{Type: stream.TypeProxy, Proxy: "remote"}, nil)
	if c.relay.upgrades.Load() == 0 {
		t.Errorf("the stream did not reach the hub: %v", err)
	}
	c.publish(next.text)
	c.rejects(old, "a retired CA")

	c.stop()
	if token, err := c.store.Load(t.Context()); token == "" {
		t.Errorf("the store has no renewed token: %v", err)
	}
	c.start()
	c.rejects(old, "a retired CA after a restart")
	c.accepts(next, "a learned CA after a restart")

	c.publish("malformed")
	c.accepts(next, "a learned CA and a malformed bundle")
	c.relay.serve(unrelated)
	c.setKubeconfig(kubeconfig, unrelated)
	c.accepts(unrelated, "a changed kubeconfig")
	c.rejects(next, "a CA that was learned with the previous kubeconfig")
}

// TestCARotationBehindHTTPProxy uses one API server as the hub and as the agent's cluster.
func TestCARotationBehindHTTPProxy(t *testing.T) {
	t.Parallel()
	// The test takes the place of the controller root-ca-publisher.
	h := kubetest.StartHub(t, testkit.Options{Name: "hub", Controllers: []string{"serviceaccount", "clusterrole-aggregation"}})
	h.Install(t, rbac.InstallTenant)
	h.Ensure(t, kubetest.Namespace("remote"),
		kubetest.Parse(t, `{apiVersion: v1, kind: ServiceAccount, metadata: {name: fairlead-agent, namespace: remote}}`),
		kubetest.Parse(t, `{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: agent, namespace: remote},
			roleRef: {kind: ClusterRole, name: fairlead-agent}, subjects: [{kind: ServiceAccount, name: fairlead-agent}]}`),
		kubetest.Parse(t, `{apiVersion: v1, kind: Service, metadata: {name: fairlead-manager-traffic, namespace: fairlead-system},
			spec: {clusterIP: None, ports: [{name: traffic, port: 8444}]}}`))
	old, next, unrelated := newServingCA(t), newServingCA(t), newServingCA(t)

	t.Run("agent", func(t *testing.T) {
		relay := startTLSRelay(t, h.RESTConfig(), old)
		token, err := credential.Request(t.Context(), h.RESTConfig(), "remote", v1alpha1.AgentServiceAccount, time.Hour)
		kubetest.Must(t, err)
		kubeconfig, err := credential.Kubeconfig(h.RESTConfig(), "https://"+relayHost, relay.proxyURL, token)
		kubetest.Must(t, err)

		secrets := corev1client.NewForConfigOrDie(h.ConfigFor(t, v1alpha1.SystemNamespace, v1alpha1.AgentServiceAccount))
		c := &remoteComponent{t: t, hub: h, relay: relay, store: credential.Secret{Client: secrets}, namespace: "remote"}
		c.checkRotation(kubeconfig, old, next, unrelated)
	})

	t.Run("proxy", func(t *testing.T) {
		relay := startTLSRelay(t, h.RESTConfig(), old)
		cluster, err := install.Connect(t.Context(), h.RESTConfig())
		kubetest.Must(t, err)
		admin := &install.Hub{
			Cluster:  cluster,
			Server:   "https://" + relayHost,
			ProxyURL: relay.proxyURL.String(),
			Progress: func(string) {},
		}
		token, err := admin.ProxyToken(t.Context(), "remote", "edge", time.Hour)
		kubetest.Must(t, err)

		store := credential.File(filepath.Join(t.TempDir(), "token"))
		c := &remoteComponent{t: t, hub: h, relay: relay, store: store, namespace: v1alpha1.SystemNamespace}
		c.checkRotation(token.Kubeconfig, old, next, unrelated)
	})
}
