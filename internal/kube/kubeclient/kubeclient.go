// Package kubeclient provides the scheme and client configuration of all Fairlead programs.
package kubeclient

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	controlplanev1 "fairlead.dev/fairlead/api/controlplane/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	infrav1 "fairlead.dev/fairlead/api/infrastructure/v1beta1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/util/version"
	"k8s.io/apimachinery/pkg/runtime"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	gatewayv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// Scheme returns a new scheme with the built-in Kubernetes types, Gateway API and Fairlead's types.
func Scheme() (*runtime.Scheme, error) {
	s := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{
		clientgoscheme.AddToScheme, clusterv1.AddToScheme, controlplanev1.AddToScheme, infrav1.AddToScheme, v1alpha1.AddToScheme, gatewayv1.Install,
		policyv1.AddToScheme, ingressv1.AddToScheme,
	} {
		if err := add(s); err != nil {
			return nil, fmt.Errorf("registering API types: %w", err)
		}
	}
	return s, nil
}

// LoadConfig loads the client configuration from the given file, $KUBECONFIG, ~/.kube/config or the
// in-cluster environment, in that order. component becomes part of the user agent. Client-side rate
// limiting is disabled in favor of API Priority and Fairness.
func LoadConfig(kubeconfig, context, component string) (*rest.Config, error) {
	cfg, _, err := LoadConfigAndNamespace(kubeconfig, context, component)
	return cfg, err
}

// LoadConfigAndNamespace is like LoadConfig but also returns the namespace of the kubeconfig
// context.
func LoadConfigAndNamespace(kubeconfig, context, component string) (*rest.Config, string, error) {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = kubeconfig
	loader := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, &clientcmd.ConfigOverrides{CurrentContext: context})
	cfg, err := loader.ClientConfig()
	if err != nil {
		return nil, "", fmt.Errorf("reading kubeconfig %q: %w", kubeconfig, withoutProxyURL(err, loader))
	}
	namespace, _, err := loader.Namespace()
	if err != nil {
		return nil, "", fmt.Errorf("reading the namespace of kubeconfig %q: %w", kubeconfig, err)
	}
	cfg.UserAgent = "fairlead-" + component + "/" + version.String()
	cfg.QPS, cfg.Burst = -1, -1
	bypassProxyInCluster(cfg)
	return cfg, namespace, nil
}

// bypassProxyInCluster exempts a Pod's own API server from HTTPS_PROXY. Without that variable it changes
// nothing, because clients with a proxy function do not share their connections.
func bypassProxyInCluster(cfg *rest.Config) {
	own := "https://" + net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT"))
	hasProxy := os.Getenv("HTTPS_PROXY") != "" || os.Getenv("https_proxy") != ""
	if hasProxy && cfg.Host == own && cfg.Proxy == nil {
		cfg.Proxy = http.ProxyURL(nil)
	}
}

// withoutProxyURL replaces an error that quotes a proxy-url, which can contain a password.
func withoutProxyURL(err error, loader clientcmd.ClientConfig) error {
	raw, _ := loader.RawConfig() // An unreadable file has no clusters.
	for _, cluster := range raw.Clusters {
		if cluster.ProxyURL != "" && strings.Contains(err.Error(), strconv.Quote(cluster.ProxyURL)) {
			return errors.New("invalid proxy-url; use the form http://[USER:PASSWORD@]HOST:PORT, and percent-encode the password")
		}
	}
	return err
}
