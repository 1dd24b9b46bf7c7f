package externalcontrolplane

import (
	"errors"
	"fmt"
	"net"
	"net/url"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

// parseKubeconfig returns the client configuration for a kubeconfig. Errors never quote its
// content.
//
// The Secret's author is not trusted, so it rejects settings that would make this process read
// local files, run a program, use a proxy, or send credentials without verified TLS.
func parseKubeconfig(kubeconfig []byte) (*rest.Config, error) {
	file, err := clientcmd.Load(kubeconfig)
	if err != nil {
		return nil, errors.New("cannot parse the kubeconfig: replace it with a valid one")
	}
	current := file.Contexts[file.CurrentContext]
	if current == nil {
		return nil, errors.New("current-context must name one of the kubeconfig's contexts")
	}
	cluster, user := file.Clusters[current.Cluster], file.AuthInfos[current.AuthInfo]
	switch {
	case cluster == nil:
		return nil, errors.New("the current context must name one of the kubeconfig's clusters")
	case user == nil:
		return nil, errors.New("the current context must name one of the kubeconfig's users")
	}
	if err := checkSelfContained(cluster, user); err != nil {
		return nil, err
	}
	if u, err := url.Parse(cluster.Server); err != nil || len(cluster.Server) > maxServerLength || u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" {
		return nil, fmt.Errorf("cluster.server must have the form https://host:port and be at most %d bytes long", maxServerLength)
	}
	cfg, err := clientcmd.NewNonInteractiveClientConfig(*file, file.CurrentContext, &clientcmd.ConfigOverrides{}, nil).ClientConfig()
	if err != nil {
		return nil, errors.New("the cluster or user entry is incomplete: check that the kubeconfig works with kubectl")
	}
	return cfg, nil
}

// UntrustedConfig returns the client configuration in a Cluster's kubeconfig Secret. It refuses
// files, plugins and proxies, and unless allowLocal is true, loopback and link-local addresses.
func UntrustedConfig(kubeconfig []byte, allowLocal bool) (*rest.Config, error) {
	cfg, err := parseKubeconfig(kubeconfig)
	if err == nil && !allowLocal {
		cfg.Dial = (&net.Dialer{Control: refuseLocal}).DialContext
	}
	return cfg, err
}

// checkSelfContained rejects kubeconfig entries that use files, plugins or proxies, or that disable
// TLS verification.
func checkSelfContained(cluster *clientcmdapi.Cluster, user *clientcmdapi.AuthInfo) error {
	switch {
	case cluster.CertificateAuthority != "":
		return errors.New("cluster.certificate-authority is not allowed: embed the file in certificate-authority-data")
	case cluster.ProxyURL != "":
		return errors.New("cluster.proxy-url is not allowed: remove it and use a directly reachable cluster.server")
	case cluster.InsecureSkipTLSVerify:
		return errors.New("cluster.insecure-skip-tls-verify is not allowed: remove it and put the server's CA certificate in certificate-authority-data")
	case user.ClientCertificate != "":
		return errors.New("user.client-certificate is not allowed: embed the file in client-certificate-data")
	case user.ClientKey != "":
		return errors.New("user.client-key is not allowed: embed the file in client-key-data")
	case user.TokenFile != "":
		return errors.New("user.tokenFile is not allowed: put the token in user.token")
	case user.Exec != nil:
		return errors.New("user.exec is not allowed: use a token or a client certificate")
	case user.AuthProvider != nil:
		return errors.New("user.auth-provider is not supported: use a token or a client certificate")
	}
	return nil
}
