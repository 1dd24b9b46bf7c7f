package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/credential"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// noProxy is the value of Hub.ProxyURL that ignores the proxy in the hub's kubeconfig.
const noProxy = "none"

// annotationServer is on the agent's kubeconfig once the agent has connected through --server. It holds
// the result of serverRecord.
const annotationServer = "fairlead.dev/server"

// serverRecord returns the value of annotationServer. It includes the hub's UID, so that a cluster that
// joins another hub does not keep the previous hub's address.
func (h *Hub) serverRecord(server string) string { return h.UID + " " + server }

// withAgentConnection returns a Hub whose Server and ProxyURL default to those of the cluster's installed agent, so
// that joining again, as for an upgrade, needs neither --server nor --proxy-url. It does not change h, which
// automatic joins share among clusters.
//
// It reuses the server only if rememberServer has recorded it: the user chose it with --server, for
// this same hub, and the agent then connected. A mistyped address or that of another hub is not kept.
func (h *Hub) withAgentConnection(ctx context.Context, cluster *Cluster) (*Hub, error) {
	secret := &corev1.Secret{}
	err := cluster.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: kubeconfigSecret}, secret)
	if client.IgnoreNotFound(err) != nil {
		return nil, fmt.Errorf("reading the agent's kubeconfig: %w", err)
	}

	connection := currentCluster(secret.Data["kubeconfig"])
	if connection == nil {
		return h, nil
	}

	next := *h
	next.ProxyURL = cmp.Or(h.ProxyURL, connection.ProxyURL, noProxy)
	if secret.Annotations[annotationServer] == h.serverRecord(connection.Server) {
		next.Server = cmp.Or(h.Server, connection.Server)
	}
	return &next, nil
}

// rememberServer makes h.Server the default of later joins. Call it only for an address that has worked.
func (h *Hub) rememberServer(ctx context.Context, cluster *Cluster) error {
	if h.Server == "" {
		return nil
	}
	secret := &corev1.Secret{ObjectMeta: inSystemNamespace(kubeconfigSecret)}
	patch := client.MergeFrom(secret.DeepCopy())
	secret.Annotations = map[string]string{annotationServer: h.serverRecord(h.Server)}
	if err := cluster.Patch(ctx, secret, patch); err != nil {
		return fmt.Errorf("recording --server for later joins: %w", err)
	}
	return nil
}

// currentCluster returns nil for an empty or damaged kubeconfig.
func currentCluster(kubeconfig []byte) *clientcmdapi.Cluster {
	config, err := clientcmd.Load(kubeconfig)
	if err != nil {
		return nil
	}
	current := config.Contexts[config.CurrentContext]
	if current == nil {
		return nil
	}
	return config.Clusters[current.Cluster]
}

// httpProxy returns the proxy through which agents and proxies reach the hub, or nil.
func (h *Hub) httpProxy() (*url.URL, error) {
	switch h.ProxyURL {
	case noProxy:
		return nil, nil
	case "":
		return h.inheritedProxy()
	}

	proxy, err := url.Parse(h.ProxyURL)
	if err != nil || proxy.Host == "" || !slices.Contains([]string{"http", "https", "socks5"}, proxy.Scheme) {
		// The parser's error would quote the password.
		return nil, errors.New("invalid --proxy-url; use the form http://[USER:PASSWORD@]HOST:PORT, and percent-encode the password")
	}
	return proxy, nil
}

// inheritedProxy returns the HTTP proxy in the administrator's kubeconfig as the default for a joining agent or
// proxy. It returns nil if --server names another address, or if the proxy is on loopback. It fails if the URL has
// the administrator's credentials, which must not be passed on.
func (h *Hub) inheritedProxy() (*url.URL, error) {
	if h.Server != "" || h.Config.Proxy == nil {
		return nil, nil
	}
	server, err := url.Parse(h.Config.Host)
	if err != nil {
		return nil, err
	}
	proxy, err := h.Config.Proxy(&http.Request{URL: server})
	if err != nil || proxy == nil || isLoopback(proxy.String()) {
		return nil, err
	}
	if proxy.User != nil {
		return nil, errors.New("the proxy-url in the hub's kubeconfig has your credentials, which are not passed on; " +
			"set --proxy-url to a URL for the joining cluster or host, or to " + noProxy)
	}
	return proxy, nil
}

// kubeconfig returns the kubeconfig of an agent or a proxy. For the zero Token, it has no secrets at all,
// so its checksum does not help to guess the proxy's password.
func (h *Hub) kubeconfig(token credential.Token) ([]byte, error) {
	proxy, err := h.httpProxy()
	if err != nil {
		return nil, err
	}
	if proxy != nil && token.Text == "" {
		proxy = &url.URL{Scheme: proxy.Scheme, Host: proxy.Host}
	}
	return credential.Kubeconfig(h.Config, h.Server, proxy, token)
}
