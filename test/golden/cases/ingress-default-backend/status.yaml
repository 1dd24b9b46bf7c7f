events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com, tls-only.example.com
object: Ingress shop/shop
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
