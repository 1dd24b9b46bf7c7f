package ingress

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/translate"
)

const (
	// authCAAnnotation names a Secret with the CA certificates of the server in auth-url.
	// ingress-nginx has no equivalent.
	authCAAnnotation = "fairlead.dev/auth-ca-secret"
	// unverifiable continues a sentence about auth-url with one about authCAAnnotation.
	unverifiable = "cannot be verified: " + authCAAnnotation + " "
)

func authCASecret(annotations map[string]string) string {
	return strings.TrimSpace(annotations[authCAAnnotation])
}

// parseAuthCA must run after parseAuthentication.
func (p *parser) parseAuthCA(secret string) {
	if secret == "" || p.rule.ExternalAuth == nil {
		return
	}

	_, err := netip.ParseAddr(p.auth.host)
	isAddress := err == nil
	if !p.auth.https || isAddress {
		p.reject("auth-url", unverifiable+"needs an HTTPS URL with a fixed DNS name; use a name in the server's certificate")
		return
	}
	p.auth.caSecret = secret
}

// authenticatorTLS returns how to verify the authenticator. If the Secret is unusable, the result is
// nil and p records the refusal.
func (b *builder) authenticatorTLS(ctx context.Context, p *prepared, auth authSettings) (*v1alpha1.BackendTLS, error) {
	const annotation = "auth-url"
	secret, err := b.readCASecret(ctx, p, annotation, b.key.Namespace, auth.caSecret)
	if err != nil {
		return nil, err
	}
	if secret == nil {
		p.refusals[annotation] = unverifiable + p.refusals[annotation]
		return nil, nil
	}

	bundle, invalid := translate.CABundle(string(secret.Data[routing.CAKey]))
	if invalid != nil {
		p.refusals[annotation] = unverifiable + fmt.Sprintf("names Secret %s, whose ca.crt %v", secret.Name, invalid)
		return nil, nil
	}
	if len(bundle) > v1alpha1.MaxCABundle {
		p.refusals[annotation] = unverifiable + "names a Secret whose ca.crt is too large; remove some certificates"
		return nil, nil
	}
	return &v1alpha1.BackendTLS{ServerName: auth.host, CABundle: bundle}, nil
}

func hasUnverifiedAuthenticator(spec *v1alpha1.RouteSpec) bool {
	return slices.ContainsFunc(spec.Backends, func(backend v1alpha1.RouteBackend) bool {
		return backend.Name == authBackend && backend.TLS == nil
	})
}
