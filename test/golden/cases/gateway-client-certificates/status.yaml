object: Gateway shop/edge
status:
  addresses:
  - type: IPAddress
    value: 192.0.2.1
  attachedListenerSets: 0
  conditions:
  - 'Accepted=True (ListenersNotValid) These listeners are not valid: no-ca.'
  - Programmed=True (Programmed)
  - 'ResolvedRefs=False (ListenersNotResolved) Listener optional: the CA certificate
    site is not a ConfigMap; refer to a ConfigMap with the key ca.crt.'
  - InsecureFrontendValidationMode=True (ConfigurationChanged) Clients without a valid
    certificate are allowed.
  listeners:
  - attachedRoutes: 1
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: verified
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
  - attachedRoutes: 1
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=False (InvalidCACertificateKind) The CA certificate site is not
      a ConfigMap; refer to a ConfigMap with the key ca.crt.
    - Conflicted=False (NoConflicts)
    name: optional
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
    name: public
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
  - attachedRoutes: 1
    conditions:
    - Accepted=False (NoValidCACertificate) Clients cannot be verified because ca.crt
      in ConfigMap shop/malformed has no certificate in PEM format; add one.
    - Programmed=False (Invalid) Clients cannot be verified because ca.crt in ConfigMap
      shop/malformed has no certificate in PEM format; add one.
    - ResolvedRefs=False (InvalidCACertificateRef) ca.crt in ConfigMap shop/malformed
      has no certificate in PEM format; add one.
    - Conflicted=False (NoConflicts)
    name: no-ca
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
    - fairlead.dev/Programmed=True (Programmed) Hosts that reach the Nodes can bypass
      authentication and source ranges through a node port of Service shop/web; use
      a ClusterIP Service with fairlead.dev/target-type=Pod or with join --tunnel,
      or admit only the proxies with a firewall rule.
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
---
event:
  About:
    apiVersion: gateway.networking.k8s.io/v1
    kind: HTTPRoute
    name: web
    namespace: shop
    uid: uid-8
  Name: web-ufas2hwyji
  Note: Hosts that reach the Nodes can bypass authentication and source ranges through
    a node port of Service shop/web; use a ClusterIP Service with fairlead.dev/target-type=Pod
    or with join --tunnel, or admit only the proxies with a firewall rule.
  Reason: NodePortBypass
  Warning: true
