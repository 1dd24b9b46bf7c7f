package layer7

import (
	"crypto/tls"
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestRouteReportsInvalidDefaultCertificate(t *testing.T) {
	const (
		delegated = `{hostnames: [shop.example.com]}`
		expecting = `{hostnames: [shop.example.com], expectsDefaultCertificate: true}`
		invalid   = "InvalidCertificate"
	)
	hub, tenant := lb.DefaultCertificate(), lb.DefaultCertificateOf("a")
	own := lb.CertificateID{Tenant: "a", Name: "own"}

	for name, c := range map[string]struct {
		host               string
		invalid, available lb.CertificateID
		reason, text       string
	}{
		"previous in use":          {delegated, hub, hub, invalid, "uses the previous"},
		"previous lost":            {delegated, hub, lb.CertificateID{}, v1alpha1.ReasonNoCertificate, "fails because the Secret is truncated"},
		"lost and expected":        {expecting, hub, lb.CertificateID{}, v1alpha1.ReasonNoCertificate, "the Secret is truncated"},
		"tenant's previous in use": {delegated, tenant, tenant, invalid, "uses the previous"},
		"tenant's previous lost":   {delegated, tenant, hub, invalid, "uses the hub's"},
		"tenant has its own":       {delegated, hub, tenant, "", ""},
		"another tenant's":         {delegated, lb.DefaultCertificateOf("b"), hub, "", ""},
		"host has its own":         {`{hostnames: [shop.example.com], certificate: own}`, hub, own, "", ""},
		"undelegated":              {`{hostnames: [free.test]}`, hub, hub, "", ""},
	} {
		certificates := map[lb.CertificateID]*Certificate{}
		if c.available.Name != "" {
			leaf := &x509.Certificate{DNSNames: []string{"*.example.com"}, NotAfter: time.Now().AddDate(1, 0, 0)}
			certificates[c.available] = &Certificate{Parsed: &tls.Certificate{Leaf: leaf}}
		}

		_, problems := testCompiler(lb.AllFeatures).compile(compileInput{
			config:          ownAddressHub(t, "["+c.host+"]").Config(),
			certificates:    certificates,
			invalidDefaults: map[lb.CertificateID]string{c.invalid: "the Secret is truncated"},
		})

		var reasons, messages string
		for _, p := range problems {
			if p.Effect == lb.Degraded {
				reasons += p.Reason
				messages += p.Message
			}
		}
		if reasons != c.reason || !strings.Contains(messages, c.text) {
			t.Errorf("%s: got the problems %+v, want %q with %q", name, problems, c.reason, c.text)
		}
	}
}
