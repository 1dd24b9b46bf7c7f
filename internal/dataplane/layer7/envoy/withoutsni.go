package envoy

import (
	"slices"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// Clients without SNI connect to the host for unlisted names. If that has no certificate, they get a filter
// chain of their own. It uses the shared table of the listener's tenant, whose quota it counts toward.
//
// As in ingress-nginx, that chain also serves the hosts without a certificate and the unlisted names, if its
// certificate is self-signed. CDNs and health checks often do not verify certificates.

// generatedCertificate identifies a self-signed certificate that is valid for no hostname.
func generatedCertificate() lb.CertificateID { return lb.CertificateID{Name: "generated"} }

func servesClientsWithoutSNI(l *layer7.Listener, h *lb.Host) bool {
	return l.TLS && h.SharesConnections && h.Tenant == l.ID.Tenant
}

// chainWithoutSNI returns the filter chain for TLS clients that send no server name (SNI), such as health
// checks. It presents the default certificate if a Route asks for that, or else a self-signed one, and routes
// to the hosts of the listener's own tenant. It returns nil if no host serves such clients, the default host
// already has a chain for them, or the certificate is unusable.
func (l *listener) chainWithoutSNI(chains hostChains) *filterChain {
	hosts := l.source.Hosts
	first := slices.IndexFunc(hosts, func(h *lb.Host) bool { return servesClientsWithoutSNI(l.source, h) })
	if first < 0 || hosts[0].Name == "" && chains[hosts[0]] != nil {
		return nil
	}

	certificate := generatedCertificate()
	if l.source.DefaultCertificateWithoutSNI && l.unusable[lb.DefaultCertificate()] == "" {
		certificate = lb.DefaultCertificate()
	}
	if l.unusable[certificate] != "" {
		return nil
	}
	return l.chain(&lb.Host{Tenant: l.source.ID.Tenant, Certificate: certificate, SharesConnections: true, TLS: hosts[first].TLS})
}

// isSelfSigned reports whether c has only the generatedCertificate. c can be nil.
func (c *filterChain) isSelfSigned() bool {
	return c != nil && slices.Equal(c.certificates, []lb.CertificateID{generatedCertificate()})
}

// addGeneratedCertificate adds a self-signed certificate to s.certificates if a host needs one for clients that send
// no server name (SNI). It must follow buildSecrets, which replaces that map.
func (s *session) addGeneratedCertificate(c *layer7.Config) error {
	needed := slices.ContainsFunc(c.Listeners, func(l *layer7.Listener) bool {
		return slices.ContainsFunc(l.Hosts, func(h *lb.Host) bool { return servesClientsWithoutSNI(l, h) })
	})
	if !needed {
		return nil
	}

	if s.generated == nil {
		secret, err := s.selfSignedSecret(secretName(generatedCertificate()))
		if err != nil {
			return err
		}
		s.generated = &certificate{secret: secret}
	}
	s.certificates[generatedCertificate()] = s.generated
	return nil
}
