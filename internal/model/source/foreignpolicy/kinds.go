package foreignpolicy

import "k8s.io/apimachinery/pkg/runtime/schema"

// Kind is a kind of policy of another implementation. All are namespaced.
type Kind struct {
	schema.GroupVersionKind
	Resource string
}

// Kinds returns the common kinds of policies that can restrict access. The agent lists them, so
// config/rbac/ingress must allow that.
func Kinds() []Kind {
	envoy := schema.GroupVersion{Group: "gateway.envoyproxy.io", Version: "v1alpha1"}
	istio := schema.GroupVersion{Group: "security.istio.io", Version: "v1beta1"}
	istioExtensions := schema.GroupVersion{Group: "extensions.istio.io", Version: "v1alpha1"}
	istioNetworking := schema.GroupVersion{Group: "networking.istio.io", Version: "v1alpha3"}
	kgateway := schema.GroupVersion{Group: "gateway.kgateway.dev", Version: "v1alpha1"}
	kuadrant := schema.GroupVersion{Group: "kuadrant.io", Version: "v1"}
	nginx := schema.GroupVersion{Group: "gateway.nginx.org", Version: "v1alpha1"}
	gke := schema.GroupVersion{Group: "networking.gke.io", Version: "v1"}

	return []Kind{
		{envoy.WithKind("SecurityPolicy"), "securitypolicies"},
		{envoy.WithKind("ClientTrafficPolicy"), "clienttrafficpolicies"},
		{envoy.WithKind("BackendTrafficPolicy"), "backendtrafficpolicies"},
		{envoy.WithKind("EnvoyExtensionPolicy"), "envoyextensionpolicies"},
		{envoy.WithKind("EnvoyPatchPolicy"), "envoypatchpolicies"},
		{istio.WithKind("AuthorizationPolicy"), "authorizationpolicies"},
		{istio.WithKind("RequestAuthentication"), "requestauthentications"},
		{istioExtensions.WithKind("TrafficExtension"), "trafficextensions"},
		{istioExtensions.WithKind("WasmPlugin"), "wasmplugins"},
		{istioNetworking.WithKind("EnvoyFilter"), "envoyfilters"},
		{kgateway.WithKind("TrafficPolicy"), "trafficpolicies"},
		{kuadrant.WithKind("AuthPolicy"), "authpolicies"},
		{kuadrant.WithKind("RateLimitPolicy"), "ratelimitpolicies"},
		{nginx.WithKind("ClientSettingsPolicy"), "clientsettingspolicies"},
		{nginx.WithKind("AccessPolicy"), "accesspolicies"},
		{nginx.WithKind("RateLimitPolicy"), "ratelimitpolicies"},
		{nginx.WithKind("SnippetsPolicy"), "snippetspolicies"},
		{nginx.WithKind("WAFPolicy"), "wafpolicies"},
		{gke.WithKind("GCPBackendPolicy"), "gcpbackendpolicies"},
	}
}

// KongPluginKinds returns the kinds that apply to all of Kong's Gateways if they have the label
// global=true. They name no targets, so only the migration check reads them.
func KongPluginKinds() []schema.GroupVersionKind {
	kong := schema.GroupVersion{Group: kongGroup, Version: "v1"}
	return []schema.GroupVersionKind{kong.WithKind("KongClusterPlugin"), kong.WithKind("KongPlugin")}
}
