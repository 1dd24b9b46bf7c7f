object: Gateway shop/edge
status:
  addresses:
  - type: IPAddress
    value: 192.0.2.1
  attachedListenerSets: 0
  conditions:
  - 'Accepted=True (ListenersNotValid) These listeners are not valid: unissued, malformed.'
  - Programmed=True (Programmed)
  - 'ResolvedRefs=False (ListenersNotResolved) Listener terminate: Secret shop/unissued
    does not exist; create it, or wait until it is issued.'
  listeners:
  - attachedRoutes: 1
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: https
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
    name: passthrough
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: TLSRoute
  - attachedRoutes: 1
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=False (InvalidCertificateRef) Secret shop/unissued does not exist;
      create it, or wait until it is issued.
    - Conflicted=False (NoConflicts)
    name: terminate
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: TLSRoute
  - attachedRoutes: 1
    conditions:
    - Accepted=True (Accepted)
    - Programmed=False (Invalid) Secret shop/unissued does not exist; create it, or
      wait until it is issued.
    - ResolvedRefs=False (InvalidCertificateRef) Secret shop/unissued does not exist;
      create it, or wait until it is issued.
    - Conflicted=False (NoConflicts)
    name: unissued
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
  - attachedRoutes: 1
    conditions:
    - Accepted=True (Accepted)
    - 'Programmed=False (Invalid) Secret shop/malformed is invalid (tls: failed to
      find any PEM data in certificate input); put a valid PEM chain in tls.crt and
      its key in tls.key.'
    - 'ResolvedRefs=False (InvalidCertificateRef) Secret shop/malformed is invalid
      (tls: failed to find any PEM data in certificate input); put a valid PEM chain
      in tls.crt and its key in tls.key.'
    - Conflicted=False (NoConflicts)
    name: malformed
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
object: TLSRoute shop/db
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=True (Programmed)
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
