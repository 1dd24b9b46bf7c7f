# A Gateway that requires TLS 1.3. It needs the TLS Secret store-tls. See docs/guides/tls-versions.md.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: modern
spec:
  gatewayClassName: fairlead
  listeners:
  - name: https
    protocol: HTTPS
    port: 443
    tls:
      certificateRefs: [{name: store-tls}]
      options:
        fairlead.dev/min-version: "1.3"
