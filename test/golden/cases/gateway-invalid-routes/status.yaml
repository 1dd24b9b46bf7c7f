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
  - attachedRoutes: 4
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
object: HTTPRoute shop/unsupported
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=False (InvalidKind) Requests get status 500 because the filter
      ExtensionRef (Login a) is not supported and may restrict access; first replace
      any protection with a RoutePolicy (externalAuth, basicAuth or allowedSourceRanges).
    - fairlead.dev/Programmed=True (Programmed)
    - 'PartiallyInvalid=True (UnsupportedValue) Dropped Rule spec.rules[0]: requests
      get status 500 because the filter ExtensionRef (Login a) is not supported and
      may restrict access; first replace any protection with a RoutePolicy (externalAuth,
      basicAuth or allowedSourceRanges); spec.rules[1]: retry.codes can have at most
      32 entries…; 2 more.'
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
---
object: HTTPRoute shop/backends
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=False (InvalidKind) Backend web is not a Service; refer to a Service.
    - fairlead.dev/Programmed=False (InvalidKind) Backend web is not a Service; refer
      to a Service.
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
---
object: HTTPRoute shop/dropped-match
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=True (Programmed)
    - 'PartiallyInvalid=True (UnsupportedValue) Dropped Rule spec.rules[0]: error
      parsing regexp: invalid or unsupported Perl syntax: `(?!`; use RE2 syntax, which
      has no lookarounds or backreferences.'
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
---
object: HTTPRoute shop/protected
status:
  parents:
  - conditions:
    - 'Accepted=False (UnsupportedValue) spec.rules[0]: all requests for the route''s
      hostnames get status 503 because this rule restricts access and its match is
      invalid: error parsing regexp: invalid or unsupported Perl syntax: `(?!`; use
      RE2 syntax, which has no lookarounds or backreferences.'
    - ResolvedRefs=True (ResolvedRefs)
    - 'fairlead.dev/Programmed=False (UnsupportedValue) spec.rules[0]: all requests
      for the route''s hostnames get status 503 because this rule restricts access
      and its match is invalid: error parsing regexp: invalid or unsupported Perl
      syntax: `(?!`; use RE2 syntax, which has no lookarounds or backreferences.'
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
---
object: HTTPRoute shop/public
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=True (Programmed)
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
