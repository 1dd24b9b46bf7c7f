package ingressnginx

import (
	"maps"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	networkingv1 "k8s.io/api/networking/v1"
)

// Needs holds what the annotations of an Ingress need from other objects. Each Secret is NAME or
// NAMESPACE/NAME, or "" if none is needed; see LocalReference.
type Needs struct {
	// Rejected is true if the annotations alone reject the Ingress.
	Rejected bool

	// PasswordSecret has a key for each user if PasswordsAreMap is true.
	PasswordSecret  string
	PasswordsAreMap bool

	// ExternalAuth is nil without a valid auth-url. The Host of Authenticator is "" for the host of the request.
	ExternalAuth  *v1alpha1.ExternalAuth
	Authenticator Server
	AuthCASecret  string

	// ClientAuth lacks the contents of ClientCASecret.
	ClientAuth     v1alpha1.ClientAuth
	ClientCASecret string

	// BackendCASecret verifies that the backends have BackendServerName.
	BackendCASecret   string
	BackendServerName string

	// Affinity, if set, needs Pod targets.
	Affinity *v1alpha1.Affinity
	// FallbackService is the Service in the annotation default-backend, or "".
	FallbackService string
	// Mirror gets copies of the requests, unless its Host is "".
	Mirror Server
}

// NeedsOf returns the Secrets, Services and servers that the annotations of ing refer to. The caller looks them up
// before Translate, which reads no cluster.
func NeedsOf(ing *networkingv1.Ingress) *Needs {
	s := parseAnnotations(ing.Annotations)
	return &Needs{
		Rejected:          s.rejected,
		PasswordSecret:    s.auth.secret,
		PasswordsAreMap:   s.auth.isMap,
		ExternalAuth:      s.rule.ExternalAuth,
		Authenticator:     s.auth.Server,
		AuthCASecret:      s.auth.caSecret,
		ClientAuth:        s.clientAuth.options,
		ClientCASecret:    s.clientAuth.secret,
		BackendCASecret:   s.proxySSL.secret,
		BackendServerName: s.proxySSL.serverName,
		Affinity:          s.rule.Affinity,
		FallbackService:   s.fallback.service,
		Mirror:            s.mirror.Server,
	}
}

// Prepared holds what the caller has found for the Needs of an Ingress.
type Prepared struct {
	// Credentials names the RouteCertificate with the passwords, or is "".
	Credentials string
	// CredentialsVersion is the version of their Secret; see secretcopy.PasswordsVersion.
	CredentialsVersion string
	// AuthByRule is true if an Ingress serves the authenticator. Otherwise, Backends may hold it.
	AuthByRule bool
	Backends   []v1alpha1.RouteBackend
	BackendTLS *v1alpha1.BackendTLS
	// ClientAuth is nil unless clients can be verified.
	ClientAuth *v1alpha1.ClientAuth
	// Refusals maps annotations to the reason why they reject the Ingress. The names lack Prefix.
	// Each reason completes a sentence about the annotation, and ends with the fix.
	Refusals map[string]string

	ConfigMaps ConfigMaps
	Fallback   PreparedFallback
}

// Has reports whether p.Backends has the named backend.
func (p *Prepared) Has(backend string) bool {
	return slices.ContainsFunc(p.Backends, func(b v1alpha1.RouteBackend) bool { return b.Name == backend })
}

// Borrow copies the named backend from mainRoute, the Route of a canary's main Ingress, if that is not nil and
// has it. A canary has the annotations of its main Ingress, so it needs the same backends for them, such as the
// authenticator.
func (p *Prepared) Borrow(mainRoute *v1alpha1.Route, name string) {
	if mainRoute == nil {
		return
	}
	for _, backend := range mainRoute.Spec.Backends {
		if backend.Name == name {
			p.Backends = append(p.Backends, *backend.DeepCopy())
		}
	}
}

// usePrepared adds the results of the caller's lookups to the settings, such as the copy of a password file. A failed
// lookup rejects the Ingress. It must run before any rule is copied from s.rule.
func (s *settings) usePrepared(p Prepared) {
	if s.rule.BasicAuth != nil && p.Credentials != "" {
		s.rule.BasicAuth.Credentials = p.Credentials
		s.rule.BasicAuth.CredentialsVersion = p.CredentialsVersion
	}
	if s.rule.ExternalAuth != nil && p.AuthByRule {
		s.rule.ExternalAuth.Backend = ""
	}
	s.backend.TLS = p.BackendTLS
	for _, name := range slices.Sorted(maps.Keys(p.Refusals)) {
		s.reject(name, p.Refusals[name])
	}
}
