package ingressnginx

import (
	"slices"
	"strings"
)

// annotationClass says what happens to an Ingress with an annotation.
type annotationClass int

const (
	// annotationSupported is taken by a feature of the parser.
	annotationSupported annotationClass = iota
	// annotationHarmless is ignored without a warning.
	annotationHarmless
	// annotationChangesBehavior is ignored with a warning.
	annotationChangesBehavior
	// annotationRefused rejects the Ingress, because a protection would be lost.
	annotationRefused
)

// annotationRow describes related annotations of ingress-nginx.
type annotationRow struct {
	class annotationClass
	names []string
	// parse takes supported annotations that no other feature depends on. parseInClass lists the other parsers.
	parse func(*parser)
	// configMapKeys holds the names that ingress-nginx's ConfigMap has too, with the same values.
	configMapKeys []string
	// note is for the reference. For the last two classes, it is a clause that says what is lost, and events show it too.
	note string
	// harmlessValues are in lower case.
	harmlessValues []string
	// remedy says what to do instead. The last two classes have one.
	remedy string
	// needs, if set, is the annotation without which ingress-nginx ignores these.
	needs string
	// isFirewall is true if these are harmless while ModSecurity is off.
	isFirewall bool
}

func (r annotationRow) isKnown() bool { return len(r.names) > 0 }

const firewallRemedy = "provide the protection in another way, then remove the annotation"

// lookUpAnnotation returns the zero value for an unknown name.
func lookUpAnnotation(name string) annotationRow {
	for _, row := range annotationTable {
		if slices.Contains(row.names, name) {
			return row
		}
	}
	return annotationRow{}
}

// ConfigMapKeys returns the keys of ingress-nginx's ConfigMap that only set the default of the annotation with the
// same name.
func ConfigMapKeys() (keys []string) {
	for _, row := range annotationTable {
		keys = append(keys, row.configMapKeys...)
	}
	return keys
}

func (r annotationRow) isHarmless(value string) bool {
	return r.class == annotationHarmless || value == "" || slices.Contains(r.harmlessValues, strings.ToLower(value))
}

