object: Gateway shop/edge
status:
  addresses:
  - type: IPAddress
    value: 192.0.2.1
  attachedListenerSets: 1
  conditions:
  - Accepted=True (Accepted)
  - Programmed=True (Programmed)
  - ResolvedRefs=True (ResolvedRefs)
  listeners:
  - attachedRoutes: 0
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
object: ListenerSet team/older
status:
  conditions:
  - 'Accepted=True (ListenersNotValid) These listeners are not valid: taken.'
  - Programmed=True (Programmed)
  listeners:
  - attachedRoutes: 1
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: team
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
  - attachedRoutes: 1
    conditions:
    - Accepted=False (HostnameConflict) Another listener has the same port and hostname;
      change one of them.
    - Programmed=False (HostnameConflict) Another listener has the same port and hostname;
      change one of them.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=True (HostnameConflict) Another listener has the same port and hostname;
      change one of them.
    name: taken
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
---
object: ListenerSet team/newer
status:
  conditions:
  - Accepted=False (ListenersNotValid) No listener is valid; see status.listeners.
  - Programmed=False (ListenersNotValid) No listener is valid; see status.listeners.
  listeners:
  - attachedRoutes: 0
    conditions:
    - Accepted=False (ProtocolConflict) Another listener uses port 443 with protocol
      HTTPS; use another port.
    - Programmed=False (ProtocolConflict) Another listener uses port 443 with protocol
      HTTPS; use another port.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=True (ProtocolConflict) Another listener uses port 443 with protocol
      HTTPS; use another port.
    name: tcp
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: TCPRoute
---
object: ListenerSet stranger/not-allowed
status:
  conditions:
  - Accepted=False (NotAllowed) Gateway shop/edge does not allow ListenerSets from
    this namespace; ask its owner to change spec.allowedListeners.
  - Programmed=False (NotAllowed) Gateway shop/edge does not allow ListenerSets from
    this namespace; ask its owner to change spec.allowedListeners.
---
object: Gateway shop/no-sets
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
  - attachedRoutes: 0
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
object: ListenerSet shop/uninvited
status:
  conditions:
  - Accepted=False (NotAllowed) Gateway shop/no-sets does not allow ListenerSets from
    this namespace; ask its owner to change spec.allowedListeners.
  - Programmed=False (NotAllowed) Gateway shop/no-sets does not allow ListenerSets
    from this namespace; ask its owner to change spec.allowedListeners.
---
object: HTTPRoute team/web
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=True (Programmed)
    controllerName: fairlead.dev/gateway
    parentRef:
      kind: ListenerSet
      name: older
  - conditions:
    - Accepted=False (NotAllowedByListeners) The listeners of Gateway shop/edge do
      not allow a HTTPRoute from this namespace; ask its owner to change allowedRoutes.
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=False (NotAllowedByListeners) The listeners of Gateway
      shop/edge do not allow a HTTPRoute from this namespace; ask its owner to change
      allowedRoutes.
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
      namespace: shop
