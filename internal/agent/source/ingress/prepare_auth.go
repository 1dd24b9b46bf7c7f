package ingress

import (
	"context"
	"fmt"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/secretcopy"
	"fairlead.dev/fairlead/internal/model/translate"
)

// preparePasswords copies the password file that the annotation auth-secret names to a RouteCertificate, for basic
// authentication. If the Secret is unusable, it records the cause in p.Refusals and deletes the previous copy.
func (b *builder) preparePasswords(ctx context.Context, p *ingressnginx.Prepared, namespace string, needs *ingressnginx.Needs) error {
	if needs.PasswordSecret == "" {
		return nil
	}
	key, ok := ingressnginx.LocalReference(namespace, needs.PasswordSecret)
	if !ok {
		p.Refusals["auth-secret"] = ingressnginx.OtherNamespace("auth-secret")
		return nil
	}

	p.Credentials = hubname.IngressPasswords(key.Namespace, key.Name, needs.PasswordsAreMap)
	secret, err := b.readSecret(ctx, key)
	if err != nil {
		return err
	}
	current, err := syncer.Get[*v1alpha1.RouteCertificate](ctx, b.hub, b.HubKey(p.Credentials))
	if err != nil {
		return err
	}

	origin := hubname.OriginFor(kindSecret, key)
	desired, invalid := secretcopy.Passwords(b.ClusterID, p.Credentials, origin, secret, needs.PasswordsAreMap)
	if invalid != nil {
		p.Refusals["auth-secret"] = fmt.Sprintf("names Secret %s, which %v", key.Name, invalid)
		if current != nil {
			// The previous passwords must stop working even if the hub rejects the Route.
			b.set.Dependencies = append(b.set.Dependencies, syncer.Change{Current: current})
		}
		return nil
	}

	p.CredentialsVersion = secretcopy.PasswordsVersion(b.ClusterID, secret)
	b.set.Dependencies = append(b.set.Dependencies, syncer.Change{Desired: desired, Current: current})
	return nil
}

// prepareExternalAuth finds the server that the annotation auth-url names, which approves or denies each request. If
// the URL uses the request's own host, it only checks that an Ingress can answer there. A canary reuses the backend
// in mainRoute, the Route of its main Ingress, which may be nil.
func (b *builder) prepareExternalAuth(
	ctx context.Context, p *ingressnginx.Prepared, mainRoute *v1alpha1.Route, needs *ingressnginx.Needs,
) error {
	if needs.ExternalAuth == nil {
		return nil
	}

	onRequestHost := needs.Authenticator.Host == ""
	switch {
	case onRequestHost && ingressnginx.IsCanary(b.ingress):
		return nil
	case onRequestHost:
		return b.checkOwnHosts(ctx)
	case ingressnginx.IsCanary(b.ingress):
		p.BorrowAuthenticator(mainRoute, needs.ExternalAuth.Host)
		return nil
	}
	return b.prepareAuthenticator(ctx, p, needs)
}

// prepareAuthenticator records in p how proxies reach the host in auth-url: through the rules of an Ingress that
// serves that host, or else as an extra backend. If the host or its CA Secret cannot be used, it records the cause in
// p.Refusals.
func (b *builder) prepareAuthenticator(ctx context.Context, p *ingressnginx.Prepared, needs *ingressnginx.Needs) error {
	byRule, err := b.servedByIngress(ctx, needs.Authenticator.Host)
	if err != nil {
		return err
	}
	if byRule && needs.AuthCASecret != "" {
		p.Refusals["auth-url"] = ingressnginx.Unverifiable + "does not apply to the host of an Ingress; " +
			"remove it, and verify the backend of that Ingress with proxy-ssl-verify"
		return nil
	}
	if byRule {
		p.AuthByRule = true
		return nil
	}

	backend, problem, err := b.resolveHost(ctx, ingressnginx.AuthBackend, needs.Authenticator.Host, needs.Authenticator.Port)
	if err != nil {
		return err
	}
	if problem != "" {
		p.Refusals["auth-url"] = "names a server that cannot be used: " + problem
		return nil
	}

	needs.ReportUnverifiedAuthenticator(b.ingress, &b.problems)
	if needs.AuthCASecret != "" {
		backend.TLS, err = b.authenticatorTLS(ctx, p, needs)
		if err != nil || backend.TLS == nil {
			return err
		}
	}

	backend.Name = ingressnginx.AuthBackend
	backend.Protocol = needs.Authenticator.Protocol()
	p.Backends = append(p.Backends, backend)
	return nil
}

// authenticatorTLS returns how to verify the authenticator. If the Secret is unusable, the result is
// nil and p records the refusal.
func (b *builder) authenticatorTLS(ctx context.Context, p *ingressnginx.Prepared, needs *ingressnginx.Needs) (*v1alpha1.BackendTLS, error) {
	const annotation = "auth-url"
	secret, err := b.readCASecret(ctx, p, annotation, ingressnginx.AuthCANamespace(b.ingress), needs.AuthCASecret)
	if err != nil {
		return nil, err
	}
	if secret == nil {
		p.Refusals[annotation] = ingressnginx.Unverifiable + p.Refusals[annotation]
		return nil, nil
	}

	bundle, invalid := translate.CABundle(string(secret.Data[secretcopy.CAKey]))
	if invalid != nil {
		p.Refusals[annotation] = ingressnginx.Unverifiable + fmt.Sprintf("names Secret %s, whose ca.crt %v", secret.Name, invalid)
		return nil, nil
	}
	if len(bundle) > v1alpha1.MaxCABundle {
		p.Refusals[annotation] = ingressnginx.Unverifiable + "names a Secret whose ca.crt is too large; remove some certificates"
		return nil, nil
	}
	return &v1alpha1.BackendTLS{ServerName: needs.Authenticator.Host, CABundle: bundle}, nil
}

// prepareClientAuth reads the CA certificates and revocation list that the annotation auth-tls-secret names, with
// which proxies verify client certificates. If the Secret is unusable, p.ClientAuth stays nil and p.Refusals has the
// cause. The proxies then refuse requests for the hosts.
func (b *builder) prepareClientAuth(ctx context.Context, p *ingressnginx.Prepared, namespace string, needs *ingressnginx.Needs) error {
	const annotation = "auth-tls-secret"
	if needs.ClientCASecret == "" {
		return nil
	}
	namespace = ingressnginx.ClientCANamespace(namespace, needs.ClientCASecret, b.class.spec)
	secret, err := b.readCASecret(ctx, p, annotation, namespace, needs.ClientCASecret)
	if err != nil || secret == nil {
		return err
	}

	auth := needs.ClientAuth
	auth.CABundle = strings.ToValidUTF8(string(secret.Data[secretcopy.CAKey]), "?")
	auth.CRL = strings.ToValidUTF8(string(secret.Data[secretcopy.CRLKey]), "?")
	checked, invalid := translate.ClientAuth(&auth)
	switch {
	case invalid != nil:
		p.Refusals[annotation] = fmt.Sprintf("cannot be applied with Secret %s: %v", secret.Name, invalid)
	case max(len(checked.CABundle), len(checked.CRL)) > v1alpha1.MaxCABundle:
		p.Refusals[annotation] = fmt.Sprintf("names Secret %s, whose ca.crt or ca.crl exceeds 64 KiB; shorten it", secret.Name)
	default:
		// This omits private keys and anything else that the Secret's keys may contain.
		auth.CABundle = checked.CABundle
		auth.CRL = checked.CRL
		p.ClientAuth = &auth
	}
	return nil
}
