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

// withPublished returns the trust after the hub has published a bundle. A CA that it has never
// published stays, because it can belong to a load balancer in front of the hub.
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

// splitBundle returns at least one certificate, or an error.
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

// newConnection returns a connection, and a copy of hub that uses it.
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

// reload applies the CAs and the proxy of a kubeconfig, and what an earlier process has learned.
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

// learn follows and saves the CA bundle that the hub publishes in a namespace.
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

// publishedBundle returns nil if the hub publishes no CAs.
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

// probe connects to the hub with only the given CAs. An open connection could show a previous certificate.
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

// save compares with the store each time, because a replica with an older kubeconfig can overwrite it.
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
