package ingressnginx

import (
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	networkingv1 "k8s.io/api/networking/v1"
)

// tlsEntries returns the entries of spec.tls that apply to a host of the rules of ing.
func tlsEntries(ing *networkingv1.Ingress, host string) []networkingv1.IngressTLS {
	coversHost := func(pattern string) bool { return lb.HostCovers(pattern, lb.OneLabel, host) }

	var found []networkingv1.IngressTLS
	for _, tls := range boundedTLS(ing) {
		if len(tls.Hosts) == 0 || slices.ContainsFunc(tls.Hosts, coversHost) {
			found = append(found, tls)
		}
	}
	return found
}

// usesTLS reports whether a host is meant to be served over HTTPS, even if it has no certificate yet. By
// default, such a host redirects plain HTTP to HTTPS.
func (in Input) usesTLS(host string) bool {
	if in.Hosts[host].tls || certificateFor(in, host) != "" {
		return true
	}
	if host == "" {
		return false
	}

	// An entry without hosts does not apply to the generated name.
	return slices.ContainsFunc(tlsEntries(in.Main, host), func(tls networkingv1.IngressTLS) bool {
		return len(tls.Hosts) > 0 || host != in.Hostname
	})
}

// LacksCertificate reports whether host depends on the default certificate. A neighbor reports the
// problems of its own Secret.
func (in Input) LacksCertificate(host string) bool {
	return certificateFor(in, host) == "" && !in.Hosts[host].withSecret
}

// expectsDefaultCertificate reports whether spec.tls has host, but names no Secret for it. The agent cannot
// see the default certificate, so the hub reports if that is missing. addCertificate reports an unusable Secret.
func (in Input) expectsDefaultCertificate(host string) bool {
	entries := tlsEntries(in.Main, host)
	namesSecret := slices.ContainsFunc(entries, func(tls networkingv1.IngressTLS) bool { return tls.SecretName != "" })
	return host != "" && len(entries) > 0 && !namesSecret && in.usesTLS(host) && in.LacksCertificate(host)
}

// certifies reports whether the certificate in a Secret is valid for host.
func (in Input) certifies(secret, host string) bool {
	return in.CertifiedNames[secret].HasAny(host, routespec.WildcardOver(host))
}

// defaultHSTS is also the default of ingress-nginx.
const defaultHSTS = "max-age=31536000; includeSubDomains"

var hstsPattern = regexp.MustCompile(`^max-age=[0-9]{1,10}(; includeSubDomains)?(; preload)?$`)

// hstsHeader converts the value of Fairlead's HSTS annotation to a Strict-Transport-Security header. "false"
// gives "", which means no header. Any value other than "" and "true" is the header itself.
func hstsHeader(value string) (header string, valid bool) {
	value = strings.TrimSpace(value)
	switch value {
	case "false":
		return "", true
	case "", "true":
		return defaultHSTS, true
	}
	return value, hstsPattern.MatchString(value)
}

// hsts returns the Strict-Transport-Security header for the HTTPS responses of the hosts, or "".
func (t *translation) hsts(in Input) string {
	if header, valid := hstsHeader(in.Main.Annotations[v1alpha1.AnnotationHSTS]); valid {
		return header
	}

	// Browsers remember the header, so the default is not a safe replacement.
	t.problems.Add(feedback.ReasonSettingIgnored,
		"Responses get no HSTS header because the annotation %s is invalid; use %q or a value such as %q",
		v1alpha1.AnnotationHSTS, "false", defaultHSTS)
	return ""
}
