package ingressnginx

import (
	"net/http"
	"regexp"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	networkingv1 "k8s.io/api/networking/v1"
)

// clientAuthSettings holds the auth-tls annotations.
type clientAuthSettings struct {
	// enabled is true if the Ingress asks for client certificates, even if it is rejected.
	enabled bool
	// secret is NAME or NAMESPACE/NAME. It is empty if the annotations are invalid.
	secret string
	// options lacks the contents of the Secret.
	options v1alpha1.ClientAuth
}

const clientCAAnnotation = "auth-tls-secret"

var errorPagePattern = regexp.MustCompile(`^https?://[!-#%-~]{1,1000}$`)

// parseClientAuth reads the auth-tls annotations, which make the proxies ask clients for TLS certificates. It rejects
// the Ingress if they cannot be enforced, for example without a CA.
func (p *parser) parseClientAuth() {
	secret := p.take(clientCAAnnotation)
	verify := p.take("auth-tls-verify-client")
	subject := p.take("auth-tls-match-cn")
	depth := p.takeInt("auth-tls-verify-depth", intRange{min: 0, max: 99, fallback: 1})
	options := v1alpha1.ClientAuth{
		MaxIntermediates:   int32(max(depth, 1)), // ingress-nginx treats 0 as unset.
		ForwardCertificate: p.takeBool("auth-tls-pass-certificate-to-upstream", false),
		ErrorURL:           p.takeText("auth-tls-error-page", errorPagePattern, "a URL without variables, such as https://example.com/help"),
	}
	if subject == "" && (verify == "off" || (verify == "" && secret == "")) {
		return
	}

	p.clientAuth.enabled = true
	p.rule.ClientAuth = true
	switch verify {
	case "", "on", "off":
		options.Mode = v1alpha1.ClientAuthRequired
	case "optional":
		options.Mode = v1alpha1.ClientAuthOptional
	case "optional_no_ca":
		options.Mode = v1alpha1.ClientAuthUnverified
	default:
		options.Mode = v1alpha1.ClientAuthRequired
		p.ignore("auth-tls-verify-client", `"on", "off", "optional" or "optional_no_ca"`)
	}

	expression, err := p.wrapRegex(".*", subject)
	switch {
	case secret == "":
		p.reject(clientCAAnnotation, "is missing, so clients cannot be verified; set it to a Secret with ca.crt")
		return
	case verify == "off":
		p.reject("auth-tls-match-cn", `needs client certificates; remove it, or set auth-tls-verify-client to "on"`)
		return
	case err != nil:
		p.reject("auth-tls-match-cn", err.Error())
		return
	case subject != "":
		options.Subject = expression.String()
	}
	p.clientAuth.secret = secret
	p.clientAuth.options = options
}

// withClientAuth marks the rules of a host as requiring client certificates, if the Ingress has the auth-tls
// annotations. The setting also protects the paths of other Ingresses on that host, so a host without rules
// gets a 404 rule to carry it. It modifies rules.
func (t *translation) withClientAuth(in Input, plan hostPlan, rules []v1alpha1.RouteRule) []v1alpha1.RouteRule {
	if !t.clientAuth.enabled || plan.redirectTo != "" {
		return rules
	}

	// A host without paths still protects those of other Ingresses.
	if len(rules) == 0 && in.Canary == nil {
		rules = []v1alpha1.RouteRule{{Response: &v1alpha1.Response{StatusCode: http.StatusNotFound}}}
	}
	for i := range rules {
		rules[i].ClientAuth = true
	}
	return rules
}

// clientAuthOf returns the client certificate settings (auth-tls) of ing, so that those of two Ingresses on one host
// can be compared. The name of the Secret includes its namespace.
func clientAuthOf(ing *networkingv1.Ingress) clientAuthSettings {
	p := newParser(ing.Annotations, "auth-tls-")
	if len(p.remaining) == 0 {
		return clientAuthSettings{}
	}

	p.parseClientAuth()
	if key, ok := LocalReference(ing.Namespace, p.clientAuth.secret); ok {
		p.clientAuth.secret = key.String()
	}
	return p.clientAuth
}

// ReportClientAuth warns about the hosts on which client certificates (the auth-tls annotations) do not work as
// the Ingress says: the host lacks TLS, or another Ingress of the host has conflicting settings. It enforces
// nothing.
func (in Input) ReportClientAuth(problems *feedback.Problems) {
	if in.Canary != nil {
		return
	}
	own := clientAuthOf(in.Main)
	differs := func(other clientAuthSettings) bool { return other != own }
	passthrough := in.Hosts.verifiesClients() && parseAnnotations(in.Main.Annotations).passthrough

	var withoutTLS, conflicting, decrypted []string
	hosts := slices.DeleteFunc(RuleHosts(in.Main), in.Access.Denies)
	for _, host := range hosts[:min(len(hosts), maxItems)] { // The others are not served.
		others := in.Hosts[host].clientAuth
		switch {
		case passthrough && len(others) > 0:
			decrypted = append(decrypted, host)
		case own.enabled && slices.ContainsFunc(others, differs):
			conflicting = append(conflicting, host)
		case own.enabled && !in.usesTLS(host) && in.Class.DefaultCertificate == nil:
			withoutTLS = append(withoutTLS, host)
		}
	}

	if len(withoutTLS) > 0 {
		problems.Add(feedback.ReasonInvalidCertificate, "Client certificates need HTTPS, but %s is not in spec.tls; add it", diagnostic.List(withoutTLS, 3))
	}
	if len(conflicting) > 0 {
		problems.Add(feedback.ReasonSettingIgnored, "Another Ingress has different auth-tls annotations for %s. Only one set applies, "+
			"and the paths that it protects less get status 503; use the same annotations in both", diagnostic.List(conflicting, 3))
	}
	if len(decrypted) > 0 {
		problems.Add(feedback.ReasonSettingIgnored, "The annotation %sssl-passthrough has no effect for %s because another Ingress "+
			"asks for client certificates; use another host", Prefix, diagnostic.List(decrypted, 3))
	}
}
