package migrate

import (
	"cmp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
)

var (
	tlsVersions = map[string]v1alpha1.TLSVersion{"TLSv1": "1.0", "TLSv1.1": "1.1", "TLSv1.2": "1.2", "TLSv1.3": "1.3"}
	curveNames  = map[string]string{
		"x25519": "X25519", "prime256v1": "P-256", "secp256r1": "P-256", "secp384r1": "P-384", "secp521r1": "P-521",
	}
)

// translateHSTS carries ingress-nginx's settings for the Strict-Transport-Security header over to the class, unless
// they are the defaults.
func (c *class) translateHSTS() {
	const defaultAge = "31536000"
	header := "max-age=" + cmp.Or(c.controller.value("hsts-max-age"), defaultAge)
	if c.boolean("hsts-include-subdomains", true) {
		header += "; includeSubDomains"
	}
	if c.boolean("hsts-preload", false) {
		header += "; preload"
	}

	enabled := c.boolean("hsts", true)
	if enabled && header == "max-age="+defaultAge+"; includeSubDomains" {
		return
	}

	// Browsers remember the header, so it stays off if its value is invalid.
	setEntry(&c.spec.DefaultAnnotations, v1alpha1.AnnotationHSTS, "false")
	if enabled {
		c.translate("hsts-max-age", func(s *classSpec) { s.DefaultAnnotations[v1alpha1.AnnotationHSTS] = header })
	}
}

func (c *class) translateTLS() {
	c.translateCiphers()
	c.translateCurves()
	c.translateTLSVersions()
}

// translateTLSVersions converts ingress-nginx's list ssl-protocols to the minimum and maximum TLS version of the
// class.
func (c *class) translateTLSVersions() {
	const key = "ssl-protocols"
	if err := checkSubstituted(c.controller.value(key)); err != nil {
		c.loseRestriction("The class lacks %s: %v", key, err)
	}

	var versions []v1alpha1.TLSVersion
	for _, name := range strings.Fields(c.controller.value(key)) {
		if version, ok := tlsVersions[name]; ok {
			versions = append(versions, version)
		}
	}
	if len(versions) == 0 {
		return
	}

	switch oldest := slices.Min(versions); oldest {
	case "1.2":
	case "1.3":
		c.restrict(key, func(s *classSpec) {
			ensure(&s.TLS).MinVersion = oldest
			s.TLS.CipherSuites = nil
		})
	default:
		// The default ciphers of ingress-nginx need TLS 1.2.
		if c.controller.value("ssl-ciphers") != "" {
			c.translate(key, func(s *classSpec) { ensure(&s.TLS).MinVersion = oldest })
		}
	}
	if newest := slices.Max(versions); newest != "1.3" {
		c.translate(key, func(s *classSpec) { ensure(&s.TLS).MaxVersion = newest })
	}
}

// translateCiphers carries ingress-nginx's ssl-ciphers over to the class, and reports the ciphers that Fairlead
// lacks. The list has no effect if only TLS 1.3 is enabled.
func (c *class) translateCiphers() {
	const key = "ssl-ciphers"
	if c.controller.value("ssl-protocols") == "TLSv1.3" {
		return
	}

	suites, unsupported, ok := ingressnginx.ParseCipherList(c.controller.value(key))
	if !ok {
		c.report(Changes, "%s is an OpenSSL expression, so the class has the default ciphers; "+
			"list the names that openssl ciphers prints for it in spec.tls.cipherSuites", key)
		return
	}
	c.reportNotOffered(key, unsupported)
	if len(suites) > 0 {
		c.translate(key, func(s *classSpec) { ensure(&s.TLS).CipherSuites = suites })
	}
}

// translateCurves carries ingress-nginx's ssl-ecdh-curve over to the class, converting OpenSSL's names, and reports
// the curves that Fairlead lacks.
func (c *class) translateCurves() {
	const key = "ssl-ecdh-curve"
	var curves, unsupported []string
	for name := range strings.SplitSeq(c.controller.value(key), ":") {
		curve := cmp.Or(curveNames[name], name)
		switch {
		case name == "", name == "auto", slices.Contains(curves, curve):
		case slices.Contains(lb.Curves(), curve):
			curves = append(curves, curve)
		default:
			unsupported = append(unsupported, name)
		}
	}
	c.reportNotOffered(key, unsupported)
	if len(curves) > 0 {
		c.translate(key, func(s *classSpec) { ensure(&s.TLS).Curves = curves })
	}
}

func (c *class) reportNotOffered(key string, names []string) {
	if len(names) > 0 {
		c.report(Changes, "Fairlead does not offer %s from %s; update the clients that support nothing else", diagnostic.List(names, 5), key)
	}
}
