events:
- Warning (IngressRejected) All requests for shop.example.com are refused with status
  503, including those for other Ingresses, because this Ingress restricts access
  and its path "/admin(?!/health)" is not a valid regular expression; use RE2 syntax,
  which has no lookahead or backreferences
- Warning (NodePortBypass) Hosts that reach the Nodes can bypass authentication and
  source ranges through a node port of Service web; use a ClusterIP Service with fairlead.dev/target-type=Pod
  or with join --tunnel, or admit only the proxies with a firewall rule
object: Ingress shop/allow-list
status:
  loadBalancer: {}
---
events:
- Warning (IngressRejected) The Ingress answers with status 503 because the annotation
  nginx.ingress.kubernetes.io/enable-modsecurity is not supported, so no web application
  firewall would inspect the requests; provide the protection in another way, then
  remove the annotation
- Warning (IngressRejected) All requests for sso.example.com are refused with status
  503, including those for other Ingresses, because this Ingress restricts access
  and its path "/admin(?!/health)" is not a valid regular expression; use RE2 syntax,
  which has no lookahead or backreferences
object: Ingress shop/authentication
status:
  loadBalancer: {}
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com, sso.example.com,
  blog.example.com
object: Ingress shop/public
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
