package ingress

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/commalist"
	"fairlead.dev/fairlead/internal/agent/hubname"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// authBackend names the backend of the authenticator. The names of all others contain a colon.
const authBackend = "auth"

var (
	authURLPattern     = regexp.MustCompile(`^(https?|\$scheme)://([^/?#@]+)([/?][!-~]*)?$`)
	requestHostPattern = regexp.MustCompile(`^\$\{?(host|http_host|best_http_host|server_name)\}?(:\d+|:\$server_port)?$`)
	authMethodPattern  = regexp.MustCompile(`^[A-Z]{1,16}$`)
	authRealmPattern   = regexp.MustCompile(`^[ -~]{1,256}$`)
)

// authSettings holds the authentication annotations that refer to other objects.
type authSettings struct {
	// secret is NAME or NAMESPACE/NAME. isMap is true if it has a key for each user.
	secret string
	isMap  bool
	// caSecret has the same form as secret. It is "" if the authenticator is not verified.
	caSecret string
	// urlServer is the authenticator. Its host is "" for the host of the request.
	urlServer
}

func (p *parser) parseAuthentication() {
	p.parseBasicAuth()
	p.parseExternalAuth()

	switch p.take("satisfy") {
	case "", "all":
	case "any":
		p.rule.SatisfyAny = p.rule.BasicAuth != nil || p.rule.ExternalAuth != nil
	default:
		p.ignore("satisfy", "all or any")
	}

	if p.rule.ExternalAuth != nil {
		p.take("enable-global-auth") // auth-url replaces the controller's authenticator.
	}

	// Ignoring these does not allow any additional request.
	for _, name := range []string{
		"auth-cache-key", "auth-cache-duration", "auth-always-set-cookie",
		"auth-keepalive", "auth-keepalive-share-vars", "auth-keepalive-requests", "auth-keepalive-timeout",
	} {
		p.take(name)
	}
}

