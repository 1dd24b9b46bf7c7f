object: GatewayClass public
status:
  conditions:
  - Accepted=True (Accepted)
  supportedFeatures:
  - name: BackendTLSPolicy
  - name: BackendTLSPolicySANValidation
  - name: GRPCRoute
  - name: GRPCRouteNamedRouteRule
  - name: Gateway
  - name: GatewayAddressEmpty
  - name: GatewayBackendClientCertificate
  - name: GatewayFrontendClientCertificateValidation
  - name: GatewayFrontendClientCertificateValidationInsecureFallback
  - name: GatewayHTTPListenerIsolation
  - name: GatewayHTTPSListenerDetectMisdirectedRequests
  - name: GatewayPort8080
  - name: GatewayStaticAddresses
  - name: HTTPRoute
  - name: HTTPRoute303RedirectStatusCode
  - name: HTTPRoute307RedirectStatusCode
  - name: HTTPRoute308RedirectStatusCode
  - name: HTTPRouteBackendProtocolH2C
  - name: HTTPRouteBackendProtocolWebSocket
  - name: HTTPRouteBackendRequestHeaderModification
  - name: HTTPRouteBackendTimeout
  - name: HTTPRouteCORS
  - name: HTTPRouteDestinationPortMatching
  - name: HTTPRouteHostRewrite
  - name: HTTPRouteMethodMatching
  - name: HTTPRouteNamedRouteRule
  - name: HTTPRouteParentRefPort
  - name: HTTPRoutePathRedirect
  - name: HTTPRoutePathRewrite
  - name: HTTPRoutePortRedirect
  - name: HTTPRouteQueryParamMatching
  - name: HTTPRouteRequestMirror
  - name: HTTPRouteRequestMultipleMirrors
  - name: HTTPRouteRequestPercentageMirror
  - name: HTTPRouteRequestTimeout
  - name: HTTPRouteResponseHeaderModification
  - name: HTTPRouteSchemeRedirect
  - name: ListenerSet
  - name: ReferenceGrant
  - name: TCPRoute
  - name: TLSRoute
  - name: TLSRouteModeMixed
  - name: TLSRouteModeTerminate
  - name: UDPRoute
---
object: Gateway shop/edge
status:
  addresses:
  - type: IPAddress
    value: 192.0.2.1
  attachedListenerSets: 0
  conditions:
  - Accepted=True (Accepted)
  - Programmed=True (Programmed)
  - ResolvedRefs=True (ResolvedRefs)
  listeners:
  - attachedRoutes: 1
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: http
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
---
object: HTTPRoute shop/shop
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=True (Programmed)
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
