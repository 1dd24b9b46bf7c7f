package layer7

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"fmt"

	"fairlead.dev/fairlead/internal/model/lb"
)

// tlsPolicyProblems returns one problem for each Route whose TLS policy does not work as it says.
func tlsPolicyProblems(config *Config, attached map[lb.FrontendID][]lb.Attachment) (problems []lb.Problem) {
	reported := map[lb.ObjectRef]bool{}
	for _, l := range config.Listeners {
		if !l.TLS {
			continue
		}
		for _, a := range attached[l.ID] {
			route := RouteRef(a.Tenant, a.Route.Name)
			if err := config.checkTLSPolicies(l, a); err != nil && !reported[route] {
				reported[route] = true
				problems = append(problems, lb.Problem{Object: route, Effect: lb.Degraded, Reason: "Invalid", Message: err.Error()})
			}
		}
	}
	return problems
}

// checkTLSPolicies returns an error for the Route's owner if the TLS versions and ciphers that a Route asks for do
// not work on l: either an older Route's settings take precedence, or the oldest allowed version cannot be used with
// the certificates.
func (c *Config) checkTLSPolicies(l *Listener, a lb.Attachment) error {
	for _, declared := range a.Route.Listeners {
		if declared.Port != l.ID.Port {
			continue
		}
		var certificates []lb.CertificateID
		for _, name := range declared.Certificates {
			certificates = append(certificates, lb.CertificateID{Tenant: a.Tenant, Name: name})
		}
		if err := c.checkHandshake(declared.Hostname, declared.TLS, certificates); err != nil {
			return err
		}
	}

	for _, v := range a.Route.Hosts {
		if l.ServesGateway() || v.TLS.IsZero() && a.Route.TLS.IsZero() {
			continue
		}
		h := lb.FindHost(l.Hosts, v.Name)
		if h == nil || h.Tenant != a.Tenant || len(h.Passthrough) > 0 {
			continue
		}

		losesOwn := !v.TLS.IsZero() && h.TLS != v.TLS
		losesShared := a.Route.OverridesTLS && h.SharesConnections && h.TLS != a.Route.TLS
		if losesOwn || losesShared {
			return fmt.Errorf("host %s has the TLS versions and ciphers of an older route; give both the same", cmp.Or(h.Name, "*"))
		}
		if err := c.checkHandshake(h.Name, h.TLS, h.Certificates()); err != nil {
			return err
		}
	}
	return nil
}

// checkHandshake returns an error if the oldest TLS version that the policy allows works with none of the
// certificates, for example because all its cipher suites need an RSA key and the certificate has an ECDSA key.
func (c *Config) checkHandshake(host string, policy lb.TLSPolicy, certificates []lb.CertificateID) error {
	var keys []x509.PublicKeyAlgorithm
	for _, id := range certificates {
		certificate := c.Certificates[id]
		if certificate == nil || certificate.Parsed == nil {
			continue
		}
		key := x509.RSA
		if _, isECDSA := certificate.Parsed.PrivateKey.(*ecdsa.PrivateKey); isECDSA {
			key = x509.ECDSA
		}
		keys = append(keys, key)
	}

	oldest, _ := policy.Versions()
	if len(keys) == 0 || policy.CanNegotiate(oldest, keys...) {
		return nil
	}
	return fmt.Errorf("%s fails for host %s because no cipher suite and curve work with that version and an %s certificate; "+
		"add some, or raise the minimum version", tls.VersionName(oldest), cmp.Or(host, "*"), keys[0])
}
