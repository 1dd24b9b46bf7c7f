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
    - 'PartiallyInvalid=True (UnsupportedValue) Dropped Rule spec.rules[1]: the RoutePolicy
      shop/admin is invalid: the Secret shop/missing does not exist; create it, or
      correct spec.basicAuth.secretName.'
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
---
object: RoutePolicy shop/api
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
---
object: RoutePolicy shop/api-newer
status:
  ancestors:
  - ancestorRef:
      group: gateway.networking.k8s.io
      kind: Gateway
      name: edge
      namespace: shop
    conditions:
    - Accepted=False (Conflicted) The older RoutePolicy api also targets HTTPRoute
      web, and only its settings apply; merge the two.
    controllerName: fairlead.dev/gateway
  conditions:
  - Reconciling=True (Conflicted) The older RoutePolicy api also targets HTTPRoute
    web, and only its settings apply; merge the two.
  observedGeneration: 1
---
object: RoutePolicy shop/admin
status:
  ancestors:
  - ancestorRef:
      group: gateway.networking.k8s.io
      kind: Gateway
      name: edge
      namespace: shop
    conditions:
    - Accepted=False (Invalid) The target refuses all traffic because the Secret shop/missing
      does not exist; create it, or correct spec.basicAuth.secretName.
    controllerName: fairlead.dev/gateway
  conditions:
  - Reconciling=True (Invalid) The target refuses all traffic because the Secret shop/missing
    does not exist; create it, or correct spec.basicAuth.secretName.
  observedGeneration: 1
---
event:
  About:
    apiVersion: gateway.networking.k8s.io/v1
    kind: HTTPRoute
    name: web
    namespace: shop
    uid: uid-4
  Name: web-5v7jgwieki
  Note: Hosts that reach the Nodes can bypass authentication and source ranges through
    a node port of Service shop/web; use a ClusterIP Service with fairlead.dev/target-type=Pod
    or with join --tunnel, or admit only the proxies with a firewall rule.
  Reason: NodePortBypass
  Warning: true
