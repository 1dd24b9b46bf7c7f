events:
- Warning (Invalid) The path "/old(?!er)" is ignored because it is not a valid regular
  expression; use RE2 syntax, which has no lookahead or backreferences
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com
object: Ingress shop/regex
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for api.example.com
object: Ingress shop/rewrite
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for same.example.com
object: Ingress shop/same-path
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
