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
  - attachedRoutes: 2
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: any
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
  - attachedRoutes: 2
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: wildcard
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
  - attachedRoutes: 2
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: exact
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
---
object: HTTPRoute shop/deep
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=True (Programmed)
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
      sectionName: wildcard
---
object: HTTPRoute shop/wide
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
object: HTTPRoute shop/inherits
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=True (Programmed)
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
      sectionName: exact
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=True (Programmed)
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
      sectionName: any
---
object: HTTPRoute shop/disjoint
status:
  parents:
  - conditions:
    - Accepted=False (NoMatchingListenerHostname) No listener of Gateway shop/edge
      has one of the hostnames; correct spec.hostnames.
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=False (NoMatchingListenerHostname) No listener of Gateway
      shop/edge has one of the hostnames; correct spec.hostnames.
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
      sectionName: exact
  - conditions:
    - Accepted=False (NoMatchingParent) Gateway shop/edge has no such listener; correct
      sectionName or port.
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=False (NoMatchingParent) Gateway shop/edge has no such
      listener; correct sectionName or port.
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
      sectionName: absent
  - conditions:
    - Accepted=False (NoMatchingParent) Gateway shop/edge has no such listener; correct
      sectionName or port.
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=False (NoMatchingParent) Gateway shop/edge has no such
      listener; correct sectionName or port.
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
      port: 81
