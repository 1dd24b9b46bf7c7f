package credential

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	clienttransport "k8s.io/client-go/transport"
	"k8s.io/client-go/util/cert"
)

// rootCAConfigMap is where Kubernetes publishes a cluster's CA bundle, in every namespace.
const rootCAConfigMap = "kube-root-ca.crt"

// trust lists the CAs of the hub, each in PEM. A Store keeps it as JSON.
type trust struct {
	// Origin identifies the CAs in the kubeconfig. Changing them discards what was learned, so that
	// an administrator can withdraw any CA.
	Origin string `json:"origin"`
	// Trusted is empty if the system's CAs apply.
	Trusted []string `json:"trusted"`
	// Published is the last bundle that was accepted from the hub.
	Published []string `json:"published"`
}

// withPublished returns the CAs to trust after the hub has published a bundle, as it does during a CA rotation. CAs
// that the hub has withdrawn are dropped. A CA that it has never published stays, because it can belong to a load
// balancer in front of the hub.
func (t trust) withPublished(bundle []string) trust {
	next := trust{Origin: t.Origin, Trusted: slices.Clone(bundle), Published: bundle}
	for _, ca := range t.Trusted {
		if !slices.Contains(t.Published, ca) && !slices.Contains(bundle, ca) {
			next.Trusted = append(next.Trusted, ca)
		}
	}
	return next
}

// trustOf returns the trust that a kubeconfig gives.
func trustOf(hub *rest.Config) (trust, error) {
	bundle, err := caBundle(hub)
	if err != nil || len(bundle) == 0 {
		return trust{}, err
	}
	cas, err := splitBundle(bundle)
	return trust{Origin: fmt.Sprintf("%x", sha256.Sum256(bundle)), Trusted: cas}, err
}

func caBundle(hub *rest.Config) ([]byte, error) {
	if len(hub.CAData) > 0 || hub.CAFile == "" {
		return hub.CAData, nil
	}
	return os.ReadFile(hub.CAFile)
}

// splitBundle splits a PEM bundle into one PEM string per certificate, so that bundles can be compared CA by CA. It
// returns at least one certificate, or an error.
func splitBundle(bundle []byte) ([]string, error) {
	certificates, err := cert.ParseCertsPEM(bundle)
	if err != nil {
		return nil, err
	}

	var cas []string
	for _, c := range certificates {
		cas = append(cas, string(pem.EncodeToMemory(&pem.Block{Type: cert.CertificateBlockType, Bytes: c.Raw})))
	}
	return cas, nil
}

// connection is the transport of all clients of the hub. Its CAs and its HTTP proxy can change, which
// does not interrupt open watches and streams.
type connection struct {
	store Store
	log   *slog.Logger
	// kubeconfig is the last valid one for the hub's address.
	kubeconfig atomic.Pointer[rest.Config]
	transport  atomic.Pointer[http.RoundTripper]

	// The remaining fields belong to the caller of reload and learn.
	trust trust
	// restored is true once the store was read for trust.Origin.
	restored bool
}

// newConnection returns a connection, and a copy of hub whose clients send all requests through it.
// Those clients then follow changes to the hub's CAs or HTTP proxy without being recreated. The
// connection uses the transport of the first client until the CAs change.
func newConnection(hub *rest.Config, store Store, log *slog.Logger) (*connection, *rest.Config) {
	c := &connection{store: store, log: log}
	c.kubeconfig.Store(hub)

	config := rest.CopyConfig(hub)
	config.Proxy = c.proxy
	config.WrapTransport = clienttransport.Wrappers(func(initial http.RoundTripper) http.RoundTripper {
		c.transport.CompareAndSwap(nil, &initial)
		return c
	}, hub.WrapTransport)
	return c, config
}

// RoundTrip also serves WebSockets, for which net/http opens separate HTTP/1.1 connections.
func (c *connection) RoundTrip(r *http.Request) (*http.Response, error) {
	return c.WrappedRoundTripper().RoundTrip(r)
}

// WrappedRoundTripper gives client-go access to the underlying transport.
func (c *connection) WrappedRoundTripper() http.RoundTripper { return *c.transport.Load() }

func (c *connection) proxy(r *http.Request) (*url.URL, error) {
	if proxy := c.kubeconfig.Load().Proxy; proxy != nil {
		return proxy(r)
	}
	return http.ProxyFromEnvironment(r)
}

