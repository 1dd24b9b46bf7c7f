package gatewaygraph

// This file reports the settings that have no effect.

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/foreignpolicy"
	"fairlead.dev/fairlead/internal/model/source/lbaddress"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// MaxListedSettings limits a list in the message of a condition.
const MaxListedSettings = 4

// kongPlugins on a Service applies plugins to all routes that use it.
const kongPlugins = "konghq.com/plugins"

// replaceUnknown completes a sentence about a setting whose effect Fairlead does not know.
const replaceUnknown = "may restrict access; first replace any protection with a RoutePolicy " +
	"(externalAuth, basicAuth or allowedSourceRanges)"

// IgnoredSettings holds problems with the reasons ProtectionIgnored and SettingIgnored.
type IgnoredSettings []*diagnostic.Problem

func (s *IgnoredSettings) addf(format string, args ...any) {
	*s = append(*s, diagnostic.Problemf(feedback.ReasonSettingIgnored, format, args...))
}

// addForeignPolicies reports the policies of other implementations that select an object.
func (s *IgnoredSettings) addForeignPolicies(policies []*foreignpolicy.Policy, kind string, o metav1.Object) {
	for _, p := range policies {
		if p.Selects(kind, o) {
			*s = append(*s, ignoredPolicy(p, kind+" "+path.Join(o.GetNamespace(), o.GetName())))
		}
	}
}

// ignoredPolicy returns the warning for a policy of another implementation. target names what it applies to.
func ignoredPolicy(p *foreignpolicy.Policy, target string) *diagnostic.Problem {
	return diagnostic.Problemf(feedback.ReasonProtectionIgnored,
		"%s targets %s, and Fairlead does not apply it; replace it with a RoutePolicy before you delete it", p.Title, target)
}

// addAnnotations reports annotations that Fairlead does not read. Call it before addf, so that
// protections come first.
func (s *IgnoredSettings) addAnnotations(keys []string) {
	var harmless []string
	for _, key := range slices.Sorted(slices.Values(keys)) {
		if mayRestrict(key) {
			*s = append(*s, diagnostic.Problemf(feedback.ReasonProtectionIgnored, "Fairlead ignores the annotation %s, which %s", key, replaceUnknown))
		} else {
			harmless = append(harmless, key)
		}
	}
	if len(harmless) > 0 {
		advice := ""
		if slices.ContainsFunc(harmless, func(key string) bool { return strings.HasPrefix(key, v1alpha1.GroupVersion.Group+"/") }) {
			advice = " (upgrade the agent if one belongs to a newer version)"
		}
		s.addf("these annotations have no effect here: %s%s", diagnostic.List(harmless, MaxListedSettings), advice)
	}
}

// configuresProxy reports whether an annotation is meant for Fairlead, another load balancer or another proxy.
func configuresProxy(key string) bool {
	prefixes := []string{
		v1alpha1.GroupVersion.Group + "/", "konghq.com/", "networking.istio.io/", "gateway.envoyproxy.io/", "service.cilium.io/",
		"projectcontour.io/", "nginx.org/", "haproxy.org/", "k8s.apisix.apache.org/",
	}
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(strings.ToLower(key), prefix) }
	return slices.ContainsFunc(prefixes, hasPrefix) || strings.Contains(key, "ingress.kubernetes.io/") || lbaddress.IsForeign(key)
}

// mayRestrict reports whether the name of an annotation for a proxy suggests an access restriction.
func mayRestrict(key string) bool {
	_, name, _ := strings.Cut(key, "/")
	words := []string{"auth", "plugins", "middlewares", "source-range", "security-groups", "snippet", "internal", "service-type"}
	return configuresProxy(key) && slices.ContainsFunc(words, func(word string) bool { return strings.Contains(name, word) })
}

func isGatewayAnnotation(key string) bool {
	others := []string{v1alpha1.AnnotationClass, lbclass.AnnotationExpose, v1.AnnotationLoadBalancerSourceRangesKey}
	return slices.Contains(others, key) || lbclass.IsScopeAnnotation(key) || slices.Contains(lbaddress.Annotations(), key)
}

