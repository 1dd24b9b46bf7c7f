events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for site.example.com
object: Ingress docs/docs
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Warning (HostnameConflict) This Ingress does not serve site.example.com because
  Ingress shop/site in another namespace was there first; use another host, or ask
  its owner to add rival to its annotation fairlead.dev/sharing-namespaces
object: Ingress rival/close
status:
  loadBalancer: {}
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1
object: Ingress rival/hostless
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Warning (HostnameConflict) This Ingress does not serve site.example.com because
  Ingress shop/site in another namespace was there first; use another host, or ask
  its owner to add rival to its annotation fairlead.dev/sharing-namespaces
object: Ingress rival/take
status:
  loadBalancer: {}
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for *.example.com
object: Ingress rival/wildcard
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for blog.example.com
object: Ingress shop/blog
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Warning (HostnameConflict) Ingress rival/close requests site.example.com and is
  refused, so this Ingress is not affected; to allow it, add rival to the annotation
  fairlead.dev/sharing-namespaces
- Warning (HostnameConflict) Ingress rival/take requests site.example.com and is refused,
  so this Ingress is not affected; to allow it, add rival to the annotation fairlead.dev/sharing-namespaces
- Normal (Programmed) Ingress is ready at 192.0.2.1 for site.example.com
object: Ingress shop/site
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
