events:
- Warning (NodePortBypass) Hosts that reach the Nodes can bypass authentication and
  source ranges through a node port of Service api, web; use a ClusterIP Service with
  fairlead.dev/target-type=Pod or with join --tunnel, or admit only the proxies with
  a firewall rule
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com
object: Ingress shop/all-splits
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Warning (NodePortBypass) Hosts that reach the Nodes can bypass authentication and
  source ranges through a node port of Service api; use a ClusterIP Service with fairlead.dev/target-type=Pod
  or with join --tunnel, or admit only the proxies with a firewall rule
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com
object: Ingress shop/header-pattern
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Warning (NoMainIngress) The path shop.example.com/unknown is ignored because the
  main Ingress shop does not have it; add it there
- Warning (NodePortBypass) Hosts that reach the Nodes can bypass authentication and
  source ranges through a node port of Service api; use a ClusterIP Service with fairlead.dev/target-type=Pod
  or with join --tunnel, or admit only the proxies with a firewall rule
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com
object: Ingress shop/header-value
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Warning (NoMainIngress) The canary is not served because no other Ingress in this
  namespace has the same class, host and path; create the main Ingress, add shop to
  the annotation fairlead.dev/sharing-namespaces of a main Ingress in another namespace,
  or remove the annotation nginx.ingress.kubernetes.io/canary
object: Ingress shop/no-main
status:
  loadBalancer: {}
---
events:
- Warning (IngressRejected) The Ingress answers with status 503 because the annotation
  nginx.ingress.kubernetes.io/canary makes it use the access restrictions of Ingress
  shop, which differ from its own; remove its own
object: Ingress shop/own-ranges
status:
  loadBalancer: {}
---
events:
- Warning (NodePortBypass) Hosts that reach the Nodes can bypass authentication and
  source ranges through a node port of Service web; use a ClusterIP Service with fairlead.dev/target-type=Pod
  or with join --tunnel, or admit only the proxies with a firewall rule
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com
object: Ingress shop/shop
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
