events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for wiki.example.com
object: Ingress shop/solver
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Warning (InvalidCertificate) HTTPS for wiki.example.com does not use the default
  certificate because the name is not delegated to this cluster; set spec.tls[].secretName
  to a valid TLS Secret, or ask the hub administrator to add the name to the Tenant's
  spec.hostnames
- Warning (NodePortBypass) Hosts that reach the Nodes can bypass authentication and
  source ranges through a node port of Service web; use a ClusterIP Service with fairlead.dev/target-type=Pod
  or with join --tunnel, or admit only the proxies with a firewall rule
- Normal (Programmed) Ingress is ready at 192.0.2.1 for wiki.example.com
object: Ingress shop/wiki
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
