package install

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/kube/credential"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

func TestKubeconfigChoosesHTTPProxy(t *testing.T) {
	const plain, withPassword = "http://proxy:3128", "http://user:secret@proxy:3128"
	for name, c := range map[string]struct {
		own, flag, server, want string
		fails                   bool
	}{
		"inherited":                    {own: plain, want: plain},
		"flag":                         {own: plain, flag: withPassword, want: withPassword},
		"disabled":                     {own: plain, flag: noProxy},
		"another server":               {own: plain, server: "https://other"},
		"the administrator's tunnel":   {own: "socks5://localhost:1080"},
		"the administrator's password": {own: withPassword, fails: true},
		"malformed":                    {own: plain, flag: "http://user:secret/@proxy", fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			config := &rest.Config{Host: "https://hub", Proxy: func(*http.Request) (*url.URL, error) { return url.Parse(c.own) }}
			h := &Hub{Cluster: &Cluster{Config: config}, Server: c.server, ProxyURL: c.flag}
			if public, _ := h.kubeconfig(credential.Token{}); strings.Contains(string(public), "secret") {
				t.Error("the checksum depends on the password")
			}

			text, err := h.kubeconfig(credential.Token{Text: "token"})
			if (err != nil) != c.fails || (err != nil && strings.Contains(err.Error(), "secret")) {
				t.Fatalf("got error %v; want one without the password: %t", err, c.fails)
			}
			if c.fails {
				return
			}
			written, err := clientcmd.Load(text)
			if err != nil {
				t.Fatal(err)
			}
			if got := written.Clusters["hub"].ProxyURL; got != c.want {
				t.Errorf("got proxy-url %q, want %q", got, c.want)
			}
		})
	}
}
