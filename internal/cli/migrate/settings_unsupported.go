package migrate

import (
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/util/commalist"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/sets"
)

// unsupported describes keys of the ConfigMap for which a class has no field. They share one finding.
type unsupported struct {
	// defaults maps each key to the value that makes no difference.
	defaults map[string]string
	// needs lists keys of which one must be true for these to have an effect.
	needs []string
	// concerns is nil if no answer changes.
	concerns scope
	advice   string
}

var unsupportedKeys = []unsupported{
	{
		defaults: map[string]string{"use-forwarded-headers": "false", "enable-real-ip": "false"},
		concerns: allIngresses,
		advice: "if a proxy is in front, list its ranges from proxy-real-ip-cidr, but never 0.0.0.0/0, " +
			"in spec.ingress.trustedProxies of the LoadBalancerClass, and let it keep the Host header, " +
			"because Fairlead does not use its X-Forwarded-Host and X-Forwarded-Port",
	},
	{
		defaults: map[string]string{"forwarded-for-header": "X-Forwarded-For"},
		needs:    []string{"use-forwarded-headers", "enable-real-ip"},
		concerns: allIngresses,
		advice:   "copy it to spec.ingress.clientAddressHeader of the LoadBalancerClass",
	},
	{
		defaults: map[string]string{"compute-full-forwarded-for": "false", "forwarded-host-header": "X-Forwarded-Host"},
		needs:    []string{"use-forwarded-headers"},
		concerns: allIngresses,
		advice:   "let the backends read X-Original-Forwarded-For for the chain of proxies, and Host for the name",
	},
	{
		defaults: map[string]string{"use-proxy-protocol": "false"},
		concerns: allIngresses,
		advice: "if its sender stays in front of Fairlead, " +
			"set spec.ingress.acceptProxyProtocol and spec.ingress.trustedProxies in the LoadBalancerClass",
	},
	{
		defaults: map[string]string{"enable-underscores-in-headers": "false", "ignore-invalid-headers": "true"},
		concerns: allIngresses,
		advice:   "to forward header names with underscores or dots, set spec.ingress.allowUnderscoresInHeaders in the LoadBalancerClass",
	},
	{
		defaults: map[string]string{"http-redirect-code": "308", "use-port-in-redirects": "false"},
		concerns: allIngresses,
		advice:   "check that clients follow redirects to HTTPS with status 308 and without a port",
	},
	{
		defaults: map[string]string{"limit-req-status-code": "503", "limit-conn-status-code": "503"},
		concerns: withAnnotation("limit-rps", "limit-rpm", "limit-connections"),
		advice:   "let clients that exceed a limit expect status 503",
	},
	{
		defaults: map[string]string{"limit-conn-zone-variable": "$binary_remote_addr"},
		concerns: withAnnotation("limit-rps", "limit-rpm", "limit-connections"),
		advice:   "choose limits that suit a single client address",
	},
	{
		defaults: map[string]string{"limit-rate": "0"},
		concerns: withoutAnnotation("limit-rate"),
		advice:   "limit the bandwidth of responses in the application",
	},
	{
		defaults: map[string]string{"gzip-types": "", "gzip-min-length": "256", "gzip-disable": ""},
		needs:    []string{"use-gzip"},
		concerns: allIngresses,
		advice:   "compress in the application if it matters which responses are compressed",
	},
	{
		defaults: map[string]string{"brotli-types": "", "brotli-min-length": "20"},
		needs:    []string{"enable-brotli"},
		concerns: allIngresses,
		advice:   "compress in the application if it matters which responses are compressed",
	},
	{
		defaults: map[string]string{"use-http2": "true"},
		concerns: allIngresses,
		advice:   "test the clients with HTTP/2, which Fairlead always offers",
	},
	{
		defaults: map[string]string{"generate-request-id": "true"},
		concerns: allIngresses,
		advice:   "check that the backends accept a generated X-Request-ID",
	},
	{
		defaults: map[string]string{"ssl-dh-param": ""},
		concerns: allIngresses,
		advice:   "update the clients that support only DHE ciphers",
	},
	{
		defaults: map[string]string{"bind-address": ""},
		concerns: allIngresses,
		advice:   "set spec.internal or spec.sourceRanges unless the hosts are public",
	},
	{
		defaults: map[string]string{"ssl-reject-handshake": "false"},
		advice:   "clients that name no host can see a certificate, so remove spec.defaultCertificate if its names are secret",
	},
	{
		defaults: map[string]string{"enable-ocsp": "false"},
		advice:   "use certificates that do not require OCSP stapling",
	},
	{
		defaults: map[string]string{"enable-opentelemetry": "false", "enable-opentracing": "false"},
		advice:   "start traces in the application",
	},
	{
		defaults: map[string]string{"stream-snippet": ""},
		advice:   "create a Service of type LoadBalancer for each of its ports",
	},
}