// proxyAnnotations returns the annotations of o that configure a proxy, except for the supported ones.
func proxyAnnotations(o Object, supported ...string) (keys []string) {
	for key := range o.GetAnnotations() {
		if configuresProxy(key) && !slices.Contains(supported, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// IgnoredOfParent returns a warning for each setting of a Gateway or ListenerSet that has no effect in Fairlead, such
// as another implementation's policy. Ignored access restrictions come first.
func (gr *Graph) IgnoredOfParent(p *Parent) IgnoredSettings {
	var ignored IgnoredSettings
	ignored.addForeignPolicies(gr.ForeignPolicies, p.Kind, p)
	if p.Kind == KindGateway {
		ignored.addForeignPolicies(gr.ForeignPolicies, KindGatewayClass, &metav1.ObjectMeta{Name: string(p.Gateway.spec.GatewayClassName)})
		ignored.addGateway(p.Gateway)
	} else {
		ignored.addAnnotations(proxyAnnotations(p))
	}

	for _, l := range p.Listeners {
		var keys []string
		for key := range ptr.Deref(l.TLS, gwv1.ListenerTLSConfig{}).Options {
			if !strings.HasPrefix(string(key), v1alpha1.GroupVersion.Group+"/") { // configureTLS handles the others.
				keys = append(keys, string(key))
			}
		}
		if len(keys) > 0 {
			slices.Sort(keys)
			ignored.addf("these tls.options of listener %s have no effect: %s", l.Name, diagnostic.List(keys, MaxListedSettings))
		}
	}
	return ignored
}

// addGateway adds warnings for the annotations and spec fields of g that have no effect in Fairlead. They are often
// left over from another Gateway API implementation.
func (s *IgnoredSettings) addGateway(g *Gateway) {
	infrastructure := ptr.Deref(g.spec.Infrastructure, gwv1.GatewayInfrastructure{})
	var unread []string
	for key := range g.allAnnotations {
		// Other controllers can read the metadata, but would get these annotations only from a generated object.
		_, forGenerated := infrastructure.Annotations[gwv1.AnnotationKey(key)]
		if !isGatewayAnnotation(key) && (forGenerated || configuresProxy(key)) {
			unread = append(unread, key)
		}
	}
	s.addAnnotations(unread)

	for _, invalid := range g.invalidAnnotations {
		s.addf("the annotation %s: %s", invalid.Key, invalid.Message)
	}
	for _, key := range g.overruledAddressAnnotations() {
		s.addf("the annotation %s is ignored because the Gateway has or requests another address; use spec.addresses", key)
	}
	if len(infrastructure.Labels) > 0 {
		s.addf("spec.infrastructure.labels has no effect because a Gateway has no Service or Pods; "+
			"to select a pool, use the annotation %s", v1alpha1.AnnotationAddressPool)
	}
	if usesDefaultGateways(g.spec.DefaultScope) {
		s.addf("spec.defaultScope is not supported; name the Gateway in spec.parentRefs of its routes")
	}
}

func usesDefaultGateways(value gwv1.GatewayDefaultScope) bool {
	return value != "" && value != gwv1.GatewayDefaultScopeNone
}

// Ignored returns a warning for each setting of a route or its backends that has no effect in Fairlead, such as a
// Kong plugin. Ignored access restrictions come first, because the status lists only the first few warnings.
func (b *Binding) Ignored() IgnoredSettings {
	var ignored IgnoredSettings
	ignored.addForeignPolicies(b.graph.ForeignPolicies, b.Route.Kind, b.Route)
	for _, service := range b.services() {
		ignored.addForeignPolicies(b.graph.ForeignPolicies, KindService, service)
		if service.Annotations[kongPlugins] != "" {
			ignored = append(ignored, diagnostic.Problemf(feedback.ReasonProtectionIgnored,
				"Fairlead ignores the annotation %s of Service %s, which %s", kongPlugins, keyOf(service), replaceUnknown))
		}
	}
	ignored.addAnnotations(proxyAnnotations(b.Route, v1alpha1.AnnotationMultiCluster))
	if usesDefaultGateways(b.Route.defaultScope()) {
		ignored.addf("spec.useDefaultGateways is not supported; name each Gateway in spec.parentRefs")
	}

	for i, rule := range b.Route.rules {
		redirects := slices.ContainsFunc(rule.Filters, func(f gwv1.HTTPRouteFilter) bool { return f.RequestRedirect != nil })
		mirrors := slices.ContainsFunc(rule.Filters, func(f gwv1.HTTPRouteFilter) bool { return f.RequestMirror != nil })
		if redirects && mirrors {
			ignored.addf("spec.rules[%d] redirects, so its filter RequestMirror has no effect", i)
		}
		if variable := envoyVariableIn(rule); variable != "" {
			ignored.addf("spec.rules[%d] sends %.60s as text, because Gateway API has no variables in headers; "+
				"remove the header, and let the backend read a proxy header such as X-Real-IP", i, variable)
		}
	}
	for _, service := range b.services() {
		for _, p := range b.graph.servicePolicies[keyOf(service)] {
			if len(p.Spec.Options) > 0 {
				ignored.addf("spec.options of BackendTLSPolicy %s has no effect", keyOf(p))
			}
		}
	}
	return ignored
}

// services returns the Services of the backends, sorted by name.
func (b *Binding) services() (services []*v1.Service) {
	for _, name := range slices.Sorted(maps.Keys(b.Backends)) {
		services = append(services, b.Backends[name].Port.Service)
	}
	return slices.CompactFunc(services, func(a, b *v1.Service) bool { return keyOf(a) == keyOf(b) })
}

// envoyVariable matches what some other implementations expand in a header, such as %REQ(X-USER)%. Unlike a
// percent-encoded text, its name has at least three letters.
var envoyVariable = regexp.MustCompile(`%[A-Z][A-Z_]{2,}(\([^)]*\))?(:\d+)?%`)

// envoyVariableIn returns the first Envoy variable, such as %REQ(X-USER)%, in the header modifiers of rule, or "".
// Some other implementations expand these. Fairlead sends them as text, so the route gets a warning.
func envoyVariableIn(rule gwv1.HTTPRouteRule) string {
	filters := slices.Clone(rule.Filters)
	for _, backend := range rule.BackendRefs {
		filters = append(filters, backend.Filters...)
	}

	for _, filter := range filters {
		request := ptr.Deref(filter.RequestHeaderModifier, gwv1.HTTPHeaderFilter{})
		response := ptr.Deref(filter.ResponseHeaderModifier, gwv1.HTTPHeaderFilter{})
		for _, header := range slices.Concat(request.Set, request.Add, response.Set, response.Add) {
			if variable := envoyVariable.FindString(header.Value); variable != "" {
				return variable
			}
		}
	}
	return ""
}

// defaultScope returns spec.useDefaultGateways.
func (r *Route) defaultScope() gwv1.GatewayDefaultScope {
	switch o := r.Object.(type) {
	case *gwv1.HTTPRoute:
		return o.Spec.UseDefaultGateways
	case *gwv1.GRPCRoute:
		return o.Spec.UseDefaultGateways
	case *gwv1.TLSRoute:
		return o.Spec.UseDefaultGateways
	case *gwv1.TCPRoute:
		return o.Spec.UseDefaultGateways
	}
	return r.Object.(*gwv1.UDPRoute).Spec.UseDefaultGateways
}