func (p *parser) parseBasicAuth() {
	kind := p.take("auth-type")
	secret := p.take("auth-secret")
	format := cmp.Or(p.take("auth-secret-type"), "auth-file")
	realm := p.takeText("auth-realm", authRealmPattern, "up to 256 ASCII characters")

	switch {
	case kind == "" && secret == "":
	case kind != "basic":
		p.reject("auth-type", "is not basic, which is the only supported type; set it to basic")
	case secret == "":
		p.reject("auth-secret", "is missing; set it to the name of a Secret with passwords")
	case format != "auth-file" && format != "auth-map":
		p.reject("auth-secret-type", "is invalid; use auth-file or auth-map")
	default:
		p.auth.secret = secret
		p.auth.isMap = format == "auth-map"
		// The builder replaces Credentials with the name of the Secret's copy.
		p.rule.BasicAuth = &v1alpha1.BasicAuth{
			Realm:       strings.NewReplacer(`"`, "", `\`, "").Replace(realm),
			Credentials: hubname.IngressPasswords("", secret, p.auth.isMap),
		}
	}
}

func (p *parser) parseExternalAuth() {
	address := p.take("auth-url")
	method := p.takeText("auth-method", authMethodPattern, "a method such as GET")
	signIn := p.withoutAuthSnippetVariables(p.take("auth-signin"))
	parameter := cmp.Or(p.takeText("auth-signin-redirect-param", tokenPattern, "a parameter name"), "rd")
	headers := commalist.Split(p.take("auth-response-headers"))
	redirect := cmp.Or(p.take("auth-request-redirect"), "$request_uri")
	if address == "" {
		return
	}

	parts := authURLPattern.FindStringSubmatch(address)
	if parts == nil || !p.auth.urlServer.parse(parts[1], parts[2]) {
		p.reject("auth-url", "is invalid; use an HTTP or HTTPS URL whose host is a DNS name, an IP address or $host")
		return
	}
	if len(headers) > maxCopiedAuthHeaders || slices.ContainsFunc(headers, func(name string) bool { return !tokenPattern.MatchString(name) }) {
		p.reject("auth-response-headers", "is invalid; list at most 64 header names")
		return
	}

	auth := &v1alpha1.ExternalAuth{
		Path:            p.authTemplate("auth-url", "/"+strings.TrimPrefix(parts[3], "/"), maxPath),
		Method:          method,
		ResponseHeaders: headers,
		SetHeaders: []v1alpha1.Header{{
			Name:     "X-Auth-Request-Redirect",
			Value:    string(p.authTemplate("auth-request-redirect", redirect, maxPath)),
			Template: true,
		}},
	}
	if p.auth.host != "" {
		auth.Host = v1alpha1.Template(strings.ToLower(parts[2]))
		auth.Backend = authBackend
	}
	if signIn != "" {
		auth.SignInURL = p.authTemplate("auth-signin", withReturnURL(signIn, parameter), maxRedirectLength)
	}
	p.rule.ExternalAuth = auth
}

// authTemplate converts text from the annotation name, and rejects the Ingress if that fails.
func (p *parser) authTemplate(name, text string, limit int) v1alpha1.Template {
	template, err := nginxTemplate(text)
	if err != nil {
		p.reject(name, err.Error())
		return "/"
	}
	if len(template) > limit {
		p.reject(name, "is too long; shorten it")
		return "/"
	}
	return template
}

// withReturnURL adds the URL of the request to signIn, unless that already has the parameter.
func withReturnURL(signIn, parameter string) string {
	_, query, hasQuery := strings.Cut(signIn, "?")
	if strings.Contains("&"+query, "&"+parameter+"=") {
		return signIn
	}

	separator := "?"
	if hasQuery {
		separator = "&"
	}
	return signIn + separator + parameter + "=$scheme://$http_host$escaped_request_uri"
}

func (b *builder) preparePasswords(ctx context.Context, p *prepared, namespace string, auth authSettings) error {
	if auth.secret == "" {
		return nil
	}
	key, ok := localReference(namespace, auth.secret)
	if !ok {
		p.refusals["auth-secret"] = otherNamespace
		return nil
	}

	p.credentials = hubname.IngressPasswords(key.Namespace, key.Name, auth.isMap)
	secret, err := syncer.Get[*v1.Secret](ctx, b.Tenant, key)
	if err != nil {
		return err
	}
	current, err := syncer.Get[*v1alpha1.RouteCertificate](ctx, b.hub, b.HubKey(p.credentials))
	if err != nil {
		return err
	}

	passwords, invalid := routing.PasswordFile(secret, auth.isMap)
	if invalid != nil {
		p.refusals["auth-secret"] = fmt.Sprintf("names Secret %s, which %v", key.Name, invalid)
		if current != nil {
			// The previous passwords must stop working even if the hub rejects the Route.
			b.set.Dependencies = append(b.set.Dependencies, syncer.Change{Current: current})
		}
		return nil
	}

	desired := &v1alpha1.RouteCertificate{
		ObjectMeta: metav1.ObjectMeta{
			Name:        p.credentials,
			Annotations: map[string]string{v1alpha1.AnnotationOrigin: routing.OriginOf(kindSecret, key)},
		},
		Spec: v1alpha1.RouteCertificateSpec{Passwords: passwords},
	}
	b.set.Dependencies = append(b.set.Dependencies, syncer.Change{Desired: desired, Current: current})
	return nil
}

// prepareExternalAuth finds the authenticator in auth-url. mainRoute may be nil.
func (b *builder) prepareExternalAuth(ctx context.Context, p *prepared, mainRoute *v1alpha1.Route, s *settings) error {
	if s.rule.ExternalAuth == nil {
		return nil
	}

	onRequestHost := s.auth.host == ""
	switch {
	case onRequestHost && isCanary(b.ingress):
		return nil
	case onRequestHost:
		return b.checkOwnHosts(ctx)
	case isCanary(b.ingress):
		p.borrowAuthenticator(mainRoute, s.rule.ExternalAuth.Host)
		return nil
	}
	return b.prepareAuthenticator(ctx, p, s.auth)
}

func (b *builder) prepareAuthenticator(ctx context.Context, p *prepared, auth authSettings) error {
	byRule, err := b.servedByIngress(ctx, auth.host)
	if err != nil {
		return err
	}
	if byRule && auth.caSecret != "" {
		p.refusals["auth-url"] = unverifiable + "does not apply to the host of an Ingress; " +
			"remove it, and verify the backend of that Ingress with proxy-ssl-verify"
		return nil
	}
	if byRule {
		p.authByRule = true
		return nil
	}

	backend, problem, err := b.resolveHost(ctx, authBackend, auth.host, auth.port)
	if err != nil {
		return err
	}
	if problem != "" {
		p.refusals["auth-url"] = "names a server that cannot be used: " + problem
		return nil
	}

	if auth.caSecret != "" {
		backend.TLS, err = b.authenticatorTLS(ctx, p, auth)
		if err != nil || backend.TLS == nil {
			return err
		}
	}

	backend.Name = authBackend
	backend.Protocol = auth.protocol()
	p.backends = append(p.backends, backend)
	return nil
}

// borrowAuthenticator gives a canary the authenticator in the Route of its main Ingress, which may be nil.
// That Route may be outdated, so its rules count only for the same authHost.
func (p *prepared) borrowAuthenticator(mainRoute *v1alpha1.Route, authHost v1alpha1.Template) {
	p.borrow(mainRoute, authBackend)
	if p.has(authBackend) {
		return
	}

	var spec v1alpha1.RouteSpec
	if mainRoute != nil {
		spec = mainRoute.Spec
	}
	for _, host := range spec.VirtualHosts {
		for i := range host.Rules {
			if auth := host.Rules[i].ExternalAuth; auth != nil && auth.Backend == "" && auth.Host == authHost {
				p.authByRule = true
				return
			}
		}
	}
	p.refusals["auth-url"] = "of its main Ingress is not in effect; see the events of that Ingress"
}

// closeWithoutAuthenticator makes rule answer with status 503 if its authenticator is not among backends.
// Clearing only the name would select another authenticator.
func closeWithoutAuthenticator(rule *v1alpha1.RouteRule, backends sets.Set[string]) {
	if auth := rule.ExternalAuth; auth == nil || auth.Backend == "" || backends.Has(auth.Backend) {
		return
	}
	*rule = v1alpha1.RouteRule{
		Path:       rule.Path,
		Method:     rule.Method,
		Headers:    rule.Headers,
		Percent:    rule.Percent,
		Canary:     rule.Canary,
		DenyHost:   rule.DenyHost,
		ClientAuth: rule.ClientAuth,
	}
}
