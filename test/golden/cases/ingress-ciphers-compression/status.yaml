events:
- Warning (SettingIgnored) The annotation nginx.ingress.kubernetes.io/ssl-ciphers
  is ignored because its value is invalid; use names such as ECDHE-RSA-AES128-GCM-SHA256,
  separated by colons, without keywords such as HIGH
- Normal (Programmed) Ingress is ready at 192.0.2.1 for keywords.example.com
object: Ingress shop/keywords
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
---
events:
- Normal (Programmed) Ingress is ready at 192.0.2.1 for names.example.com
object: Ingress shop/names
status:
  loadBalancer:
    ingress:
    - ip: 192.0.2.1
