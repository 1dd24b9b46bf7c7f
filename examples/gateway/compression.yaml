# Compresses the responses of the Gateway in store.yaml. See docs/guides/compression.md.
apiVersion: gateway.fairlead.dev/v1alpha1
kind: RoutePolicy
metadata:
  name: compression
spec:
  targetRefs:
  - {group: gateway.networking.k8s.io, kind: Gateway, name: store}
  compression:
    encodings: [gzip, br]
