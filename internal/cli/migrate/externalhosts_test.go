package migrate

import (
	"fmt"
	"strings"
	"testing"
)

func TestCheckReportsOptInForExternalHosts(t *testing.T) {
	const authURL = nginxPrefix + `auth-url: "https://sso.example.com/auth"`
	shop := func(annotations string) string { return ingressYAML("a/shop", annotations, "shop.example.com") }
	alias := strings.Replace(serviceYAML("a", "", ""), "LoadBalancer", "ExternalName\n  externalName: db.example.com", 1)

	for manifests, want := range map[string]bool{
		shop(""):         false,
		shop("") + alias: true,
		shop(authURL):    true,
		shop(authURL) + ingressYAML("a/sso", "", "sso.example.com"):                 false,
		shop(nginxPrefix + `auth-url: "https://$host/auth"`):                        false,
		shop(nginxPrefix + `mirror-target: "https://test.example.com$request_uri"`): true,
	} {
		got := fmt.Sprint(Check(readText(t, manifests)).Hosts)
		if strings.Contains(got, "spec.externalHostNamespaces") != want {
			t.Errorf("got %s for %s, want the opt-in: %t", got, manifests, want)
		}
	}
}
