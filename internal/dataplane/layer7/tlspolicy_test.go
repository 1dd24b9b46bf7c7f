package layer7

import (
	"crypto/ecdsa"
	"crypto/tls"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestCiphersThatDoNotFitTheCertificateAreReported(t *testing.T) {
	certificates := map[lb.CertificateID]*Certificate{
		{Tenant: "a", Name: "site"}: {Parsed: &tls.Certificate{PrivateKey: &ecdsa.PrivateKey{}}},
	}
	port := lb.HTTPPort{TLS: true, HasCertificate: func(id lb.CertificateID) bool { return certificates[id] != nil }}

	for policy, want := range map[lb.TLSPolicy]int{
		{CipherSuites: "ECDHE-ECDSA-AES128-GCM-SHA256"}:            0,
		{CipherSuites: "ECDHE-RSA-AES128-GCM-SHA256"}:              1,
		{CipherSuites: "AES128-SHA", MinVersion: tls.VersionTLS13}: 0,
	} {
		routes := []lb.Attachment{{Tenant: "a", Route: &lb.Route{TLS: policy, Hosts: []lb.VirtualHost{{Certificate: "site"}}}}}
		l := &Listener{TLS: true, Hosts: lb.MergeHosts(routes, port)}
		config := &Config{Listeners: []*Listener{l}, Certificates: certificates}
		if got := tlsPolicyProblems(config, map[lb.FrontendID][]lb.Attachment{l.ID: routes}); len(got) != want {
			t.Errorf("%+v: got %+v, want %d problems", policy, got, want)
		}
	}
}
