package gateway

import (
	"slices"

	"fairlead.dev/fairlead/internal/kube/gatewayapi"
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

	addIf(crds.Serves(kindGateway),
		features.SupportGateway,
		features.SupportGatewayPort8080,
		features.SupportGatewayStaticAddresses,
		features.SupportGatewayHTTPListenerIsolation,
		features.SupportGatewayHTTPSListenerDetectMisdirectedRequests,
	)
	addIf(crds.Serves(kindGrant), features.SupportReferenceGrant)
	addIf(crds.Serves(kindListenerSet) && crds.HasField(kindGateway, "spec.allowedListeners"), features.SupportListenerSet)
	addIf(crds.IsOptional(kindGateway, "spec.addresses", "value"), features.SupportGatewayAddressEmpty)
	addIf(crds.HasField(kindGateway, "spec.tls.frontend"),
		features.SupportGatewayFrontendClientCertificateValidation,
		features.SupportGatewayFrontendClientCertificateValidationInsecureFallback,
	)
	addIf(crds.HasField(kindGateway, "spec.tls.backend"), features.SupportGatewayBackendClientCertificate)
	addIf(crds.Serves(kindTLSPolicy), features.SupportBackendTLSPolicy)
	addIf(crds.HasField(kindTLSPolicy, "spec.validation.subjectAltNames"), features.SupportBackendTLSPolicySANValidation)
	addIf(crds.Serves(kindHTTP),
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
	addIf(crds.HasField(kindHTTP, "spec.rules.name"), features.SupportHTTPRouteNamedRouteRule)
	addIf(crds.HasField(kindHTTP, "spec.rules.filters.cors"), features.SupportHTTPRouteCORS)
	addIf(crds.HasValue(kindHTTP, "spec.rules.filters.requestRedirect.statusCode", "308"),
		features.SupportHTTPRoute303RedirectStatusCode,
		features.SupportHTTPRoute307RedirectStatusCode,
		features.SupportHTTPRoute308RedirectStatusCode,
	)
	addIf(crds.HasField(kindHTTP, "spec.rules.filters.requestMirror.percent"), features.SupportHTTPRouteRequestPercentageMirror)
	addIf(crds.HasField(kindHTTP, "spec.rules.filters.externalAuth"),
		features.SupportHTTPRouteExternalAuth,
		features.SupportHTTPRouteExternalAuthHTTP,
		features.SupportHTTPRouteExternalAuthForwardBody,
	)
	addIf(crds.Serves(kindGRPC), features.SupportGRPCRoute, features.SupportGRPCRouteRequestHeaderModifier)
	addIf(crds.HasField(kindGRPC, "spec.rules.name"), features.SupportGRPCRouteNamedRouteRule)
	addIf(crds.Serves(kindTLS),
		features.SupportTLSRoute,
		features.SupportTLSRouteModeTerminate,
		features.SupportTLSRouteModeMixed,
	)
	addIf(crds.Serves(kindTCP), features.SupportTCPRoute)
	addIf(crds.Serves(kindUDP), features.SupportUDPRoute)
	addIf(crds.HasField(kindHTTP, "spec.rules.retry"),
		features.SupportHTTPRouteRetryCodes,
		features.SupportHTTPRouteRetryConnectionError,
	)

	slices.Sort(names)
	for _, name := range names {
		supported = append(supported, gwv1.SupportedFeature{Name: gwv1.FeatureName(name)})
	}
	return supported
}
