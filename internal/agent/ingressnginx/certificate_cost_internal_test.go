package ingressnginx

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestNamesOfCertificatesCountTowardTheLimit(t *testing.T) {
	for _, c := range []struct {
		hosts, entries uint16
		names          int
		served         bool
	}{
		{hosts: 200, entries: 200, names: 2, served: true},
		{hosts: 100, entries: 100, names: 100, served: true},
		{hosts: 100, entries: 100, names: 3000},
	} {
		in := costCase{hosts: c.hosts, tls: c.entries}.input()
		in.Leaves = map[string]*x509.Certificate{"site": {DNSNames: slices.Repeat([]string{"www.example.com"}, c.names)}}
		if served := !strings.Contains(fmt.Sprint(Translate(in).Problems), "split it"); served != c.served {
			t.Errorf("%+v: served is %t", c, served)
		}
	}
}