// annotationTable is the source of docs/reference/ingress-annotations.md. Run "make golden" after a change.
var annotationTable = []annotationRow{
	{
		class: annotationSupported,
		names: []string{"affinity", "affinity-mode"},
		note:  "cookie affinity",
	},
	{
		class: annotationSupported,
		names: []string{
			"session-cookie-name", "session-cookie-path", "session-cookie-domain", "session-cookie-max-age",
			"session-cookie-expires", "session-cookie-samesite", "session-cookie-secure",
		},
		note: "the affinity cookie",
	},
	{
		class: annotationSupported,
		names: []string{"upstream-hash-by"},
		note:  "consistent hashing",
	},
	{
		class:         annotationSupported,
		names:         []string{"load-balance"},
		parse:         (*parser).parseBalancing,
		configMapKeys: []string{"load-balance"},
		note:          "`round_robin`, or `ewma` for least request; both need [Pod targets](../guides/balancing.md)",
	},
	{
		class: annotationSupported,
		names: []string{"ssl-ciphers"},
		note:  "[names of cipher suites](../guides/tls-versions.md#cipher-suites), without keywords such as `HIGH`",
	},
	{
		class:         annotationSupported,
		names:         []string{"proxy-redirect-from", "proxy-redirect-to", "proxy-cookie-domain", "proxy-cookie-path"},
		parse:         (*parser).parseResponseRewrites,
		configMapKeys: []string{"proxy-cookie-domain", "proxy-cookie-path"},
		note:          "[a backend's redirects and cookies](ingress.md#redirects-and-cookies-of-backends)",
	},
	{
		class: annotationSupported,
		names: []string{"allowlist-source-range", "whitelist-source-range", "denylist-source-range"},
		note:  "up to 256 addresses or CIDRs; refused clients get status 403",
	},
	{
		class: annotationSupported,
		names: []string{"app-root"},
		note:  "redirects `/` to this path",
	},
	{
		class: annotationSupported,
		names: []string{"auth-type", "auth-secret", "auth-secret-type", "auth-realm"},
		note:  "basic authentication",
	},
	{
		class: annotationSupported,
		names: []string{
			"auth-url", "auth-method", "auth-signin", "auth-signin-redirect-param",
			"auth-response-headers", "auth-request-redirect",
		},
		note: "external authentication",
	},
	{
		class: annotationSupported,
		names: []string{"satisfy"},
		note:  "`any` allows a request that passes one restriction",
	},
	{
		class: annotationSupported,
		names: []string{
			"auth-tls-secret", "auth-tls-verify-client", "auth-tls-verify-depth", "auth-tls-pass-certificate-to-upstream",
			"auth-tls-match-cn", "auth-tls-error-page",
		},
		note: "[client certificates](ingress.md#client-certificates)",
	},
	{
		class: annotationSupported,
		names: []string{"auth-snippet", "configuration-snippet", "server-snippet"},
		note:  "only [some directives](ingress.md#snippets)",
	},
	{
		class: annotationSupported,
		names: []string{"backend-protocol"},
		note:  "`HTTP`, `HTTPS`, `GRPC` or `GRPCS`",
	},
	{
		class: annotationSupported,
		names: []string{
			"canary", "canary-by-cookie", "canary-by-header", "canary-by-header-pattern",
			"canary-by-header-value", "canary-weight", "canary-weight-total",
		},
		note: "[canaries](ingress.md#canaries)",
	},
	{
		class: annotationSupported,
		names: []string{
			"enable-cors", "cors-allow-credentials", "cors-allow-headers", "cors-allow-methods",
			"cors-allow-origin", "cors-expose-headers", "cors-max-age",
		},
		note: "CORS",
	},
	{
		class: annotationSupported,
		names: []string{"affinity-canary-behavior"},
		note:  "whether affinity keeps a client on a [canary](ingress.md#canaries)",
	},
	{
		class: annotationSupported,
		names: []string{"custom-headers", "auth-proxy-set-headers"},
		note:  "[headers from a ConfigMap](ingress.md#headers-from-configmaps)",
	},
	{
		class: annotationSupported,
		names: []string{"default-backend", "custom-http-errors", "disable-proxy-intercept-errors"},
		note:  "[error pages](ingress.md#error-pages)",
	},
	{
		class: annotationSupported,
		names: []string{"mirror-target", "mirror-host", "mirror-request-body"},
		note:  "[copies of requests](ingress.md#mirrors), always with their bodies",
	},
	{
		class: annotationSupported,
		names: []string{"proxy-next-upstream", "proxy-next-upstream-tries"},
		note:  "[retries](ingress.md#retries)",
	},
	{
		class: annotationSupported,
		names: []string{"from-to-www-redirect"},
		note:  "redirects from each host with `www.` added or removed, with status 308",
	},
	{
		class: annotationSupported,
		names: []string{"limit-rps", "limit-rpm", "limit-connections", "limit-burst-multiplier"},
		note:  "limits for each client address, on each proxy",
	},
	{
		class: annotationSupported,
		names: []string{"limit-allowlist", "limit-whitelist"},
		note:  "the clients without limits",
	},
	{
		class: annotationSupported,
		names: []string{"permanent-redirect", "permanent-redirect-code", "temporal-redirect", "temporal-redirect-code"},
		note:  "redirects all paths of the Ingress",
	},
	{
		class: annotationSupported,
		names: []string{"proxy-body-size"},
		note:  "the largest request body; at most `2m` also gives [chunked bodies](ingress.md#request-bodies) a length",
	},
	{
		class: annotationSupported,
		names: []string{"proxy-request-buffering"},
		note:  "`off` streams [chunked bodies](ingress.md#request-bodies) with any limit",
	},
	{
		class: annotationSupported,
		names: []string{"proxy-connect-timeout", "proxy-read-timeout", "proxy-send-timeout"},
		note:  "timeouts in seconds",
	},
	{
		class: annotationSupported,
		names: []string{"proxy-ssl-secret", "proxy-ssl-verify", "proxy-ssl-name", "proxy-ssl-server-name"},
		note:  "TLS to the backends",
	},
	{
		class: annotationSupported,
		names: []string{"rewrite-target", "use-regex"},
		note:  "[regular expressions](ingress.md#regular-expressions) and rewrites",
	},
	{
		class: annotationSupported,
		names: []string{"server-alias"},
		note:  "further names for a host, with the paths of all its Ingresses; no regular expressions",
	},
	{
		class: annotationSupported,
		names: []string{"ssl-passthrough"},
		note:  "forwards TLS connections undecrypted",
	},
	{
		class: annotationSupported,
		names: []string{"ssl-redirect", "force-ssl-redirect"},
		note:  "redirects to HTTPS",
	},
	{
		class: annotationSupported,
		names: []string{"upstream-vhost"},
		note:  "the Host header; can use `$service_name`, `$namespace` and `$service_port`",
	},
	{
		class: annotationSupported,
		names: []string{"x-forwarded-prefix"},
		note:  "sets that header if the path is rewritten; cannot use `$1`",
	},
	{
		class: annotationHarmless,
		names: []string{"auth-cache-key", "auth-cache-duration"},
		note:  "the authenticator gets every request",
	},
	{
		class: annotationHarmless,
		names: []string{"auth-always-set-cookie"},
		note:  "the client always gets the authenticator's cookies",
	},
	{
		class: annotationHarmless,
		names: []string{"auth-keepalive", "auth-keepalive-requests", "auth-keepalive-share-vars", "auth-keepalive-timeout"},
		note:  "the proxies manage their connections",
	},
	{
		class: annotationHarmless,
		names: []string{
			"client-body-buffer-size", "proxy-buffer-size", "proxy-buffering", "proxy-buffers-number",
			"proxy-busy-buffers-size", "proxy-max-temp-file-size",
		},
		note: "the proxies stream responses, and have fixed buffers",
	},
	{
		class: annotationHarmless,
		names: []string{"connection-proxy-header", "proxy-http-version"},
		note:  "the proxies manage their connections",
	},
	{
		class: annotationHarmless,
		names: []string{"enable-access-log", "enable-rewrite-log"},
		note:  "concerns the logs of nginx",
	},
	{
		class: annotationHarmless,
		names: []string{"http2-push-preload"},
		note:  "browsers no longer support server push",
	},
	{
		class: annotationHarmless,
		names: []string{"modsecurity-transaction-id"},
		note:  "only labels the logs of ModSecurity",
	},
	{
		class: annotationHarmless,
		names: []string{
			"opentelemetry-operation-name", "opentelemetry-trust-incoming-span", "opentracing-trust-incoming-span",
		},
		note: "has no effect without tracing",
	},
	{
		class: annotationHarmless,
		names: []string{"preserve-trailing-slash"},
		note:  "redirects to HTTPS keep the path",
	},
	{
		class: annotationHarmless,
		names: []string{"proxy-next-upstream-timeout"},
		note:  "the proxies limit their own retries",
	},
	{
		class: annotationHarmless,
		names: []string{"relative-redirects"},
		note:  "an absolute redirect uses the scheme and Host header of the request",
	},
	{
		class: annotationHarmless,
		names: []string{"service-upstream"},
		note:  "the target type selects between nodes and Pods",
	},
	{
		class: annotationHarmless,
		names: []string{"ssl-prefer-server-ciphers"},
		note:  "the proxies choose among the allowed ciphers",
	},
	{
		class: annotationHarmless,
		names: []string{"session-cookie-change-on-failure"},
		note:  "a client moves when its target is no longer eligible",
	},
	{
		class: annotationHarmless,
		names: []string{"upstream-hash-by-subset-size"},
		note:  "has no effect without `upstream-hash-by-subset`",
	},
	{
		class: annotationHarmless,
		names: []string{
			"add-base-url", "base-url-scheme", "enable-websocket", "grpc-backend", "secure-backends", "server-snippets",
			"session-cookie-hash", "upstream-fail-timeout", "upstream-max-fails", "websocket-services",
			"http-snippet", "location-snippet", "main-snippet",
		},
		note: "some charts set these, but ingress-nginx ignores them too",
	},
	{
		class:          annotationChangesBehavior,
		names:          []string{"enable-opentelemetry", "enable-opentracing", "enable-influxdb"},
		note:           "the proxies send no traces or measurements for the Ingress",
		remedy:         "trace in the application or use Fairlead's request metrics, then remove it",
		harmlessValues: []string{"false"},
	},
	{
		class:  annotationChangesBehavior,
		names:  []string{"fastcgi-index", "fastcgi-params-configmap"},
		note:   "the proxies do not speak FastCGI",
		remedy: "put a web server in front of the backend, then remove it",
		needs:  "backend-protocol",
	},
	{
		class:          annotationChangesBehavior,
		names:          []string{"limit-rate", "limit-rate-after"},
		note:           "the bandwidth of responses is not limited",
		remedy:         "use limit-connections or limit-rps instead",
		needs:          "limit-rate",
		harmlessValues: []string{"0"},
	},
	{
		class:  annotationChangesBehavior,
		names:  []string{"proxy-ssl-ciphers", "proxy-ssl-protocols"},
		note:   "connections to the backends use the proxies' TLS settings",
		remedy: "restrict versions and ciphers in the backend, then remove it",
		needs:  "proxy-ssl-secret",
	},
	{
		class:          annotationChangesBehavior,
		names:          []string{"proxy-ssl-verify-depth"},
		note:           "the length of the backend's certificate chain is not limited",
		remedy:         "use a CA with a path length constraint in proxy-ssl-secret, then remove it",
		needs:          "proxy-ssl-secret",
		harmlessValues: []string{"1"},
	},
	{
		class:          annotationChangesBehavior,
		names:          []string{"session-cookie-conditional-samesite-none"},
		note:           "old browsers also get the attribute SameSite=None",
		remedy:         "remove it, and also session-cookie-samesite if those browsers matter",
		needs:          "session-cookie-samesite",
		harmlessValues: []string{"false"},
	},
	{
		class:          annotationChangesBehavior,
		names:          []string{"upstream-hash-by-subset"},
		note:           "a key selects one target instead of a subset",
		remedy:         "remove it, and add a variable to upstream-hash-by to spread the keys",
		needs:          "upstream-hash-by",
		harmlessValues: []string{"false"},
	},
	{
		class:          annotationChangesBehavior,
		names:          []string{"use-port-in-redirects"},
		note:           "redirects do not name the port",
		remedy:         "remove it, and write the port in permanent-redirect or temporal-redirect",
		harmlessValues: []string{"false"},
	},
	{
		class:          annotationRefused,
		names:          []string{"enable-global-auth"},
		note:           "requests would not be authenticated",
		remedy:         "set auth-url on the Ingress or in defaultAnnotations of its IngressClassParameters, or remove it",
		harmlessValues: []string{"false"},
	},
	{
		class:          annotationRefused,
		names:          []string{"enable-modsecurity", "enable-owasp-core-rules"},
		note:           "no web application firewall would inspect the requests",
		remedy:         firewallRemedy,
		isFirewall:     true,
		harmlessValues: []string{"false"},
	},
	{
		class:      annotationRefused,
		names:      []string{"modsecurity-snippet"},
		note:       "its firewall rules would not apply",
		remedy:     firewallRemedy,
		isFirewall: true,
	},
	{
		class: annotationRefused,
		names: []string{
			"global-rate-limit", "global-rate-limit-window", "global-rate-limit-key", "global-rate-limit-ignored-cidrs",
		},
		note:   "the request rate would not be limited",
		remedy: "use limit-rps or limit-rpm instead, which count on each proxy",
		needs:  "global-rate-limit",
	},
	{
		class:  annotationRefused,
		names:  []string{"stream-snippet"},
		note:   "its TCP and UDP settings would not apply",
		remedy: "publish the port with a Service of type LoadBalancer, then remove it",
	},
}
