package externalcontrolplane

import (
	"strings"
	"testing"

	"k8s.io/client-go/tools/clientcmd"
	clientcmdapi "k8s.io/client-go/tools/clientcmd/api"
)

// sensitive marks kubeconfig values that must not appear in error messages.
const sensitive = "sEcReT"

func kubeconfig(t *testing.T, change func(*clientcmdapi.Config, *clientcmdapi.Cluster, *clientcmdapi.AuthInfo)) []byte {
	t.Helper()
	cfg := clientcmdapi.NewConfig()
	cluster, user := &clientcmdapi.Cluster{Server: "https://api.example.com:6443/sub"}, &clientcmdapi.AuthInfo{Token: sensitive}
	cfg.Clusters["c"], cfg.AuthInfos["u"], cfg.Contexts["x"], cfg.CurrentContext = cluster, user, &clientcmdapi.Context{Cluster: "c", AuthInfo: "u"}, "x"
	if change != nil {
		change(cfg, cluster, user)
	}
	b, err := clientcmd.Write(*cfg)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestParseKubeconfig(t *testing.T) {
	with := func(change func(*clientcmdapi.Cluster, *clientcmdapi.AuthInfo)) []byte {
		return kubeconfig(t, func(_ *clientcmdapi.Config, c *clientcmdapi.Cluster, u *clientcmdapi.AuthInfo) { change(c, u) })
	}
	whole := func(change func(*clientcmdapi.Config)) []byte {
		return kubeconfig(t, func(x *clientcmdapi.Config, _ *clientcmdapi.Cluster, _ *clientcmdapi.AuthInfo) { change(x) })
	}
	for name, c := range map[string]struct {
		kubeconfig []byte
		wantErr    string // A substring of the expected error, or empty if the kubeconfig is valid.
	}{
		"a token": {kubeconfig(t, nil), ""},
		"basic": {with(func(_ *clientcmdapi.Cluster, u *clientcmdapi.AuthInfo) {
			u.Token, u.Username, u.Password = "", "a", sensitive
		}), ""},
		"unused user with token file": {whole(func(x *clientcmdapi.Config) { x.AuthInfos["other"] = &clientcmdapi.AuthInfo{TokenFile: sensitive} }), ""},
		"nothing":                     {nil, "current-context"},
		"garbage":                     {[]byte("\x00" + sensitive), "cannot parse"},
		"a scalar":                    {[]byte("users: " + sensitive), "cannot parse"},
		"no context":                  {whole(func(x *clientcmdapi.Config) { x.CurrentContext = "" }), "current-context"},
		"unknown context":             {whole(func(x *clientcmdapi.Config) { x.CurrentContext = sensitive }), "current-context"},
		"no cluster":                  {whole(func(x *clientcmdapi.Config) { delete(x.Clusters, "c") }), "clusters"},
		"no user":                     {whole(func(x *clientcmdapi.Config) { delete(x.AuthInfos, "u") }), "users"},
		"no server":                   {with(func(c *clientcmdapi.Cluster, _ *clientcmdapi.AuthInfo) { c.Server = "" }), "cluster.server"},
		"plain HTTP":                  {with(func(c *clientcmdapi.Cluster, _ *clientcmdapi.AuthInfo) { c.Server = "http://api.example.com" }), "cluster.server"},
		"no host":                     {with(func(c *clientcmdapi.Cluster, _ *clientcmdapi.AuthInfo) { c.Server = "https://" }), "cluster.server"},
		"invalid URL":                 {with(func(c *clientcmdapi.Cluster, _ *clientcmdapi.AuthInfo) { c.Server = "https://a b" + sensitive }), "cluster.server"},
		"URL too long": {with(func(c *clientcmdapi.Cluster, _ *clientcmdapi.AuthInfo) {
			c.Server = "https://" + strings.Repeat("a", maxServerLength)
		}), "cluster.server"},
		"credentials in URL": {with(func(c *clientcmdapi.Cluster, _ *clientcmdapi.AuthInfo) { c.Server = "https://u:" + sensitive + "@a" }), "cluster.server"},
		"CA file":            {with(func(c *clientcmdapi.Cluster, _ *clientcmdapi.AuthInfo) { c.CertificateAuthority = "/" + sensitive }), "certificate-authority-data"},
		"certificate file": {with(func(_ *clientcmdapi.Cluster, u *clientcmdapi.AuthInfo) {
			u.Token, u.ClientCertificate, u.ClientKeyData = "", "/"+sensitive, []byte(sensitive)
		}), "client-certificate-data"},
		"key file": {with(func(_ *clientcmdapi.Cluster, u *clientcmdapi.AuthInfo) {
			u.Token, u.ClientCertificateData, u.ClientKey = "", []byte(sensitive), "/"+sensitive
		}), "client-key-data"},
		"token file": {with(func(_ *clientcmdapi.Cluster, u *clientcmdapi.AuthInfo) { u.Token, u.TokenFile = "", "/"+sensitive }), "token"},
		"exec plugin": {with(func(_ *clientcmdapi.Cluster, u *clientcmdapi.AuthInfo) {
			u.Exec = &clientcmdapi.ExecConfig{Command: sensitive, APIVersion: "client.authentication.k8s.io/v1", InteractiveMode: clientcmdapi.NeverExecInteractiveMode}
		}), "user.exec"},
		"auth provider": {with(func(_ *clientcmdapi.Cluster, u *clientcmdapi.AuthInfo) {
			u.AuthProvider = &clientcmdapi.AuthProviderConfig{Name: sensitive}
		}), "user.auth-provider"},
		"a proxy":       {with(func(c *clientcmdapi.Cluster, _ *clientcmdapi.AuthInfo) { c.ProxyURL = "http://" + sensitive }), "cluster.proxy-url"},
		"a SOCKS proxy": {with(func(c *clientcmdapi.Cluster, _ *clientcmdapi.AuthInfo) { c.ProxyURL = "socks5://" + sensitive }), "cluster.proxy-url"},
		"insecure TLS":  {with(func(c *clientcmdapi.Cluster, _ *clientcmdapi.AuthInfo) { c.InsecureSkipTLSVerify = true }), "certificate-authority-data"},
		"insecure TLS with CA": {with(func(c *clientcmdapi.Cluster, _ *clientcmdapi.AuthInfo) {
			c.InsecureSkipTLSVerify, c.CertificateAuthorityData = true, []byte(sensitive)
		}), "cluster.insecure-skip-tls-verify"},
		"unused insecure cluster": {whole(func(x *clientcmdapi.Config) {
			x.Clusters["other"] = &clientcmdapi.Cluster{ProxyURL: "http://" + sensitive, InsecureSkipTLSVerify: true}
		}), ""},
		"a certificate without key": {with(func(_ *clientcmdapi.Cluster, u *clientcmdapi.AuthInfo) {
			u.Token, u.ClientCertificateData = "", []byte(sensitive)
		}), "is incomplete"},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, err := parseKubeconfig(c.kubeconfig)
			switch {
			case c.wantErr == "" && err != nil:
				t.Fatal(err)
			case c.wantErr == "":
				if cfg.Host != "https://api.example.com:6443/sub" {
					t.Errorf("unexpected host %s", cfg.Host)
				}
			case err == nil || !strings.Contains(err.Error(), c.wantErr):
				t.Errorf("got error %v, want it to contain %q", err, c.wantErr)
			case strings.Contains(err.Error(), sensitive):
				t.Errorf("error %q leaks kubeconfig content", err)
			}
		})
	}
}

func FuzzKubeconfig(f *testing.F) {
	f.Add([]byte("apiVersion: v1\nkind: Config\ncurrent-context: x\ncontexts: [{name: x, context: {cluster: c, user: u}}]\nclusters: [{name: c, cluster: {server: 'https://a'}}]\nusers: [{name: u, user: {token: t}}]\n"))
	f.Add([]byte("current-context: x\ncontexts: [{name: x, context: {cluster: c, user: u}}]\nclusters: [{name: c, cluster: {server: 'https://a', proxy-url: 'http://b', insecure-skip-tls-verify: true}}]\nusers: [{name: u, user: {token: t}}]\n"))
	f.Add([]byte("{"))
	f.Fuzz(func(t *testing.T, b []byte) {
		cfg, err := parseKubeconfig(b)
		if err == nil && (!strings.HasPrefix(cfg.Host, "https://") || cfg.BearerTokenFile != "" || cfg.CAFile != "" || cfg.CertFile != "" || cfg.KeyFile != "" || cfg.ExecProvider != nil || cfg.Proxy != nil || cfg.Insecure) {
			t.Errorf("%+v", cfg)
		}
	})
}
