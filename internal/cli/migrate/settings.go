package migrate

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/util/commalist"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/apimachinery/pkg/util/validation"
)

const (
	keyRequestHeaders  = "proxy-set-headers"
	keyResponseHeaders = "add-headers"
)

// translateConfig carries the keys of ingress-nginx's ConfigMap that affect responses over to the class, or reports
// them as findings. docs/reference/ingress-nginx-settings.md lists all keys. It must run after translateFlags,
// because error pages need the default backend. Without a ConfigMap or controller, ingress-nginx's defaults apply.
func (c *class) translateConfig(o *Objects) {
	c.translateAccess()
	c.translateAuthentication()
	c.translateRedirects()
	c.translateProxying()
	c.translateErrorPages()
	c.translateHeaders(o)
	c.translateSnippets()
	c.translateCompression()
	c.translateHSTS()
	c.translateTLS()
	c.checkUnsupported(o)
}

func isTrue(text string) bool {
	value, err := strconv.ParseBool(strings.TrimSpace(text))
	return err == nil && value
}

// boolean returns the value of a key in ingress-nginx's ConfigMap. As in ingress-nginx, a missing or invalid value
// selects fallback. An unsubstituted variable also blocks the class, because the real value might restrict access.
func (c *class) boolean(key string, fallback bool) bool {
	text := c.controller.value(key)
	if err := checkSubstituted(text); err != nil {
		c.loseRestriction("The class lacks %s: %v", key, err)
	}
	value, err := strconv.ParseBool(text)
	if err != nil {
		return fallback
	}
	return value
}

// number returns the value of a key, or "" if ingress-nginx would ignore it.
func (c *class) number(key string) string {
	text := c.controller.value(key)
	if _, err := strconv.Atoi(text); err != nil && checkSubstituted(text) == nil {
		return ""
	}
	return text
}

// setDefault returns a change that sets a default annotation, unless value is "".
func setDefault(name, value string) func(*classSpec) {
	return func(s *classSpec) {
		if value != "" {
			setEntry(&s.DefaultAnnotations, nginxPrefix+name, value)
		}
	}
}

// translateAccess carries the global allow lists and block lists in ingress-nginx's ConfigMap over to the class. One
// that cannot be translated blocks the migration.
func (c *class) translateAccess() {
	value := c.controller.value
	for _, key := range []string{"whitelist-source-range", "denylist-source-range"} {
		c.restrict(key, setDefault(key, value(key)))
	}
	if value("allowlist-source-range") != "" && value("whitelist-source-range") == "" {
		c.advise("ingress-nginx ignores the key allowlist-source-range, so the class allows all clients too; " +
			"to restrict them, add the default annotation of that name")
	}

	if ranges := commalist.Split(value("block-cidrs")); len(ranges) > 0 {
		c.restrict("block-cidrs", func(s *classSpec) { ensure(&s.Block).SourceRanges = ranges })
	}
	if patterns := mapPatterns(value("block-user-agents")); len(patterns) > 0 {
		c.restrict("block-user-agents", func(s *classSpec) { ensure(&s.Block).UserAgents = patterns })
	}
	if patterns := mapPatterns(value("block-referers")); len(patterns) > 0 {
		c.restrict("block-referers", func(s *classSpec) { ensure(&s.Block).Referers = patterns })
	}
}

// mapPatterns returns the entries of a list as nginx reads them in a map.
func mapPatterns(list string) []string {
	patterns := commalist.Split(list)
	for i, pattern := range patterns {
		patterns[i] = cmp.Or(ingressnginx.Unquote(pattern), "~^$")
	}
	return patterns
}

// translateAuthentication turns ingress-nginx's global external authentication into default annotations of the class,
// and carries over the paths that are exempt from it.
func (c *class) translateAuthentication() {
	value := c.controller.value
	c.translate("no-auth-locations", func(s *classSpec) { s.NoAuthPaths = commalist.Split(value("no-auth-locations")) })
	if len(c.spec.NoAuthPaths) > 0 {
		c.advise("Unlike no-auth-locations, spec.noAuthPaths matches whole segments, and keeps the authentication that an Ingress " +
			"sets itself; move its open paths to another Ingress")
	}
	if value("global-auth-url") == "" {
		return
	}

	c.restrict("global-auth-url with its settings", func(s *classSpec) {
		for _, name := range []string{
			"auth-url", "auth-method", "auth-signin", "auth-signin-redirect-param",
			"auth-response-headers", "auth-request-redirect", "auth-snippet",
		} {
			setDefault(name, value("global-"+name))(s)
		}
	})
}

