events:
- Warning (Invalid) The path "/admin(?!/health)" is ignored because it is not a valid
  regular expression; use RE2 syntax, which has no lookahead or backreferences
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com, blog.example.com
object: Ingress shop/allow-list
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Warning (IngressRejected) The Ingress answers with status 503 because the annotation
  nginx.ingress.kubernetes.io/auth-url may restrict access and is not supported; enforce
  the restriction in the application, then remove the annotation
- Warning (Invalid) The path "/admin(?!/health)" is ignored because it is not a valid
  regular expression; use RE2 syntax, which has no lookahead or backreferences
object: Ingress shop/authentication
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com, sso.example.com,
  blog.example.com
object: Ingress shop/public
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
