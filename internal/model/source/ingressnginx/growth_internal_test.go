package ingressnginx

import (
	"fmt"
	"strings"
	"testing"

	networkingv1 "k8s.io/api/networking/v1"
)

func TestHeadersThatMultiplyEachOtherAreReported(t *testing.T) {
	for copies, want := range map[int]bool{2: false, 3: true} {
		ing := &networkingv1.Ingress{}
		ing.Spec.DefaultBackend = &networkingv1.IngressBackend{Service: &networkingv1.IngressServiceBackend{Name: "web"}}
		snippet := fmt.Sprintf("proxy_set_header B %s; add_header C %s;", strings.Repeat("$http_a", copies), strings.Repeat("$http_b", copies))
		ing.Annotations = map[string]string{"nginx.ingress.kubernetes.io/configuration-snippet": snippet}

		problems := fmt.Sprint(translateIngress(Input{Main: ing}).problems)
		if got := strings.Contains(problems, "the limit is 256 KiB"); got != want {
			t.Errorf("%d copies: got the problems %s", copies, problems)
		}
	}
}