// shareClientCAs lists in the class the CA Secrets that its Ingresses take from other namespaces to verify client
// certificates. Fairlead needs that explicit grant. It grants nothing if ingress-nginx's ConfigMap forbids
// cross-namespace references.
func (c *class) shareClientCAs() {
	const key = "allow-cross-namespace-resources"
	isForeign := func(ing *networkingv1.Ingress) bool {
		namespace, _, ok := strings.Cut(annotation(ing, "auth-tls-secret"), "/")
		return ok && namespace != ing.Namespace
	}
	secrets := sets.New[string]()
	for _, ing := range c.ingresses {
		reference := annotation(ing, "auth-tls-secret")
		if _, _, err := splitReference(reference, validation.IsDNS1123Subdomain); err == nil && isForeign(ing) {
			secrets.Insert(reference)
		}
	}
	if secrets.Len() == 0 || !c.boolean(key, true) {
		return
	}

	c.translate("the CAs of other namespaces", func(s *classSpec) { s.ClientCASecrets = sets.List(secrets) })
	if !isTrue(c.controller.value(key)) {
		c.reportFor(isForeign, Changes, "Current versions of ingress-nginx refuse an auth-tls-secret of another namespace without %s; "+
			"remove from spec.clientCASecrets those that should not be shared", key)
	}
}

// translateRedirects carries ingress-nginx's global settings for redirects from HTTP to HTTPS over to the class.
func (c *class) translateRedirects() {
	if c.boolean("force-ssl-redirect", false) {
		c.restrict("force-ssl-redirect", setDefault("force-ssl-redirect", "true"))
	}
	if !c.boolean("ssl-redirect", true) {
		c.translate("ssl-redirect", setDefault("ssl-redirect", "false"))
	}

	const key = "no-tls-redirect-locations"
	c.translate(key, func(s *classSpec) { s.NoRedirectPaths = commalist.Split(c.controller.value(key)) })
}

// translateProxying turns ingress-nginx's global settings for requests to backends, such as body size, timeouts and
// retries, into default annotations of the class. It sets nginx's default body limit of 1m explicitly.
func (c *class) translateProxying() {
	value := c.controller.value
	// The value 0 is also Fairlead's default, but the check of each host needs it to report DifferenceLostLength.
	c.translate("proxy-body-size", setDefault("proxy-body-size", cmp.Or(value("proxy-body-size"), "1m")))
	for _, key := range []string{"proxy-connect-timeout", "proxy-next-upstream-tries"} {
		c.translate(key, setDefault(key, c.number(key)))
	}
	for _, key := range ingressnginx.ConfigMapKeys() {
		c.translate(key, setDefault(key, value(key)))
	}

	if strings.EqualFold(value("proxy-request-buffering"), "off") {
		c.translate("proxy-request-buffering", setDefault("proxy-request-buffering", "off"))
	}

	// The larger timeout applies to both directions, so a short one needs the default of the other.
	read, send := c.number("proxy-read-timeout"), c.number("proxy-send-timeout")
	if read != "" || send != "" {
		c.translate("proxy-read-timeout", setDefault("proxy-read-timeout", cmp.Or(read, "60")))
		c.translate("proxy-send-timeout", setDefault("proxy-send-timeout", cmp.Or(send, "60")))
	}

	retries := value("proxy-next-upstream")
	if c.boolean("retry-non-idempotent", false) {
		retries = cmp.Or(retries, "error timeout") + " non_idempotent"
	}
	c.translate("proxy-next-upstream", setDefault("proxy-next-upstream", retries))

	c.translate("proxy-redirect-from", func(s *classSpec) {
		setDefault("proxy-redirect-from", value("proxy-redirect-from"))(s)
		setDefault("proxy-redirect-to", value("proxy-redirect-to"))(s)
	})
}

// translateErrorPages carries over ingress-nginx's custom-http-errors, which replaces error responses with pages from
// the default backend. Without a default backend, it reports a finding instead.
func (c *class) translateErrorPages() {
	const key = "custom-http-errors"
	statuses := c.controller.value(key)
	if statuses == "" {
		return
	}
	if c.spec.DefaultBackend == nil {
		c.reportFor(withoutAnnotation(key), Changes, "Clients get the backends' own error pages, because %s has no Service; "+
			"set spec.defaultBackend and the default annotation of that name", key)
		return
	}

	c.translate(key, setDefault(key, statuses))
	if c.boolean("disable-proxy-intercept-errors", false) {
		c.translate("disable-proxy-intercept-errors", setDefault("disable-proxy-intercept-errors", "true"))
	}
}

