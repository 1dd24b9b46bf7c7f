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
  - attachedRoutes: 1
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: tcp
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: TCPRoute
---
object: BackendTLSPolicy shop/service
status:
  ancestors:
  - ancestorRef:
      group: gateway.networking.k8s.io
      kind: Gateway
      name: edge
      namespace: shop
    conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    controllerName: fairlead.dev/gateway
---
object: BackendTLSPolicy shop/port
status:
  ancestors:
  - ancestorRef:
      group: gateway.networking.k8s.io
      kind: Gateway
      name: edge
      namespace: shop
    conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    controllerName: fairlead.dev/gateway
---
object: BackendTLSPolicy shop/newer
status:
  ancestors:
  - ancestorRef:
      group: gateway.networking.k8s.io
      kind: Gateway
      name: edge
      namespace: shop
    conditions:
    - Accepted=False (Conflicted) The older BackendTLSPolicy service also targets
      Service web; remove one of them.
    - ResolvedRefs=True (ResolvedRefs)
    controllerName: fairlead.dev/gateway
---
object: BackendTLSPolicy shop/no-port
status:
  ancestors:
  - ancestorRef:
      group: gateway.networking.k8s.io
      kind: Gateway
      name: edge
      namespace: shop
    conditions:
    - Accepted=False (TargetNotFound) Service web has no port named absent; correct
      sectionName.
    - ResolvedRefs=True (ResolvedRefs)
    controllerName: fairlead.dev/gateway
---
object: BackendTLSPolicy shop/no-ca
status:
  ancestors:
  - ancestorRef:
      group: gateway.networking.k8s.io
      kind: Gateway
      name: edge
      namespace: shop
    conditions:
    - Accepted=False (NoValidCACertificate) ConfigMap shop/absent does not exist;
      create it.
    - ResolvedRefs=False (InvalidCACertificateRef) ConfigMap shop/absent does not
      exist; create it.
    controllerName: fairlead.dev/gateway
---
object: BackendTLSPolicy shop/system-ca
status:
  ancestors:
  - ancestorRef:
      group: gateway.networking.k8s.io
      kind: Gateway
      name: edge
      namespace: shop
    conditions:
    - Accepted=False (Invalid) WellKnownCACertificates is not supported; put the CA
      certificates in a ConfigMap and use caCertificateRefs.
    - ResolvedRefs=True (ResolvedRefs)
    controllerName: fairlead.dev/gateway
---
object: BackendTLSPolicy shop/unused
status:
  ancestors: null
---
object: HTTPRoute shop/web
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    - 'fairlead.dev/Programmed=True (Programmed) Service shop/system-ca gets no traffic
      because BackendTLSPolicy system-ca is invalid: wellKnownCACertificates is not
      supported; put the CA certificates in a ConfigMap and use caCertificateRefs.'
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
---
object: TCPRoute shop/tcp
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
event:
  About:
    apiVersion: gateway.networking.k8s.io/v1
    kind: HTTPRoute
    name: web
    namespace: shop
    uid: uid-15
  Name: web-2yv7el2j6k
  Note: 'Service shop/system-ca gets no traffic because BackendTLSPolicy system-ca
    is invalid: wellKnownCACertificates is not supported; put the CA certificates
    in a ConfigMap and use caCertificateRefs.'
  Reason: Invalid
  Warning: true
