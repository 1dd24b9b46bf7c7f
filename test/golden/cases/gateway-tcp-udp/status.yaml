object: Gateway shop/edge
status:
  addresses:
  - type: IPAddress
    value: 192.0.2.53
  - type: IPAddress
    value: 2001:db8::53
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
    name: dns-tcp
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: TCPRoute
  - attachedRoutes: 1
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: dns-udp
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: UDPRoute
  - attachedRoutes: 0
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: unused
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: TCPRoute
  - attachedRoutes: 1
    conditions:
    - Accepted=True (Accepted)
    - Programmed=True (Programmed)
    - ResolvedRefs=True (ResolvedRefs)
    - Conflicted=False (NoConflicts)
    name: syslog
    supportedKinds:
    - group: gateway.networking.k8s.io
      kind: UDPRoute
---
object: TCPRoute shop/older
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=False (BackendNotFound) Service shop/gone does not exist; create
      it, or correct the reference.
    - fairlead.dev/Programmed=True (Programmed) Hosts that reach the Nodes can bypass
      authentication and source ranges through a node port of Service shop/dns; use
      a ClusterIP Service with fairlead.dev/target-type=Pod or with join --tunnel,
      or admit only the proxies with a firewall rule.
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
      sectionName: dns-tcp
---
object: TCPRoute shop/newer
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=False (Superseded) The older TCPRoute shop/older gets
      all traffic of listener dns-tcp; delete one of the routes.
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
      sectionName: dns-tcp
---
object: UDPRoute shop/dns
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=True (ResolvedRefs)
    - fairlead.dev/Programmed=True (Programmed) Hosts that reach the Nodes can bypass
      authentication and source ranges through a node port of Service shop/dns; use
      a ClusterIP Service with fairlead.dev/target-type=Pod or with join --tunnel,
      or admit only the proxies with a firewall rule.
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
      port: 53
---
object: UDPRoute shop/wrong-protocol
status:
  parents:
  - conditions:
    - Accepted=True (Accepted)
    - ResolvedRefs=False (UnsupportedProtocol) Service shop/web has no UDP port 80;
      add the port, or correct the reference.
    - fairlead.dev/Programmed=False (UnsupportedProtocol) Service shop/web has no
      UDP port 80; add the port, or correct the reference.
    controllerName: fairlead.dev/gateway
    parentRef:
      name: edge
      port: 514
---
event:
  About:
    apiVersion: gateway.networking.k8s.io/v1
    kind: UDPRoute
    name: dns
    namespace: shop
    uid: uid-7
  Name: dns-m3p3w7hicm
  Note: Hosts that reach the Nodes can bypass authentication and source ranges through
    a node port of Service shop/dns; use a ClusterIP Service with fairlead.dev/target-type=Pod
    or with join --tunnel, or admit only the proxies with a firewall rule.
  Reason: NodePortBypass
  Warning: true
---
event:
  About:
    apiVersion: gateway.networking.k8s.io/v1
    kind: TCPRoute
    name: older
    namespace: shop
    uid: uid-5
  Name: older-tl4outilyc
  Note: Hosts that reach the Nodes can bypass authentication and source ranges through
    a node port of Service shop/dns; use a ClusterIP Service with fairlead.dev/target-type=Pod
    or with join --tunnel, or admit only the proxies with a firewall rule.
  Reason: NodePortBypass
  Warning: true
