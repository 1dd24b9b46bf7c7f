package credential

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

// Kubeconfig returns a self-contained kubeconfig for token, with the CA of hub. If server is empty,
// it also uses the address of hub. proxy may be nil. A join token is such a kubeconfig in base64.
func Kubeconfig(hub *rest.Config, server string, proxy *url.URL, token Token) ([]byte, error) {
	bundle, err := caBundle(hub)
	if err != nil {
		return nil, fmt.Errorf("reading the hub's CA certificate: %w", err)
	}

	cluster := &clientcmdapi.Cluster{Server: server, CertificateAuthorityData: bundle}
	if server == "" {
		cluster.Server, cluster.TLSServerName = hub.Host, hub.ServerName
	}
	if u, err := url.Parse(cluster.Server); err != nil || u.Scheme != "https" || u.Host == "" {
		return nil, fmt.Errorf("invalid hub address %q; use the form https://HOST:PORT", cluster.Server)
	}
	if hub.Insecure {
		return nil, errors.New("the hub's kubeconfig has insecure-skip-tls-verify; use one with the hub's CA certificate")
	}
	if proxy != nil {
		cluster.ProxyURL = proxy.String()
	}
	return clientcmd.Write(clientcmdapi.Config{
		Clusters: map[string]*clientcmdapi.Cluster{"hub": cluster}, AuthInfos: map[string]*clientcmdapi.AuthInfo{"hub": {Token: token.Text}},
		Contexts: map[string]*clientcmdapi.Context{"hub": {Cluster: "hub", AuthInfo: "hub", Namespace: token.Namespace}}, CurrentContext: "hub",
	})
}

// proxyExtension is the name of the kubeconfig extension that holds a proxySettings.
const proxyExtension = "fairlead.dev/proxy"

// proxySettings tells a joining host how to run its proxy. It grants nothing: the hub's RBAC rules decide
// which pool the proxy can join.
type proxySettings struct {
	Pool string `json:"pool"`
}

// WithProxyPool returns a proxy's kubeconfig with the name of its pool, which ProxyPool reads.
func WithProxyPool(kubeconfig []byte, pool string) ([]byte, error) {
	config, err := clientcmd.Load(kubeconfig)
	if err != nil {
		return nil, err
	}
	settings, err := json.Marshal(proxySettings{Pool: pool})
	if err != nil {
		return nil, err
	}
	config.Extensions[proxyExtension] = &runtime.Unknown{Raw: settings}
	return clientcmd.Write(*config)
}

// ProxyPool returns the pool that WithProxyPool has stored, or "" if there is none.
func ProxyPool(kubeconfig []byte) string {
	config, err := clientcmd.Load(kubeconfig)
	if err != nil {
		return ""
	}
	var settings proxySettings
	if extension, ok := config.Extensions[proxyExtension].(*runtime.Unknown); ok {
		_ = json.Unmarshal(extension.Raw, &settings) // A malformed extension names no pool.
	}
	return settings.Pool
}

// Redeem checks that the hub accepts a join token and that the token is unused, and returns its
// kubeconfig and token. It does not use up the token.
func Redeem(ctx context.Context, joinToken string) ([]byte, Token, error) {
	if strings.TrimSpace(joinToken) == "" {
		return nil, Token{}, errors.New("the join token is empty; check that kubectl fairlead token create has succeeded")
	}

	malformed := errors.New("the join token is malformed; copy the whole output of kubectl fairlead token create")
	kubeconfig, err := base64.StdEncoding.DecodeString(strings.TrimSpace(joinToken))
	if err != nil {
		return nil, Token{}, malformed
	}
	hub, err := clientcmd.RESTConfigFromKubeConfig(kubeconfig)
	if err != nil || hub.ExecProvider != nil || !Parse(hub.BearerToken).IsJoinToken() {
		return nil, Token{}, malformed
	}

	token := Parse(hub.BearerToken)
	err = retryWhileForbidden(ctx, func() error {
		return claim(ctx, hub, token.Join, newNonce(), metav1.UpdateOptions{DryRun: []string{metav1.DryRunAll}})
	})
	return kubeconfig, token, Explain(err, token, hub.Host)
}

// Explain adds the likely cause and fix to the error of a request to the hub. err may be nil.
func Explain(err error, token Token, server string) error {
	const rejoin = "join again with kubectl fairlead join, or with a new token from kubectl fairlead token create"
	var certificate *tls.CertificateVerificationError
	var network *url.Error
	switch {
	case apierrors.IsUnauthorized(err) && !token.Expires.IsZero() && time.Now().After(token.Expires):
		return fmt.Errorf("the hub token expired at %s; %s", token.Expires.UTC().Format(time.RFC3339), rejoin)
	case apierrors.IsUnauthorized(err) && token.IsJoinToken():
		return fmt.Errorf("the hub rejected the join token, which was revoked, was replaced or belongs to another hub; %s", rejoin)
	case apierrors.IsUnauthorized(err):
		return fmt.Errorf("the hub rejected the token, which has expired, was revoked or belongs to another hub; "+
			"unless another cluster has replaced this one, %s", rejoin)
	case errors.As(err, &certificate):
		return fmt.Errorf("the certificate of the hub at %s is not trusted (%w); check the hub's address and CA, and %s", server, certificate.Err, rejoin)
	case errors.As(err, &network):
		return fmt.Errorf("the hub at %s is unreachable (%w); check the network, or join again with another --server or --proxy-url",
			server, network.Err)
	}
	return err
}
