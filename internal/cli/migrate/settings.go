package migrate

import (
	"slices"
	"strconv"
	"strings"
)

// setting describes keys of the ingress-nginx ConfigMap that affect all hosts. Fairlead does not read
// that ConfigMap.
type setting struct {
	// keys can start or end with "*".
	keys  []string
	state State
	// neutral is a value that makes no difference, like an empty one.
	neutral string
	// overrides lists the annotations that replace the setting on an Ingress. "*" stands for the key.
	overrides []string
	// advice completes a sentence about the key.
	advice string
}

const keyGlobalAuthURL = "global-auth-url"

const allowUnderscores = ", which Fairlead removes by default; set spec.ingress.allowUnderscoresInHeaders in the LoadBalancerClass"

// settings is searched in order.
var settings = []setting{
	{
		keys:      []string{keyGlobalAuthURL},
		state:     Blocked,
		overrides: []string{"auth-url"},
		advice:    "requires authentication, which would be lost; copy the global-auth-* settings to the auth-* annotations of each Ingress",
	},
	{
		keys:      []string{"whitelist-source-range", "allowlist-source-range"},
		state:     Blocked,
		overrides: []string{"whitelist-source-range", "allowlist-source-range"},
		advice:    "restricts clients, which would be lost; copy it to the annotation allowlist-source-range of each Ingress",
	},
	{
		keys:      []string{"denylist-source-range"},
		state:     Blocked,
		overrides: []string{"*"},
		advice:    "denies clients, which would be lost; copy it to the annotation of the same name on each Ingress",
	},
	{
		keys:      []string{"force-ssl-redirect"},
		state:     Blocked,
		neutral:   "false",
		overrides: []string{"*"},
		advice:    "enforces HTTPS, which would be lost; copy it to the annotation of the same name on each Ingress",
	},
	{
		keys:   []string{"block-cidrs"},
		state:  Blocked,
		advice: "denies clients, which would be lost; add the ranges to the annotation denylist-source-range of each Ingress, and only then remove the key",
	},
	{
		keys:    []string{"block-*", "enable-modsecurity", "enable-owasp-modsecurity-crs"},
		state:   Blocked,
		neutral: "false",
		advice:  "filters requests, which Fairlead cannot do; filter them in the application or in a firewall, and only then remove the key",
	},
	{
		keys:   []string{"*-snippet", "plugins"},
		state:  Blocked,
		advice: "adds nginx configuration or code that may restrict access; replace it with annotations or in the application, and only then remove the key",
	},
	{
		keys:    []string{"use-forwarded-headers", "enable-real-ip"},
		state:   Changes,
		neutral: "false",
		advice:  "trusts a proxy in front; list that proxy's ranges in spec.ingress.trustedProxies of the LoadBalancerClass",
	},
	{
		keys:   []string{"proxy-real-ip-cidr"},
		state:  Changes,
		advice: "lists trusted proxies; list their ranges, but never 0.0.0.0/0, in spec.ingress.trustedProxies of the LoadBalancerClass",
	},
	{
		keys:    []string{"forwarded-for-header"},
		state:   Changes,
		neutral: "X-Forwarded-For",
		advice:  "names the header with the client's address; copy it to spec.ingress.clientAddressHeader of the LoadBalancerClass",
	},
	{
		keys:    []string{"use-proxy-protocol"},
		state:   Changes,
		neutral: "false",
		advice: "expects the PROXY protocol; if its sender stays in front of Fairlead, " +
			"set spec.ingress.acceptProxyProtocol and spec.ingress.trustedProxies in the LoadBalancerClass",
	},
	{
		keys:    []string{"enable-underscores-in-headers"},
		state:   Changes,
		neutral: "false",
		advice:  "forwards header names with underscores" + allowUnderscores,
	},
	{
		keys:    []string{"ignore-invalid-headers"},
		state:   Changes,
		neutral: "true",
		advice:  "forwards header names with underscores or dots" + allowUnderscores,
	},
	{
		keys:      []string{"proxy-body-size"},
		state:     Changes,
		neutral:   "0",
		overrides: []string{"*"},
		advice:    "limits request bodies, which Fairlead does not by default; copy it to the annotation of the same name on each Ingress",
	},
	{
		keys:      []string{"ssl-redirect"},
		state:     Changes,
		neutral:   "true",
		overrides: []string{"*"},
		advice:    "turns off the redirect to HTTPS; copy it to the annotation of the same name on each Ingress",
	},
	{
		keys:      []string{"proxy-connect-timeout", "proxy-read-timeout", "proxy-send-timeout", "custom-http-errors"},
		state:     Changes,
		overrides: []string{"*"},
		advice:    "is a default that Fairlead does not read; copy it to the annotation of the same name on each Ingress",
	},
	{
		keys:    []string{"hsts"},
		state:   Changes,
		neutral: "true",
		advice:  "turns off HSTS, and Fairlead does not read it; check the header Strict-Transport-Security before you switch, because browsers remember it",
	},
	{
		keys:   []string{"hsts-*"},
		state:  Changes,
		advice: "is not read by Fairlead; compare the header Strict-Transport-Security before you switch",
	},
	{
		keys:   []string{"ssl-protocols", "ssl-ciphers", "ssl-ecdh-curve"},
		state:  Changes,
		advice: "is not read by Fairlead; check that its TLS versions and ciphers suit your clients and your policy",
	},
	{
		keys:   []string{"add-headers", "proxy-set-headers", "hide-headers"},
		state:  Changes,
		advice: "changes headers, which may protect the application; change them with annotations or in the application",
	},
	{
		keys:    []string{"limit-rate"},
		state:   Changes,
		neutral: "0",
		advice:  "limits the bandwidth of responses, and Fairlead does not read it; limit it in the application",
	},
}

// settingFor returns the setting that has key, or nil.
func settingFor(key string) *setting {
	matches := func(pattern string) bool {
		if suffix, ok := strings.CutPrefix(pattern, "*"); ok {
			return strings.HasSuffix(key, suffix)
		}
		if prefix, ok := strings.CutSuffix(pattern, "*"); ok {
			return strings.HasPrefix(key, prefix)
		}
		return key == pattern
	}
	for i := range settings {
		if slices.ContainsFunc(settings[i].keys, matches) {
			return &settings[i]
		}
	}
	return nil
}

func (s *setting) isNeutral(value string) bool {
	value = strings.TrimSpace(value)
	return value == "" || strings.EqualFold(value, s.neutral)
}

// isOverridden reports whether key has no effect on an Ingress with these annotations.
func (s *setting) isOverridden(key string, annotations map[string]string) bool {
	if key == keyGlobalAuthURL {
		enabled, err := strconv.ParseBool(annotations[nginxPrefix+"enable-global-auth"])
		if err == nil && !enabled {
			return true
		}
	}
	return slices.ContainsFunc(s.overrides, func(name string) bool {
		if name == "*" {
			name = key
		}
		return strings.TrimSpace(annotations[nginxPrefix+name]) != ""
	})
}

func isTrue(text string) bool {
	value, err := strconv.ParseBool(strings.TrimSpace(text))
	return err == nil && value
}
