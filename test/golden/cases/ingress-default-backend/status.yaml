events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for tls-only.example.com
object: Ingress shop/others
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com
object: Ingress shop/shop
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
