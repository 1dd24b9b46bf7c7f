package migrate

import (
	"strings"
	"testing"
)

func TestCheckReportsNodePortBypassWithoutBlocking(t *testing.T) {
	const (
		host      = "shop.example.com"
		allowList = nginxPrefix + "allowlist-source-range: 192.0.2.0/24"
		password  = nginxPrefix + "auth-type: basic, " + nginxPrefix + "auth-secret: users"
		pods      = ", fairlead.dev/target-type: Pod"
	)
	shop := func(annotations string) string { return ingressYAML("a/shop", annotations, host) }
	web := func(kind string) string { return strings.Replace(serviceYAML("a", "", ""), "LoadBalancer", kind, 1) }
	shared := serviceYAML("b", "fairlead.dev/sharing-namespaces: a", "")

	for _, test := range []struct {
		name, manifests string
		want            State
	}{
		{"allow list", shop(allowList) + web("ClusterIP"), Changes},
		{"password", shop(password) + web("ClusterIP"), Changes},
		{"client certificates of a neighbor", shop(nginxPrefix+"auth-tls-secret: ca"+pods) + ingressYAML("a/other", "", host), Changes},
		{"own node port with Pod targets", shop(password+pods) + web("NodePort"), Changes},
		{"alias of a Service", shop(password) + web("ExternalName\n  externalName: web.b.svc") + shared, Changes},
		{"Pod targets", shop(password+pods) + web("ClusterIP"), Ready},
		{"no restriction", shop("") + web("NodePort"), Ready},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := checkWithController(t, test.manifests)
			wantStates(t, r.Hosts, map[string]State{host: test.want})
			for _, finding := range r.Hosts[0].Findings {
				if !strings.Contains(finding.Message, "node port of Service web") {
					t.Errorf("unexpected finding: %+v", finding)
				}
			}
			if !r.OK {
				t.Error("the check fails")
			}
		})
	}
}

func TestCheckReportsNoNodePortForExternalHost(t *testing.T) {
	restricted := ingressYAML("a/shop", nginxPrefix+"allowlist-source-range: 192.0.2.0/24", "shop.example.com")
	external := strings.Replace(serviceYAML("a", "", ""), "LoadBalancer", "ExternalName\n  externalName: www.example.org", 1)

	findings := Check(readText(t, restricted+external)).Hosts[0].Findings
	if len(findings) != 1 || !strings.Contains(findings[0].Message, "externalHostNamespaces") {
		t.Errorf("got %+v, want only the opt-in for external hosts", findings)
	}
}
