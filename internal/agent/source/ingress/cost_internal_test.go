package ingress

import (
	"fmt"
	"testing"

	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/util/cert"
)

func TestChoosingCertificateDoesNotVisitAllItsNames(t *testing.T) {
	var names []string
	for i := range 1000 {
		names = append(names, fmt.Sprintf("*.N%d.test", i))
	}
	chain, _, err := cert.GenerateSelfSignedCertKey("a.test", nil, names)
	if err != nil {
		t.Fatal(err)
	}
	tls := []networkingv1.IngressTLS{{SecretName: "site", Hosts: []string{"other.test"}}}
	in := ingressnginx.Input{
		Main:           &networkingv1.Ingress{Spec: networkingv1.IngressSpec{TLS: tls}},
		Certificates:   map[string]string{"site": "copy"},
		CertifiedNames: map[string]sets.Set[string]{"site": certifiedNames(chain)},
	}

	for host, want := range map[string]bool{"a.test": true, "a.n999.test": true, "*.n9.test": true, "a.b.n9.test": false, "": false} {
		var got bool
		allocations := testing.AllocsPerRun(10, func() { got = !in.LacksCertificate(host) })
		if got != want || allocations > 100 {
			t.Errorf("%q: got %t with %.0f allocations, want %t with a few", host, got, allocations, want)
		}
	}
}
