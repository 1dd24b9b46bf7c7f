package migrate

import (
	"fmt"
	"strings"
	"testing"
)

func TestCheckSuggestsAndAssumesTunnel(t *testing.T) {
	const (
		host     = "shop.example.com"
		affinity = nginxPrefix + "affinity: cookie"
		password = nginxPrefix + "auth-type: basic, " + nginxPrefix + "auth-secret: users"
	)
	for _, test := range []struct {
		name, annotations, serviceType string
		remains                        bool
	}{
		{"affinity", affinity, "ClusterIP", false},
		{"password", password, "ClusterIP", false},
		{"password and own node port", password, "NodePort", true},
	} {
		t.Run(test.name, func(t *testing.T) {
			web := strings.Replace(serviceYAML("a", "", ""), "LoadBalancer", test.serviceType, 1)
			objects := readText(t, ingressYAML("a/shop", test.annotations, host)+web)
			if got := fmt.Sprint(Check(objects).Hosts[0].Findings); !strings.Contains(got, "--tunnel") {
				t.Errorf("no finding suggests the tunnel: %s", got)
			}

			objects.Tunnel = true
			if got := fmt.Sprint(Check(objects).Hosts[0].Findings); strings.Contains(got, "--tunnel") != test.remains {
				t.Errorf("with a tunnel, got %s; want the finding to remain: %t", got, test.remains)
			}
		})
	}
}
