object: Gateway shop/edge
status:
  addresses:
  - type: IPAddress
    value: 192.0.2.1
  attachedListenerSets: 0
  conditions:
  - 'Accepted=True (ListenersNotValid) These listeners are not valid: invalid.'
  - Programmed=True (Programmed)
  - ResolvedRefs=True (ResolvedRefs)
  listeners:
  - attachedRoutes: 1
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: modern
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
  - attachedRoutes: 1
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: legacy
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
  - attachedRoutes: 1
    conditions:
    - 'Accepted=False (UnsupportedValue) tls.options is invalid: the cipher suite
      "RC4-MD5" is not supported; use names such as ECDHE-RSA-AES128-GCM-SHA256.'
    - 'Programmed=False (Invalid) tls.options is invalid: the cipher suite "RC4-MD5"
      is not supported; use names such as ECDHE-RSA-AES128-GCM-SHA256.'
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: invalid
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
---
object: HTTPRoute shop/web
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=True (Programmed)
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
---
object: RoutePolicy shop/edge
status:
  ancestors:
  - ancestorRef:
      group: gateway.networking.k8s.io
      kind: Gateway
      name: edge
      namespace: shop
    conditions:
    - Accepted=True (Accepted)
    controllerName: fairlead.dev/gateway
  observedGeneration: 1
