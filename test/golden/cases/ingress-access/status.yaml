events:
- Warning (NodePortBypass) Hosts that reach the Nodes can bypass authentication and
  source ranges through a node port of Service web; use a ClusterIP Service with fairlead.dev/target-type=Pod
  or with join --tunnel, or admit only the proxies with a firewall rule
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com
object: Ingress shop/allow-list
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Warning (IngressRejected) The Ingress answers with status 503 because the annotation
  nginx.ingress.kubernetes.io/allowlist-source-range has the invalid range "office";
  use CIDRs such as 192.0.2.0/24
object: Ingress shop/invalid-range
status:
  loadBalancer: {}
---
events:
- Warning (SettingIgnored) Unknown annotations have no effect, as in ingress-nginx;
  correct or remove nginx.ingress.kubernetes.io/no-such-annotation
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com
object: Ingress shop/public
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Warning (IngressRejected) The Ingress answers with status 503 because the annotation
  nginx.ingress.kubernetes.io/rewrite-target is not a plain path; start it with a
  slash, as in /v1/$2, without a query or nginx variables
object: Ingress shop/rewrite-variable
status:
  loadBalancer: {}
---
events:
- Warning (IngressRejected) The Ingress answers with status 503 because the annotation
  nginx.ingress.kubernetes.io/whitelist-source-range differs from allowlist-source-range;
  remove one of the two
object: Ingress shop/two-lists
status:
  loadBalancer: {}
---
events:
- Warning (IngressRejected) The Ingress answers with status 503 because the annotation
  nginx.ingress.kubernetes.io/server-snippet has the directive "root", which is not
  supported there; use an annotation or the application instead, then remove the directive
- Warning (IngressRejected) The Ingress answers with status 503 because the annotation
  nginx.ingress.kubernetes.io/enable-modsecurity is not supported, so no web application
  firewall would inspect the requests; provide the protection in another way, then
  remove the annotation
object: Ingress shop/unsupported
status:
  loadBalancer: {}
