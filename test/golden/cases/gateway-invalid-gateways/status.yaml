object: GatewayClass parameters
status:
  conditions:
  - Accepted=False (InvalidParameters) GatewayClass parameters has spec.parametersRef,
    but Fairlead has no parameters; replace them with annotations and RoutePolicies.
  - SupportedVersion=True (SupportedVersion)
---
object: Gateway shop/class-parameters
status:
  attachedListenerSets: 0
  conditions:
  - Accepted=False (InvalidParameters) GatewayClass parameters has spec.parametersRef,
    but Fairlead has no parameters; replace them with annotations and RoutePolicies.
  - Programmed=False (Invalid) GatewayClass parameters has spec.parametersRef, but
    Fairlead has no parameters; replace them with annotations and RoutePolicies.
  - ResolvedRefs=True (ResolvedRefs)
  listeners:
  - attachedRoutes: 0
    conditions:
    - Accepted=True (Accepted)
    - Programmed=False (Invalid) GatewayClass parameters has spec.parametersRef, but
      Fairlead has no parameters; replace them with annotations and RoutePolicies.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: http
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
---
object: Gateway shop/parameters
status:
  attachedListenerSets: 0
  conditions:
  - Accepted=False (InvalidParameters) spec.infrastructure.parametersRef is set, but
    Fairlead has no parameters; replace them with annotations and RoutePolicies.
  - Programmed=False (Invalid) spec.infrastructure.parametersRef is set, but Fairlead
    has no parameters; replace them with annotations and RoutePolicies.
  - ResolvedRefs=True (ResolvedRefs)
  listeners:
  - attachedRoutes: 0
    conditions:
    - Accepted=True (Accepted)
    - Programmed=False (Invalid) spec.infrastructure.parametersRef is set, but Fairlead
      has no parameters; replace them with annotations and RoutePolicies.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: http
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
---
object: ListenerSet shop/orphan
status:
  conditions:
  - Accepted=False (ParentNotAccepted) Gateway shop/parameters is not accepted; see
    its status.
  - Programmed=False (ParentNotAccepted) Gateway shop/parameters is not accepted;
    see its status.
  listeners:
  - attachedRoutes: 0
    conditions:
    - Accepted=True (Accepted)
    - Programmed=False (Invalid) Gateway shop/parameters is not accepted; see its
      status.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: http
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
---
object: Gateway shop/address-type
status:
  attachedListenerSets: 0
  conditions:
  - Accepted=False (UnsupportedAddress) spec.addresses has the type Hostname; use
    IPAddress.
  - Programmed=False (Invalid) spec.addresses has the type Hostname; use IPAddress.
  - ResolvedRefs=True (ResolvedRefs)
  listeners:
  - attachedRoutes: 0
    conditions:
    - Accepted=True (Accepted)
    - Programmed=False (Invalid) spec.addresses has the type Hostname; use IPAddress.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: http
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
---
object: Gateway shop/address-value
status:
  attachedListenerSets: 0
  conditions:
  - Accepted=False (UnsupportedAddress) "192.0.2.256" in spec.addresses is not an
    IP address; correct it.
  - Programmed=False (Invalid) "192.0.2.256" in spec.addresses is not an IP address;
    correct it.
  - ResolvedRefs=True (ResolvedRefs)
  listeners:
  - attachedRoutes: 0
    conditions:
    - Accepted=True (Accepted)
    - Programmed=False (Invalid) "192.0.2.256" in spec.addresses is not an IP address;
      correct it.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: http
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
---
object: Gateway shop/source-range
status:
  attachedListenerSets: 0
  conditions:
  - Accepted=False (InvalidParameters) "10.0.0.0/33" in the annotation service.beta.kubernetes.io/load-balancer-source-ranges
    is not a CIDR; correct it.
  - Programmed=False (Invalid) "10.0.0.0/33" in the annotation service.beta.kubernetes.io/load-balancer-source-ranges
    is not a CIDR; correct it.
  - ResolvedRefs=True (ResolvedRefs)
  listeners:
  - attachedRoutes: 0
    conditions:
    - Accepted=True (Accepted)
    - Programmed=False (Invalid) "10.0.0.0/33" in the annotation service.beta.kubernetes.io/load-balancer-source-ranges
      is not a CIDR; correct it.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: http
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
---
object: Gateway shop/unknown-class
status:
  attachedListenerSets: 0
  conditions:
  - Accepted=False (InvalidParameters) Load balancer class "missing" not found.
  - Programmed=False (Invalid) Load balancer class "missing" not found.
  - ResolvedRefs=True (ResolvedRefs)
  listeners:
  - attachedRoutes: 0
    conditions:
    - Accepted=True (Accepted)
    - Programmed=False (Invalid) Load balancer class "missing" not found.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: http
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
---
object: Gateway shop/no-internal-class
status:
  attachedListenerSets: 0
  conditions:
  - Accepted=False (InvalidParameters) The annotation kubelb.expose requests an internal
    address, and this cluster has no usable internal class; ask the hub administrator
    to configure one.
  - Programmed=False (Invalid) The annotation kubelb.expose requests an internal address,
    and this cluster has no usable internal class; ask the hub administrator to configure
    one.
  - ResolvedRefs=True (ResolvedRefs)
  listeners:
  - attachedRoutes: 0
    conditions:
    - Accepted=True (Accepted)
    - Programmed=False (Invalid) The annotation kubelb.expose requests an internal
      address, and this cluster has no usable internal class; ask the hub administrator
      to configure one.
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: http
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: HTTPRoute
    - group: gateway.networking.k8s.io
      kind: GRPCRoute
---
object: Gateway shop/two-addresses
status:
  addresses:
  - type: IPAddress
    value: 192.0.2.7
  attachedListenerSets: 0
  conditions:
  - Accepted=True (Accepted)
  - Programmed=False (AddressNotUsable) Address 192.0.2.8 is not used because a Gateway
    has one address per IP family; remove one from spec.addresses.
  - ResolvedRefs=False (InvalidClientCertificateRef) The certificate a is not a Secret;
    refer to a Secret of type kubernetes.io/tls.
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
