package ingressnginx

// httpsRedirect says which hosts redirect unencrypted requests to HTTPS.
type httpsRedirect int

const (
	redirectNever httpsRedirect = iota
	redirectWithCertificate
	redirectAlways
)

// parseHTTPSRedirect decides when plain HTTP is redirected to HTTPS. As in ingress-nginx, hosts with TLS redirect by
// default, and force-ssl-redirect also covers those without.
func (p *parser) parseHTTPSRedirect() {
	enabled := p.takeBool("ssl-redirect", true)
	forced := p.takeBool("force-ssl-redirect", false)

	switch {
	case forced:
		p.redirect = redirectAlways
	case enabled:
		p.redirect = redirectWithCertificate
	default:
		p.redirect = redirectNever
	}
}

// appliesTo reports whether a host redirects.
func (r httpsRedirect) appliesTo(usesTLS bool) bool {
	return r == redirectAlways || (r == redirectWithCertificate && usesTLS)
}
