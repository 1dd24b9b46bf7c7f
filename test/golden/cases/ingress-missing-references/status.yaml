events:
- Warning (InvalidBackend) Requests for a resource backend get status 503 because
  it is not supported; use a Service
- Warning (InvalidBackend) Requests for Service external:80 get status 503 because
  Service other/absent does not exist; create it, or correct the name
- Warning (InvalidBackend) Requests for Service missing:80 get status 503 because
  the Service does not exist; create it, or correct the Ingress
- Warning (InvalidBackend) Requests for Service udp:53 get status 503 because the
  Service has no such TCP port; add the port, or correct the Ingress
- Warning (InvalidBackend) Requests for Service web:81 get status 503 because the
  Service has no such TCP port; add the port, or correct the Ingress
- Normal (Programmed) Ingress is ready at 192.0.2.1 for shop.example.com
object: Ingress shop/backends
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Warning (InvalidCertificate) HTTPS uses a default certificate, if there is one,
  because Secret missing does not exist; create it, or wait until it is issued
- 'Warning (InvalidCertificate) HTTPS uses a default certificate, if there is one,
  because Secret broken is invalid (tls: failed to find any PEM data in key input);
  put a valid PEM chain in tls.crt and its key in tls.key'
- Warning (InvalidCertificate) HTTPS for missing.example.com, broken.example.com does
  not use the default certificate because the name is not delegated to this cluster;
  set spec.tls[].secretName to a valid TLS Secret, or ask the hub administrator to
  add the name to the Tenant's spec.hostnames
- Normal (Programmed) Ingress is ready at 192.0.2.1 for missing.example.com, broken.example.com
object: Ingress shop/secrets
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
