events:
- Warning (NotSupported) Rules without a host are not served because other clusters
  share the address; set spec.rules[].host
object: Ingress shop/hostless
status:
  loadBalancer: {}
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com
object: Ingress shop/shop
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
