events:
- Warning (NoCertificate) Requests for forced.example.com are redirected to HTTPS,
  but there is no certificate; add spec.tls, or set defaultCertificate in the parameters
  of the IngressClass
- Normal (Programmed) Ingress is ready at 192.0.2.1 for forced.example.com
object: Ingress shop/forced-redirect
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for plain.example.com
object: Ingress shop/no-redirect
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com, blog.example.com,
  a.b.example.com
object: Ingress shop/shop
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for *.example.com
object: Ingress shop/wildcard
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