// newTransport returns a transport that trusts only cas, and sends no token.
func (c *connection) newTransport(cas []string) (http.RoundTripper, error) {
	hub := c.kubeconfig.Load()
	config := &rest.Config{
		TLSClientConfig:    hub.TLSClientConfig,
		Dial:               hub.Dial,
		Proxy:              c.proxy,
		DisableCompression: hub.DisableCompression,
	}
	config.CAFile = ""
	config.CAData = []byte(strings.Join(cas, ""))
	return rest.TransportFor(config)
}

// use makes new requests to the hub trust the CAs in next. Open watches keep their connections.
func (c *connection) use(next trust) error {
	if !slices.Equal(next.Trusted, c.trust.Trusted) {
		transport, err := c.newTransport(next.Trusted)
		if err != nil {
			return err
		}
		c.transport.Store(&transport)
		c.log.Info("loaded the hub's CA certificates", "count", len(next.Trusted))
	}
	c.trust = next
	return nil
}

// reload applies the CAs and the HTTP proxy of a reread kubeconfig. If an earlier process started from the same CAs
// and saved newer ones from the hub, it uses those, so that a restart after a CA rotation still connects.
func (c *connection) reload(ctx context.Context, hub *rest.Config) error {
	if hub.Host != c.kubeconfig.Load().Host {
		return nil // The clients keep their address until the process restarts.
	}
	next, err := trustOf(hub)
	if err != nil {
		return fmt.Errorf("reading the CA certificates of the hub's kubeconfig: %w", err)
	}
	c.kubeconfig.Store(hub)
	if c.restored && next.Origin == c.trust.Origin {
		return nil
	}

	text, err := c.store.LoadTrust(ctx)
	var saved trust
	if json.Unmarshal([]byte(text), &saved) == nil && saved.Origin == next.Origin && len(saved.Trusted) > 0 {
		next = saved
	}
	err = errors.Join(err, c.use(next))
	c.restored = err == nil
	return err
}

// learn follows a rotation of the hub's CA, so that the kubeconfig needs no manual update. It reads the bundle that
// Kubernetes publishes in namespace, checks that it verifies the hub's certificate, and then trusts and saves it.
func (c *connection) learn(ctx context.Context, hub *rest.Config, namespace string) error {
	if len(c.trust.Trusted) == 0 {
		return nil // A publicly trusted certificate can change its CA without notice.
	}
	if !c.restored {
		return errors.New("the saved CA certificates have not been read yet")
	}
	bundle, err := publishedBundle(ctx, hub, namespace)
	if err != nil || len(bundle) == 0 {
		return err
	}

	if !slices.Equal(bundle, c.trust.Published) {
		err := c.probe(ctx, bundle)
		if _, untrusted := errors.AsType[*tls.CertificateVerificationError](err); untrusted {
			return nil // Another CA signs the certificate at this address.
		}
		if err != nil {
			return err
		}
		if err := c.use(c.trust.withPublished(bundle)); err != nil {
			return err
		}
	}
	return c.save(ctx)
}

// publishedBundle returns the hub's CAs from the ConfigMap kube-root-ca.crt in namespace, or nil if that does not
// exist.
func publishedBundle(ctx context.Context, hub *rest.Config, namespace string) ([]string, error) {
	core, err := corev1client.NewForConfig(hub)
	if err != nil {
		return nil, err
	}
	published, err := core.ConfigMaps(namespace).Get(ctx, rootCAConfigMap, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return splitBundle([]byte(published.Data["ca.crt"]))
}

// probe tests whether cas verify the hub's certificate, before learn switches to them. It opens a new connection,
// because an existing one may have been verified against a previous certificate.
func (c *connection) probe(ctx context.Context, cas []string) error {
	transport, err := c.newTransport(cas)
	if err != nil {
		return err
	}
	server, _, err := rest.DefaultServerUrlFor(c.kubeconfig.Load())
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, server.JoinPath("version").String(), nil)
	if err != nil {
		return err
	}

	request.Close = true
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	return response.Body.Close()
}

// save stores the trusted CAs for the next process, unless the store has them. It reads the store each time, because
// a replica with an older kubeconfig can overwrite it.
func (c *connection) save(ctx context.Context) error {
	text, err := json.Marshal(c.trust)
	if err != nil {
		return err
	}
	saved, err := c.store.LoadTrust(ctx)
	if err != nil || saved == string(text) {
		return err
	}
	return c.store.SaveTrust(ctx, string(text))
}
