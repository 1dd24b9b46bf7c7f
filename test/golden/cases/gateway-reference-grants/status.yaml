object: Gateway shop/edge
status:
  addresses:
  - type: IPAddress
    value: 192.0.2.1
  attachedListenerSets: 0
  conditions:
  - 'Accepted=True (ListenersNotValid) These listeners are not valid: denied.'
  - Programmed=True (Programmed)
  - 'ResolvedRefs=False (ListenersNotResolved) Listener denied: no ReferenceGrant
    in namespace vault allows this Gateway to use Secret private; ask the owner of
    that namespace to create one.'
  listeners:
  - attachedRoutes: 3
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: granted
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
  - attachedRoutes: 2
    conditions:
    - Accepted=True (Accepted)
    - Programmed=False (Invalid) No ReferenceGrant in namespace vault allows this
      Gateway to use Secret private; ask the owner of that namespace to create one.
    - ResolvedRefs=False (RefNotPermitted) No ReferenceGrant in namespace vault allows
      this Gateway to use Secret private; ask the owner of that namespace to create
      one.
    - Conflicted=False (NoConflicts)
    name: denied
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
---
object: HTTPRoute shop/granted
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=True (Programmed)
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
      namespace: shop
---
object: GRPCRoute shop/other-kind
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=False (RefNotPermitted) No ReferenceGrant in namespace backends
      allows this GRPCRoute to use Service web; ask the owner of that namespace to
      create one.
    - fairlead.dev/Programmed=False (RefNotPermitted) No ReferenceGrant in namespace
      backends allows this GRPCRoute to use Service web; ask the owner of that namespace
      to create one.
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
      namespace: shop
---
object: HTTPRoute blog/other-namespace
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=False (RefNotPermitted) No ReferenceGrant in namespace backends
      allows this HTTPRoute to use Service web; ask the owner of that namespace to
      create one.
    - fairlead.dev/Programmed=False (RefNotPermitted) No ReferenceGrant in namespace
      backends allows this HTTPRoute to use Service web; ask the owner of that namespace
      to create one.
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
      namespace: shop
