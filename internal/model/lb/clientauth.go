package lb

// A client presents its certificate before it names a path, so the ClientAuth of one rule applies to
// all rules of its host, including those of other Routes.

import "strings"

// ACMEChallengePath is the path of HTTP-01 challenges (RFC 8555, section 8.3).
const ACMEChallengePath = "/.well-known/acme-challenge/"

// ClientAuthMode says which clients are served. Each mode allows more than the one before it.
type ClientAuthMode int

const (
	ClientAuthRequired ClientAuthMode = iota
	// ClientAuthOptional refuses only invalid certificates.
	ClientAuthOptional
	ClientAuthUnverified
)

// ClientAuth asks clients for a certificate. See v1alpha1.ClientAuth. The zero value stands for settings
// that cannot be applied. It needs no feature, and closes the host.
type ClientAuth struct {
	// Route is the name of the Route that has the settings.
	Route string
	Mode  ClientAuthMode
	// TrustID is a hash of CABundle, CRL and MaxIntermediates.
	TrustID          string
	CABundle, CRL    string
	MaxIntermediates int

	Subject            string
	ForwardCertificate bool
	ErrorURL           string
}

// Usable reports whether a can verify clients. a can be nil.
func (a *ClientAuth) Usable() bool { return a != nil && a.CABundle != "" }

// RequiresCertificate reports whether a refuses the clients without a certificate. a can be nil.
func (a *ClientAuth) RequiresCertificate() bool {
	return a != nil && (a.Mode == ClientAuthRequired || a.Subject != "")
}

// enforces reports whether a host's settings for client certificates, a, are at least as strict as a rule's own. A
// client presents its certificate before it names a path, so all rules of a host share one setting, and a rule can
// be served only if that setting satisfies it. Both can be nil.
func (a *ClientAuth) enforces(own *ClientAuth) bool {
	switch {
	case a == nil:
		return !own.RequiresCertificate()
	case own == nil:
		return a.Usable()
	}
	sameSubjects := own.Subject == "" || own.Subject == a.Subject
	return a.Usable() && own.Usable() && a.TrustID == own.TrustID && a.Mode <= own.Mode && sameSubjects
}

// clientAuthOf chooses the one setting for client certificates that applies to all rules of a host, or returns nil.
// The first usable setting that requires a certificate wins. The rules must be in the order of their Routes.
func clientAuthOf(h *Host) (chosen *ClientAuth) {
	for _, rule := range h.Rules {
		auth := rule.ClientAuth
		switch {
		case auth == nil || rule.Canary:
		case h.Listener != nil: // The listener decides about the handshake.
			return &ClientAuth{}
		case auth.Usable() && auth.RequiresCertificate():
			return auth
		case chosen == nil || !auth.Usable():
			chosen = auth
		}
	}
	return chosen
}

// applyClientAuth gives all rules of a host the same setting for client certificates, auth, because a client
// presents its certificate before it names a path. A rule that needs another setting refuses its requests. On
// a plain HTTP port, a required certificate becomes a redirect to HTTPS, except for ACME challenges. auth can
// be nil. It modifies the slice, but not the rules.
func (p HTTPPort) applyClientAuth(rules []*Rule, auth *ClientAuth) []*Rule {
	for i, rule := range rules {
		if auth == nil && rule.ClientAuth == nil {
			continue
		}

		applied := *rule
		switch {
		case !p.TLS && rule.servesOnlyChallenges():
			applied.ClientAuth = nil
		case !auth.enforces(rule.ClientAuth):
			applied = *rule.Denied()
		case !p.TLS && auth.RequiresCertificate():
			// The rule loses its destination, so that it also refuses the requests that need no redirect.
			applied = *rule.Denied()
			applied.ClientAuth = auth
			applied.RedirectToHTTPS = true
		default:
			applied.ClientAuth = auth
		}
		rules[i] = &applied
	}
	return rules
}

func (r *Rule) servesOnlyChallenges() bool {
	rewrites := r.RewritePath != "" || r.RewritePrefix != ""
	return !rewrites && r.MatchesOnlyChallenges()
}

// MatchesOnlyChallenges reports whether m matches no path outside ACMEChallengePath.
func (m *Match) MatchesOnlyChallenges() bool {
	return m.PathType != PathRegex && strings.HasPrefix(m.Path+"/", ACMEChallengePath)
}
