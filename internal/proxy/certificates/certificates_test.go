package certificates

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"github.com/prometheus/client_golang/prometheus"
)

func TestInvalidDefaultCertificateIsReportedUntilItIsCorrected(t *testing.T) {
	signer, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	template := &x509.Certificate{DNSNames: []string{"*.example.com"}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, signer.Public(), signer)
	if err != nil {
		t.Fatal(err)
	}
	chain, key := lb.EncodeCertificate(&tls.Certificate{Certificate: [][]byte{der}, PrivateKey: signer})

	for _, id := range []lb.CertificateID{lb.DefaultCertificate(), lb.DefaultCertificateOf("prod")} {
		var served map[lb.CertificateID]*layer7.Certificate
		var invalid map[lb.CertificateID]string
		s := &Source{o: Options{
			Set:                func(c map[lb.CertificateID]*layer7.Certificate) { served = c },
			SetInvalidDefaults: func(causes map[lb.CertificateID]string) { invalid = causes },
			Logger:             slog.New(slog.DiscardHandler),
			Expiry:             NewExpiryMetrics(prometheus.NewRegistry()),
		}}
		valid := []pair{{ID: id, Chain: chain, Key: key}}
		damaged := []pair{{ID: id, Chain: chain[:100], Key: key, Secret: "hub/default"}}

		for _, step := range []struct {
			name                    string
			hub                     []pair
			wantServed, wantInvalid bool
		}{
			{name: "damaged at the start", hub: damaged, wantInvalid: true},
			{name: "corrected", hub: valid, wantServed: true},
			{name: "damaged renewal", hub: damaged, wantServed: true, wantInvalid: true},
			{name: "reverted", hub: valid, wantServed: true},
			{name: "damaged again", hub: damaged, wantServed: true, wantInvalid: true},
			{name: "deleted"},
		} {
			s.updateCertificates(step.hub, true)
			if (served[id] != nil) != step.wantServed || strings.Contains(invalid[id], "hub/default is invalid (certificate 1") != step.wantInvalid {
				t.Errorf("%s, %s: got served: %t, and the cause %q", id.Name, step.name, served[id] != nil, invalid[id])
			}
		}
	}
}
