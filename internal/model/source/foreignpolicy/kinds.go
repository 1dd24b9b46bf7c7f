package foreignpolicy

import "k8s.io/apimachinery/pkg/runtime/schema"

// Kind describes a kind of another implementation.
type Kind struct {
	schema.GroupVersionKind
	Resource string
	// Referenced is true for filters and parameters, and for policies that restrict nothing. The agent does not list them.
	Referenced bool

	// fields classifies paths below spec. others classifies the remaining ones.
	fields fields
	others classifier
}

type fields map[string]classifier

const (
	useCompression = "use compression in a RoutePolicy"
	useCORS        = "use the filter CORS"
	useHeaders     = "use the filters RequestHeaderModifier and ResponseHeaderModifier"
	useRedirect    = "use the filter RequestRedirect"
	useRewrite     = "use the filter URLRewrite"
	useRetry       = "use retry in the rules, which needs the experimental CRDs"
	useTimeouts    = "use timeouts in the rules"
	useTLSOption   = "in tls.options of the listeners, set fairlead.dev/"
	reviewPatch    = "if it sets an internal address or source ranges, use the Gateway's annotations"
	useAffinity    = "use balancing or affinity in a RoutePolicy"
)

// Kinds returns the known policy, filter and parameter kinds of other Gateway API implementations, with what
// their fields do and what replaces them. Fairlead applies none of them: the agent warns about them, and
// "migrate check" reports them. Unless a kind is Referenced, config/rbac/ingress must allow listing it.
func Kinds() []Kind {
	envoy := schema.GroupVersion{Group: "gateway.envoyproxy.io", Version: "v1alpha1"}
	istio := schema.GroupVersion{Group: "security.istio.io", Version: "v1beta1"}
	istioExtensions := schema.GroupVersion{Group: "extensions.istio.io", Version: "v1alpha1"}
	istioNetworking := schema.GroupVersion{Group: "networking.istio.io", Version: "v1alpha3"}
	kong := schema.GroupVersion{Group: kongGroup, Version: "v1"}
	kgateway := schema.GroupVersion{Group: "gateway.kgateway.dev", Version: "v1alpha1"}
	kuadrant := schema.GroupVersion{Group: "kuadrant.io", Version: "v1"}
	nginx := schema.GroupVersion{Group: "gateway.nginx.org", Version: "v1alpha1"}
	gke := schema.GroupVersion{Group: "networking.gke.io", Version: "v1"}
	traefik := schema.GroupVersion{Group: "traefik.io", Version: "v1alpha1"}
	harmless, unknown := changes(""), needs(Unknown)
	irrelevant := func(any) []Setting { return nil }

	return []Kind{
		{GroupVersionKind: envoy.WithKind("SecurityPolicy"), Resource: "securitypolicies", others: unknown, fields: fields{
			"apiKeyAuth":    needs(ExternalAuth),
			"authorization": classifyAuthorization,
			"basicAuth":     needs(BasicAuth),
			"cors":          changes(useCORS),
			"extAuth":       needs(ExternalAuth),
			"jwt":           needs(ExternalAuth),
			"oidc":          needs(ExternalAuth),
		}},
		{GroupVersionKind: envoy.WithKind("ClientTrafficPolicy"), Resource: "clienttrafficpolicies", others: harmless, fields: fields{
			"headers.earlyRequestHeaders": changes(useHeaders),
			"headers.lateResponseHeaders": changes(useHeaders),
			"tls.ciphers":                 changes(useTLSOption + "cipher-suites"),
			"tls.clientValidation":        needs(ClientCertificates),
			"tls.ecdhCurves":              changes(useTLSOption + "curves"),
			"tls.maxVersion":              changes(useTLSOption + "max-version"),
			"tls.minVersion":              changes(useTLSOption + "min-version"),
		}},
		{GroupVersionKind: envoy.WithKind("BackendTrafficPolicy"), Resource: "backendtrafficpolicies", others: harmless, fields: fields{
			"compression":          changes(useCompression),
			"compressor":           changes(useCompression),
			"faultInjection.abort": unknown,
			"loadBalancer":         changes(useAffinity),
			"rateLimit":            needs(ClientLimits),
			"requestBuffer":        needs(BodyLimit),
			"retry":                changes(useRetry),
			"timeout":              changes(useTimeouts),
		}},
		{GroupVersionKind: envoy.WithKind("EnvoyExtensionPolicy"), Resource: "envoyextensionpolicies", others: unknown},
		{GroupVersionKind: envoy.WithKind("EnvoyPatchPolicy"), Resource: "envoypatchpolicies", others: unknown},
		{GroupVersionKind: istio.WithKind("AuthorizationPolicy"), Resource: "authorizationpolicies", others: unknown},
		{GroupVersionKind: istio.WithKind("RequestAuthentication"), Resource: "requestauthentications", others: needs(ExternalAuth)},
		{GroupVersionKind: istioExtensions.WithKind("TrafficExtension"), Resource: "trafficextensions", others: unknown},
		{GroupVersionKind: istioExtensions.WithKind("WasmPlugin"), Resource: "wasmplugins", others: unknown},
		{GroupVersionKind: istioNetworking.WithKind("EnvoyFilter"), Resource: "envoyfilters", others: unknown},
		{GroupVersionKind: kgateway.WithKind("TrafficPolicy"), Resource: "trafficpolicies", others: unknown, fields: fields{
			"apiKeyAuth":      needs(ExternalAuth),
			"autoHostRewrite": changes(useRewrite),
			"basicAuth":       needs(BasicAuth),
			"buffer":          needs(BodyLimit),
			"compression":     changes(useCompression),
			"cors":            changes(useCORS),
			"extAuth":         needs(ExternalAuth),
			"headerModifiers": changes(useHeaders),
			"jwtAuth":         needs(ExternalAuth),
			"oauth2":          needs(ExternalAuth),
			"rateLimit":       needs(ClientLimits),
			"retry":           changes(useRetry),
			"statPrefix":      harmless,
			"timeouts":        changes(useTimeouts),
			"tracing":         harmless,
			"urlRewrite":      changes(useRewrite),
		}},
		{GroupVersionKind: kuadrant.WithKind("AuthPolicy"), Resource: "authpolicies", others: needs(ExternalAuth)},
		{GroupVersionKind: kuadrant.WithKind("RateLimitPolicy"), Resource: "ratelimitpolicies", others: needs(ClientLimits)},
		{GroupVersionKind: nginx.WithKind("ClientSettingsPolicy"), Resource: "clientsettingspolicies", others: harmless, fields: fields{
			"body.maxSize": needs(BodyLimit),
		}},
		{GroupVersionKind: nginx.WithKind("AccessPolicy"), Resource: "accesspolicies", others: unknown},
		{GroupVersionKind: nginx.WithKind("RateLimitPolicy"), Resource: "ratelimitpolicies", others: needs(ClientLimits)},
		{GroupVersionKind: nginx.WithKind("SnippetsPolicy"), Resource: "snippetspolicies", others: unknown},
		{GroupVersionKind: nginx.WithKind("WAFPolicy"), Resource: "wafpolicies", others: unknown},
		{GroupVersionKind: gke.WithKind("GCPBackendPolicy"), Resource: "gcpbackendpolicies", others: harmless, fields: fields{
			"default.iap":            needs(ExternalAuth),
			"default.securityPolicy": unknown,
			"default.timeoutSec":     changes(useTimeouts),
		}},

		{GroupVersionKind: envoy.WithKind("EnvoyProxy"), Referenced: true, others: harmless, fields: fields{
			"mergeGateways": changes("give the Gateways a sharing key, or use ListenerSets if they have the same port"),
			"provider.kubernetes.envoyService.annotations":              classifyServiceAnnotations,
			"provider.kubernetes.envoyService.loadBalancerIP":           changes("use spec.addresses of the Gateway"),
			"provider.kubernetes.envoyService.loadBalancerSourceRanges": needs(AllowedRanges),
			"provider.kubernetes.envoyService.patch":                    changes(reviewPatch),
			"provider.kubernetes.envoyService.type":                     classifyServiceType,

			// These only operate the old proxies.
			"logging":                                                irrelevant,
			"provider.kubernetes.envoyDaemonSet":                     irrelevant,
			"provider.kubernetes.envoyDeployment":                    irrelevant,
			"provider.kubernetes.envoyHpa":                           irrelevant,
			"provider.kubernetes.envoyPDB":                           irrelevant,
			"provider.kubernetes.envoyService.externalTrafficPolicy": irrelevant,
			"provider.type":                                          irrelevant,
			"shutdown":                                               irrelevant,
			"telemetry.accessLog":                                    irrelevant,
			"telemetry.metrics":                                      irrelevant,
		}},
		{GroupVersionKind: envoy.WithKind("HTTPRouteFilter"), Referenced: true, others: unknown, fields: fields{
			"credentialInjection": changes(useHeaders),
			"urlRewrite":          changes(useRewrite),
		}},
		{GroupVersionKind: kong.WithKind("KongClusterPlugin"), Referenced: true, others: unknown},
		{GroupVersionKind: kong.WithKind("KongPlugin"), Referenced: true, others: unknown},
		{GroupVersionKind: nginx.WithKind("AuthenticationFilter"), Referenced: true, others: unknown, fields: fields{
			"basic": needs(BasicAuth),
			"oidc":  needs(ExternalAuth),
			"type":  irrelevant,
		}},
		{GroupVersionKind: nginx.WithKind("ObservabilityPolicy"), Referenced: true, others: harmless},
		{GroupVersionKind: nginx.WithKind("ProxySettingsPolicy"), Referenced: true, others: harmless},
		{GroupVersionKind: traefik.WithKind("Middleware"), Referenced: true, others: unknown, fields: fields{
			"addPrefix":                    changes(useRewrite),
			"basicAuth":                    needs(BasicAuth),
			"buffering":                    needs(BodyLimit),
			"circuitBreaker":               harmless,
			"compress":                     changes(useCompression),
			"contentType":                  harmless,
			"digestAuth":                   needs(BasicAuth),
			"errors":                       harmless,
			"forwardAuth":                  needs(ExternalAuth),
			"headers":                      changes(useHeaders),
			"inFlightReq":                  needs(ClientLimits),
			"ipAllowList.ipStrategy":       harmless,
			"ipAllowList.rejectStatusCode": harmless,
			"ipAllowList.sourceRange":      needs(AllowedRanges),
			"ipWhiteList.ipStrategy":       harmless,
			"ipWhiteList.sourceRange":      needs(AllowedRanges),
			"rateLimit":                    needs(ClientLimits),
			"redirectRegex":                changes(useRedirect),
			"redirectScheme":               changes(useRedirect),
			"replacePath":                  changes(useRewrite),
			"replacePathRegex":             changes(useRewrite),
			"retry":                        changes(useRetry),
			"stripPrefix":                  changes(useRewrite),
			"stripPrefixRegex":             changes(useRewrite),
		}},
	}
}

// Find returns the description of a kind. Every field of an unknown kind may restrict access.
func Find(groupKind schema.GroupKind) (kind Kind, known bool) {
	for _, k := range Kinds() {
		if k.GroupKind() == groupKind {
			return k, true
		}
	}
	return Kind{others: needs(Unknown)}, false
}
