object: Gateway shop/edge
status:
  addresses:
  - type: IPAddress
    value: 192.0.2.1
  attachedListenerSets: 0
  conditions:
  - 'Accepted=True (ListenersNotValid) These listeners are not valid: twin-a, twin-b,
    mixed-http, mixed-tcp, sctp, no-kinds.'
  - Programmed=True (Programmed)
  - 'ResolvedRefs=False (ListenersNotResolved) Listener some-kinds: protocol HTTP
    does not support the kind TCPRoute; remove it from allowedRoutes.'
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
  - attachedRoutes: 1
    conditions:
    - Accepted=False (HostnameConflict) Another listener has the same port and hostname;
      change one of them.
    - Programmed=False (HostnameConflict) Another listener has the same port and hostname;
      change one of them.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=True (HostnameConflict) Another listener has the same port and hostname;
      change one of them.
    name: twin-a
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
    name: twin-b
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
  - attachedRoutes: 0
    conditions:
    - Accepted=False (ProtocolConflict) Another listener uses port 8080 with protocol
      TCP; use another port.
    - Programmed=False (ProtocolConflict) Another listener uses port 8080 with protocol
      TCP; use another port.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=True (ProtocolConflict) Another listener uses port 8080 with protocol
      TCP; use another port.
    name: mixed-http
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
  - attachedRoutes: 0
    conditions:
    - Accepted=False (ProtocolConflict) Another listener uses port 8080 with protocol
      HTTP; use another port.
    - Programmed=False (ProtocolConflict) Another listener uses port 8080 with protocol
      HTTP; use another port.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=True (ProtocolConflict) Another listener uses port 8080 with protocol
      HTTP; use another port.
    name: mixed-tcp
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: TCPRoute
  - attachedRoutes: 0
    conditions:
    - Accepted=False (UnsupportedProtocol) Protocol example.com/sctp is not supported;
      use HTTP, HTTPS, TLS, TCP or UDP.
    - Programmed=False (Invalid) Protocol example.com/sctp is not supported; use HTTP,
      HTTPS, TLS, TCP or UDP.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: sctp
    supportedKinds: []
  - attachedRoutes: 0
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=False (InvalidRouteKinds) Protocol HTTP does not support the kind
      TCPRoute; remove it from allowedRoutes.
    - Conflicted=False (NoConflicts)
    name: some-kinds
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
  - attachedRoutes: 0
    conditions:
    - Accepted=True (Accepted)
    - Programmed=False (Invalid) Protocol HTTP does not support the kind TCPRoute;
      remove it from allowedRoutes.
    - ResolvedRefs=False (InvalidRouteKinds) Protocol HTTP does not support the kind
      TCPRoute; remove it from allowedRoutes.
    - Conflicted=False (NoConflicts)
    name: no-kinds
    supportedKinds: []
---
object: Gateway shop/unusable
status:
  attachedListenerSets: 0
  conditions:
  - Accepted=False (ListenersNotValid) No listener is valid; see status.listeners.
  - Programmed=False (Invalid) No listener is valid; see status.listeners.
  - ResolvedRefs=True (ResolvedRefs)
  listeners:
  - attachedRoutes: 0
    conditions:
    - Accepted=False (HostnameConflict) Another listener has the same port and hostname;
      change one of them.
    - Programmed=False (HostnameConflict) Another listener has the same port and hostname;
      change one of them.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=True (HostnameConflict) Another listener has the same port and hostname;
      change one of them.
    name: a
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: TCPRoute
  - attachedRoutes: 0
    conditions:
    - Accepted=False (HostnameConflict) Another listener has the same port and hostname;
      change one of them.
    - Programmed=False (HostnameConflict) Another listener has the same port and hostname;
      change one of them.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=True (HostnameConflict) Another listener has the same port and hostname;
      change one of them.
    name: b
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: TCPRoute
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
      port: 80
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=False (HostnameConflict) Another listener has the same
      port and hostname; change one of them.
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
      sectionName: twin-a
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
      sectionName: some-kinds
