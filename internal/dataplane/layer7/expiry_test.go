package layer7

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestRouteIsWarnedBeforeAndAfterItsCertificateExpires(t *testing.T) {
	const day = 24 * time.Hour
	own := lb.CertificateID{Tenant: "a", Name: "own"}

	for name, c := range map[string]struct {
		id        lb.CertificateID
		validFor  string
		remaining time.Duration
		// nextChange is 0 if the result never changes.
		nextChange time.Duration
		want       string
	}{
		"recent":                   {own, "shop.example.com", 20 * day, 6 * day, ""},
		"overdue":                  {own, "shop.example.com", 10 * day, 10 * day, v1alpha1.ReasonCertificateExpiring},
		"expired":                  {own, "shop.example.com", -day, 0, v1alpha1.ReasonCertificateExpired},
		"default certificate":      {lb.DefaultCertificate(), "*.example.com", -day, 0, v1alpha1.ReasonCertificateExpired},
		"default for another name": {lb.DefaultCertificate(), "other.test", -day, 0, ""},
	} {
		now := time.Now()
		leaf := &x509.Certificate{DNSNames: []string{c.validFor}, NotBefore: now.Add(-90 * day), NotAfter: now.Add(c.remaining)}
		certificates := map[lb.CertificateID]*Certificate{c.id: {Parsed: &tls.Certificate{Leaf: leaf}}}
		hosts := `[{hostnames: [shop.example.com], certificate: own}]`
		if c.id != own {
			hosts = `[{hostnames: [shop.example.com]}]`
		}

		compiler := testCompiler(lb.AllFeatures)
		_, problems := compiler.compile(compileInput{config: ownAddressHub(t, hosts).Config(), certificates: certificates})

		got := ""
		for _, p := range problems {
			if p.Effect == lb.Degraded {
				got += p.Reason
			}
		}
		if got != c.want {
			t.Errorf("%s: got the problems %+v, want %q", name, problems, c.want)
		}

		var wantUntil time.Time
		if c.nextChange != 0 {
			wantUntil = now.Add(c.nextChange)
		}
		if !compiler.validUntil.Equal(wantUntil) {
			t.Errorf("%s: the result is valid until %v, want %v", name, compiler.validUntil, wantUntil)
		}
	}
}

func TestRouteIsWarnedAboutTheIssuerOfItsCertificate(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	issue := func(subject, issuer string, remaining time.Duration) []byte {
		template := &x509.Certificate{Subject: pkix.Name{CommonName: subject}, NotBefore: now.Add(-90 * day), NotAfter: now.Add(remaining)}
		der, err := x509.CreateCertificate(rand.Reader, template, &x509.Certificate{Subject: pkix.Name{CommonName: issuer}}, public, private)
		if err != nil {
			t.Fatal(err)
		}
		return der
	}
	valid, expired := issue("Issuer", "Root", 100*day), issue("Issuer", "Old Root", -day)

	for name, c := range map[string]struct {
		others [][]byte
		want   string
	}{
		"valid":                     {[][]byte{valid}, ""},
		"overdue":                   {[][]byte{issue("Issuer", "Root", day)}, v1alpha1.ReasonCertificateExpiring},
		"expired":                   {[][]byte{expired}, v1alpha1.ReasonCertificateExpired},
		"expired beside a valid":    {[][]byte{expired, valid, expired}, ""},
		"expired cross-signed root": {[][]byte{valid, issue("Root", "Old Root", -day)}, ""},
	} {
		der := issue("shop.example.com", "Issuer", 50*day)
		leaf, _ := x509.ParseCertificate(der)
		parsed := &tls.Certificate{Leaf: leaf, Certificate: append([][]byte{der}, c.others...)}

		_, problems := testCompiler(lb.AllFeatures).compile(compileInput{
			config:       ownAddressHub(t, `[{hostnames: [shop.example.com], certificate: own}]`).Config(),
			certificates: map[lb.CertificateID]*Certificate{{Tenant: "a", Name: "own"}: {Parsed: parsed}},
		})

		got := ""
		for _, p := range problems {
			if p.Effect == lb.Degraded && strings.Contains(p.Message, "intermediate") {
				got += p.Reason
			}
		}
		if got != c.want {
			t.Errorf("%s: got the problems %+v, want %q", name, problems, c.want)
		}
	}
}
