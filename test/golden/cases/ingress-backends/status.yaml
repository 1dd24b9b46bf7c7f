events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for h2c.example.com
object: Ingress shop/app-protocol
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for grpcs.example.com
object: Ingress shop/grpcs
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for https.example.com
object: Ingress shop/https
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for passthrough.example.com
object: Ingress shop/passthrough
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Warning (IngressRejected) The Ingress answers with status 503 because the annotation
  nginx.ingress.kubernetes.io/ssl-passthrough bypasses access restrictions such as
  source ranges; remove it or them, or override those of the class
object: Ingress shop/passthrough-ranges
status:
  loadBalancer: {}
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for pods.example.com
object: Ingress shop/pods
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
