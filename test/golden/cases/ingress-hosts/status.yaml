events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for blog.example.com, shop-3h554sdytc.lb.example.com
object: Ingress blog/shop
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for named.example.com, hostless.lb.example.com
object: Ingress shop/hostless
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for listed.lb.example.com
object: Ingress shop/listed
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com, *.example.com,
  shop.lb.example.com
object: Ingress shop/shop
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
