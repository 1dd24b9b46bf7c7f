events:
- Warning (NodePortBypass) Hosts that reach the Nodes can bypass authentication and
  source ranges through a node port of Service web; use a ClusterIP Service with fairlead.dev/target-type=Pod
  or with join --tunnel, or admit only the proxies with a firewall rule
- Normal (Programmed) Ingress is ready at 192.0.2.1 for partners.example.com
object: Ingress shop/api
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Warning (NodePortBypass) Hosts that reach the Nodes can bypass authentication and
  source ranges through a node port of Service web; use a ClusterIP Service with fairlead.dev/target-type=Pod
  or with join --tunnel, or admit only the proxies with a firewall rule
- Normal (Programmed) Ingress is ready at 192.0.2.1 for partners.example.com
object: Ingress shop/docs
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Warning (IngressRejected) The Ingress answers with status 503 because the annotation
  nginx.ingress.kubernetes.io/auth-tls-secret names Secret missing, which does not
  exist; create it with the key ca.crt
object: Ingress shop/missing
status:
  loadBalancer: {}
---
events:
- Warning (NodePortBypass) Hosts that reach the Nodes can bypass authentication and
  source ranges through a node port of Service web; use a ClusterIP Service with fairlead.dev/target-type=Pod
  or with join --tunnel, or admit only the proxies with a firewall rule
- Normal (Programmed) Ingress is ready at 192.0.2.1 for closed.example.com
object: Ingress shop/neighbor
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for partners.example.com
object: Ingress shop/solver
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
