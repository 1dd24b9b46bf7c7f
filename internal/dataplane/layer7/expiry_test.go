package layer7

import (
	"crypto/tls"
	"crypto/x509"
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