// translateHeaders carries over the request and response headers that ingress-nginx sets or hides for all hosts. An
// empty value removes a header. A request header that cannot be translated is removed instead, so that clients cannot
// forge it.
func (c *class) translateHeaders(o *Objects) {
	request, response := map[string]string{}, map[string]string{}
	if c.boolean("proxy-add-original-uri-header", false) {
		request[http.CanonicalHeaderKey("X-Original-URI")] = "$request_uri"
	}
	for _, name := range commalist.Split(c.controller.value("hide-headers")) {
		response[http.CanonicalHeaderKey(name)] = ""
	}
	maps.Copy(request, c.headersIn(o, keyRequestHeaders))
	maps.Copy(response, c.headersIn(o, keyResponseHeaders))

	for _, name := range slices.Sorted(maps.Keys(response)) {
		c.translate("the response header "+name, func(s *classSpec) { setEntry(&ensure(&s.Headers).Response, name, response[name]) })
	}
	for _, name := range slices.Sorted(maps.Keys(request)) {
		err := c.edit(func(s *classSpec) { setEntry(&ensure(&s.Headers).Request, name, request[name]) })
		if err == nil {
			continue
		}
		c.report(Changes, "The class lacks the request header %s: %v", name, err)

		// Backends may trust the header, so it must not come from clients. The proxies replace these two anyway.
		if name != "X-Forwarded-For" && name != "X-Forwarded-Host" {
			c.restrict("the removal of the request header "+name, func(s *classSpec) { setEntry(&ensure(&s.Headers).Request, name, "") })
		}
	}
}

// headersIn returns the headers in the ConfigMap that a key of ingress-nginx's main ConfigMap, such as add-headers,
// refers to. If that ConfigMap is missing from the files, the class is blocked, because a header may be a protection.
func (c *class) headersIn(o *Objects, key string) map[string]string {
	name := c.controller.value(key)
	config := o.configMap(name)
	if config == nil {
		if name != "" && !o.FromCluster {
			c.loseRestriction("The headers of %s may be a protection, but ConfigMap %s is not in the files; add it", key, name)
		}
		return nil
	}

	headers := map[string]string{}
	for _, header := range slices.Sorted(maps.Keys(config.Data)) {
		headers[http.CanonicalHeaderKey(header)] = strings.TrimSpace(config.Data[header])
	}
	return headers
}

// translateSnippets handles the raw nginx configuration in ingress-nginx's ConfigMap. Directives that need another
// setting in Fairlead, such as those for TLS or trusted proxies, become findings. The rest becomes a default snippet
// annotation of the class.
func (c *class) translateSnippets() {
	for _, snippet := range []struct{ key, annotation string }{
		{"http-snippet", "server-snippet"},
		{"server-snippet", "server-snippet"},
		{"location-snippet", "configuration-snippet"},
	} {
		parts := ingressnginx.SplitGlobalSnippet(c.controller.value(snippet.key))
		if parts.SetsTLS {
			c.report(Changes, "%s selects TLS versions or ciphers; set those for clients in spec.tls, "+
				"and check that HTTPS backends support TLS 1.2", snippet.key)
		}
		if parts.RedirectsToHTTPS {
			c.restrict(snippet.key, setDefault("force-ssl-redirect", "true"))
			c.report(Changes, "%s redirects a port to HTTPS, so the class redirects port 80; "+
				"remove the default annotation force-ssl-redirect if hosts need plain HTTP", snippet.key)
		}
		if parts.TrustsProxies {
			c.report(Changes, "%s trusts a proxy in front; copy set_real_ip_from and real_ip_header to "+
				"spec.ingress.trustedProxies and spec.ingress.clientAddressHeader of the LoadBalancerClass", snippet.key)
		}
		if parts.FiltersClients && snippet.annotation == "server-snippet" {
			c.loseRestriction("The class lacks %s, which has allow or deny; in the controller's ConfigMap, move the denied ranges to "+
				`denylist-source-range, and those allowed before "deny all" to whitelist-source-range, then check again`, snippet.key)
		} else if parts.Rest != "" {
			earlier := c.spec.DefaultAnnotations[nginxPrefix+snippet.annotation]
			c.restrict(snippet.key, setDefault(snippet.annotation, earlier+parts.Rest))
		}
	}
}

// translateCompression enables the response encodings, Brotli and gzip, that ingress-nginx's ConfigMap enables.
func (c *class) translateCompression() {
	var encodings []v1alpha1.Encoding
	if c.boolean("enable-brotli", false) {
		encodings = append(encodings, v1alpha1.EncodingBrotli)
	}
	if c.boolean("use-gzip", false) {
		encodings = append(encodings, v1alpha1.EncodingGzip)
	}
	if len(encodings) > 0 {
		c.spec.Compression = &v1alpha1.Compression{Encodings: encodings}
	}
}
