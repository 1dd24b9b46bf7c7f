package ingressnginx

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/util/commalist"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

// AuthBackend names the backend of the authenticator. The names of all others contain a colon.
const AuthBackend = "auth"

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
	// Server is the authenticator. Its host is "" for the host of the request.
	Server
}

// parseAuthentication reads the annotations for passwords and for an external authenticator (auth-url), and satisfy,
// which says whether a client must pass all checks or only one.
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

// parseBasicAuth reads the annotations for HTTP basic authentication. Incomplete or invalid ones reject the Ingress,
// which would otherwise be served without a password.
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
		// usePrepared replaces Credentials with the name of the Secret's copy.
		p.rule.BasicAuth = &v1alpha1.BasicAuth{
			Realm:       strings.NewReplacer(`"`, "", `\`, "").Replace(realm),
			Credentials: hubname.IngressPasswords("", secret, p.auth.isMap),
		}
	}
}

// parseExternalAuth reads auth-url and its related annotations, with which the proxies ask another server whether to
// allow each request. An invalid URL rejects the Ingress, which would otherwise be open to everyone.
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
	if parts == nil || !p.auth.Server.parse(parts[1], parts[2]) {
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
	if p.auth.Host != "" {
		auth.Host = v1alpha1.Template(strings.ToLower(parts[2]))
		auth.Backend = AuthBackend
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

// withReturnURL adds the URL of the request to the login page signIn (auth-signin), so that the user returns there
// after logging in. It does nothing if signIn already has the parameter.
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

// BorrowAuthenticator makes a canary use the same authenticator (auth-url) as its main Ingress, whose
// Route is mainRoute or nil. That Route reaches the authenticator either as a backend, which the
// canary copies, or through an Ingress that serves the authenticator's host (AuthByRule). The Route
// may be outdated, so the latter counts only if that host is authHost, the one now in auth-url.
// If neither applies, the canary is rejected, so that it serves no unauthenticated requests.
func (p *Prepared) BorrowAuthenticator(mainRoute *v1alpha1.Route, authHost v1alpha1.Template) {
	p.Borrow(mainRoute, AuthBackend)
	if p.Has(AuthBackend) {
		return
	}

	var spec v1alpha1.RouteSpec
	if mainRoute != nil {
		spec = mainRoute.Spec
	}
	for _, host := range spec.VirtualHosts {
		for i := range host.Rules {
			if auth := host.Rules[i].ExternalAuth; auth != nil && auth.Backend == "" && auth.Host == authHost {
				p.AuthByRule = true
				return
			}
		}
	}
	p.Refusals["auth-url"] = "of its main Ingress is not in effect; see the events of that Ingress"
}

// closeWithoutAuthenticator makes rule answer with status 503 if its authenticator is not among backends.
// Clearing only the name would select another authenticator.
func closeWithoutAuthenticator(rule *v1alpha1.RouteRule, backends sets.Set[string]) {
	if auth := rule.ExternalAuth; auth == nil || auth.Backend == "" || backends.Has(auth.Backend) {
		return
	}
	*rule = routespec.Closed(rule)
}

// hidePassword removes the header with the client's password from the requests of rule, as ingress-nginx does. The
// header stays if the Ingress uses it for something else.
func (s *settings) hidePassword(rule *v1alpha1.RouteRule) {
	const header = "authorization"
	if rule.BasicAuth == nil || hasName(identityHeaders(*rule), header) {
		return
	}

	for _, set := range ptr.Deref(rule.RequestHeaders, v1alpha1.HeaderChanges{}).Set {
		if strings.EqualFold(set.Name, header) || strings.Contains(set.Value, "${header."+header+"}") {
			return
		}
	}
	if rule.Affinity != nil && strings.Contains(string(rule.Affinity.HashKey), "${header."+header+"}") {
		return
	}
	s.addRequestHeaders(rule, v1alpha1.Header{Name: header})
}
