package ingressnginx

import (
	"net/netip"
	"strings"

	"fairlead.dev/fairlead/internal/model/source/feedback"
	networkingv1 "k8s.io/api/networking/v1"
)

const (
	// AuthCAAnnotation names a Secret with the CA certificates of the server in auth-url.
	// ingress-nginx has no equivalent.
	AuthCAAnnotation = "fairlead.dev/auth-ca-secret"
	// Unverifiable continues a sentence about auth-url with one about AuthCAAnnotation.
	Unverifiable = "cannot be verified: " + AuthCAAnnotation + " "
)

func authCASecret(annotations map[string]string) string {
	return strings.TrimSpace(annotations[AuthCAAnnotation])
}

// parseAuthCA records the Secret whose CA verifies the server in auth-url. It rejects the Ingress if that URL cannot
// be verified, because it lacks HTTPS or a DNS name. It must run after parseAuthentication.
func (p *parser) parseAuthCA(secret string) {
	if secret == "" || p.rule.ExternalAuth == nil {
		return
	}

	_, err := netip.ParseAddr(p.auth.Host)
	isAddress := err == nil
	if !p.auth.https || isAddress {
		p.reject("auth-url", Unverifiable+"needs an HTTPS URL with a fixed DNS name; use a name in the server's certificate")
		return
	}
	p.auth.caSecret = secret
}

// AuthCANamespace returns the namespace in which the CA of the authenticator of ing may be. The cluster's
// administrator chooses that of a class, so it can be in any namespace.
func AuthCANamespace(ing *networkingv1.Ingress) string {
	if namespace, _, ok := strings.Cut(authCASecret(ing.Annotations), "/"); ok && InheritsAuthenticator(ing) {
		return namespace
	}
	return ing.Namespace
}

// ReportUnverifiedAuthenticator warns if n, which are the needs of ing, has an HTTPS authenticator without a CA.
func (n *Needs) ReportUnverifiedAuthenticator(ing *networkingv1.Ingress, problems *feedback.Problems) {
	if !n.Authenticator.https || n.AuthCASecret != "" {
		return
	}

	fix := "set the annotation " + AuthCAAnnotation
	if InheritsAuthenticator(ing) {
		fix = "ask the cluster's administrator for a default " + AuthCAAnnotation + " in the IngressClassParameters"
	}
	problems.Add(feedback.ReasonAuthenticatorNotVerified, "The certificate of the authenticator %s is not verified, "+
		"so an attacker who intercepts its connections can allow any request; %s", n.Authenticator.Host, fix)
}
