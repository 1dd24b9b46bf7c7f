# The hub's issuer in TestTenantCertificate. The key is that of the test's BIND.
apiVersion: v1
kind: Secret
metadata: {name: bind}
stringData: {key: MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=}
---
apiVersion: cert-manager.io/v1
kind: ClusterIssuer
metadata: {name: letsencrypt-dns}
spec:
  acme:
    server: https://127.0.0.1:14000/dir
    skipTLSVerify: true
    privateKeySecretRef: {name: dns-account}
    solvers:
    - dns01:
        rfc2136:
          nameserver: 127.0.0.1:53
          tsigKeyName: external-dns
          tsigAlgorithm: HMACSHA256
          tsigSecretSecretRef: {name: bind, key: key}