// checkUnsupported reports the keys in ingress-nginx's ConfigMap for which a class has no equivalent. ModSecurity and
// Lua plugins block the migration, because they may protect the backends.
func (c *class) checkUnsupported(o *Objects) {
	const thenRemove = "; do that in the application or in a firewall, and only then remove the key"
	if c.boolean("enable-modsecurity", false) {
		c.loseRestriction("enable-modsecurity filters requests, which Fairlead cannot do" + thenRemove)
	}
	if c.controller.value("plugins") != "" {
		c.loseRestriction("plugins runs Lua, which may restrict access" + thenRemove)
	}
	c.checkAnnotationPolicy(o)

	value := c.controller.value
	raisesLimits := ingressnginx.RaisesHeaderLimit(value("large-client-header-buffers")) ||
		ingressnginx.RaisesHeaderLimit(value("client-header-buffer-size")) ||
		ingressnginx.SplitGlobalSnippet(value("http-snippet")+"\n"+value("server-snippet")).RaisesHeaderLimits
	if raisesLimits {
		finding := differenceFinding(c.object(), ingressnginx.DifferenceRaisedHeaderLimits)
		c.differences = append(c.differences, difference{finding, allIngresses})
	}

	for _, u := range unsupportedKeys {
		const format = "A class has no equivalent of %s; %s"
		keys := strings.Join(c.changedKeys(u), " and ")
		switch {
		case keys == "", keys == "use-proxy-protocol" && c.replacesProxyProtocolSender:
		case u.concerns == nil:
			c.advise(format, keys, u.advice)
		default:
			c.reportFor(u.concerns, Changes, format, keys, u.advice)
		}
	}
}

// changedKeys returns the sorted keys of u that are in effect in ingress-nginx's ConfigMap with a value other than
// their default. Only those need a finding.
func (c *class) changedKeys(u unsupported) []string {
	if len(u.needs) > 0 && !slices.ContainsFunc(u.needs, func(key string) bool { return isTrue(c.controller.value(key)) }) {
		return nil
	}

	var keys []string
	for key, neutral := range u.defaults {
		if value := c.controller.value(key); value != "" && !strings.EqualFold(value, neutral) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// checkAnnotationPolicy reports the annotations that ingress-nginx's ConfigMap forbids, for example by risk
// level or with a word blocklist. Fairlead has no such policy, so they would take effect after the migration.
func (c *class) checkAnnotationPolicy(o *Objects) {
	const remedy = ", but Fairlead applies them; remove those that should have no effect"
	risk := strings.ToLower(c.controller.value("annotations-risk-level"))
	if risk == "low" || risk == "medium" {
		c.report(Changes, "annotations-risk-level refuses many annotations"+remedy)
	} else if risk == "high" || !isTrue(c.controller.value("allow-snippet-annotations")) {
		c.reportFor(withAnnotation("configuration-snippet", "server-snippet", "auth-snippet"), Changes,
			"Current versions of ingress-nginx refuse snippets without allow-snippet-annotations and the risk level Critical"+remedy)
	}

	allowed := sets.New(commalist.Split(c.controller.value("global-allowed-response-headers"))...)
	hasOtherHeader := func(ing *networkingv1.Ingress) bool {
		headers := o.configMap(annotation(ing, "custom-headers"))
		return headers != nil && !allowed.IsSuperset(sets.KeySet(headers.Data))
	}
	c.reportFor(hasOtherHeader, Changes, "global-allowed-response-headers refuses some headers in custom-headers"+remedy)

	words := commalist.Split(c.controller.value("annotation-value-word-blocklist"))
	hasWord := func(ing *networkingv1.Ingress) bool {
		for key, value := range ing.Annotations {
			inValue := func(word string) bool { return strings.Contains(value, word) }
			if strings.HasPrefix(key, nginxPrefix) && slices.ContainsFunc(words, inValue) {
				return true
			}
		}
		return false
	}
	c.reportFor(hasWord, Changes, "annotation-value-word-blocklist refuses some annotations"+remedy)
}
