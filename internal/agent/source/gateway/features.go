package gateway

import (
	"slices"

	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/gateway-api/pkg/features"
)

// supportedFeatures returns the Gateway API features to advertise in a GatewayClass's status: those that
// Fairlead implements and the installed CRDs can express. The specification requires the list sorted.
func supportedFeatures(crds gatewayapi.Installation) (supported []gwv1.SupportedFeature) {
	var names []features.FeatureName
	addIf := func(allowed bool, more ...features.FeatureName) {
		if allowed {
			names = append(names, more...)
		}
	}

	addIf(crds.Serves(graph.KindGateway),
		features.SupportGateway,
		features.SupportGatewayPort8080,
		features.SupportGatewayStaticAddresses,
		features.SupportGatewayHTTPListenerIsolation,
		features.SupportGatewayHTTPSListenerDetectMisdirectedRequests,
	)
	addIf(crds.Serves(graph.KindReferenceGrant), features.SupportReferenceGrant)
	addIf(crds.Serves(graph.KindListenerSet) && crds.HasField(graph.KindGateway, "spec.allowedListeners"), features.SupportListenerSet)
	addIf(crds.IsOptional(graph.KindGateway, "spec.addresses", "value"), features.SupportGatewayAddressEmpty)
	addIf(crds.HasField(graph.KindGateway, "spec.tls.frontend"),
		features.SupportGatewayFrontendClientCertificateValidation,
		features.SupportGatewayFrontendClientCertificateValidationInsecureFallback,
	)
	addIf(crds.HasField(graph.KindGateway, "spec.tls.backend"), features.SupportGatewayBackendClientCertificate)
	addIf(crds.Serves(graph.KindTLSPolicy), features.SupportBackendTLSPolicy)
	addIf(crds.HasField(graph.KindTLSPolicy, "spec.validation.subjectAltNames"), features.SupportBackendTLSPolicySANValidation)
	addIf(crds.Serves(graph.KindHTTPRoute),
		features.SupportHTTPRoute,
		features.SupportHTTPRouteParentRefPort,
		features.SupportHTTPRouteDestinationPortMatching,
		features.SupportHTTPRouteMethodMatching,
		features.SupportHTTPRouteQueryParamMatching,
		features.SupportHTTPRouteResponseHeaderModification,
		features.SupportHTTPRouteBackendRequestHeaderModification,
		features.SupportHTTPRouteHostRewrite,
		features.SupportHTTPRoutePathRewrite,
		features.SupportHTTPRoutePathRedirect,
		features.SupportHTTPRoutePortRedirect,
		features.SupportHTTPRouteSchemeRedirect,
		features.SupportHTTPRouteRequestMirror,
		features.SupportHTTPRouteRequestMultipleMirrors,
		features.SupportHTTPRouteRequestTimeout,
		features.SupportHTTPRouteBackendTimeout,
		features.SupportHTTPRouteBackendProtocolH2C,
		features.SupportHTTPRouteBackendProtocolWebSocket,
	)
	addIf(crds.HasField(graph.KindHTTPRoute, "spec.rules.name"), features.SupportHTTPRouteNamedRouteRule)
	addIf(crds.HasField(graph.KindHTTPRoute, "spec.rules.filters.cors"), features.SupportHTTPRouteCORS)
	addIf(crds.HasValue(graph.KindHTTPRoute, "spec.rules.filters.requestRedirect.statusCode", "308"),
		features.SupportHTTPRoute303RedirectStatusCode,
		features.SupportHTTPRoute307RedirectStatusCode,
		features.SupportHTTPRoute308RedirectStatusCode,
	)
	addIf(crds.HasField(graph.KindHTTPRoute, "spec.rules.filters.requestMirror.percent"), features.SupportHTTPRouteRequestPercentageMirror)
	addIf(crds.HasField(graph.KindHTTPRoute, "spec.rules.filters.externalAuth"),
		features.SupportHTTPRouteExternalAuth,
		features.SupportHTTPRouteExternalAuthHTTP,
		features.SupportHTTPRouteExternalAuthForwardBody,
	)
	addIf(crds.Serves(graph.KindGRPCRoute), features.SupportGRPCRoute, features.SupportGRPCRouteRequestHeaderModifier)
	addIf(crds.HasField(graph.KindGRPCRoute, "spec.rules.name"), features.SupportGRPCRouteNamedRouteRule)
	addIf(crds.Serves(graph.KindTLSRoute),
		features.SupportTLSRoute,
		features.SupportTLSRouteModeTerminate,
		features.SupportTLSRouteModeMixed,
	)
	addIf(crds.Serves(graph.KindTCPRoute), features.SupportTCPRoute)
	addIf(crds.Serves(graph.KindUDPRoute), features.SupportUDPRoute)
	addIf(crds.HasField(graph.KindHTTPRoute, "spec.rules.retry"),
		features.SupportHTTPRouteRetryCodes,
		features.SupportHTTPRouteRetryConnectionError,
	)

	slices.Sort(names)
	for _, name := range names {
		supported = append(supported, gwv1.SupportedFeature{Name: gwv1.FeatureName(name)})
	}
	return supported
}
