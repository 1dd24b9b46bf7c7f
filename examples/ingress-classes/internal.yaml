# An IngressClass with an internal address. docs/guides/ingress-classes.md explains the prerequisites.
apiVersion: ingress.fairlead.dev/v1alpha1
kind: IngressClassParameters
metadata:
  name: internal
spec:
  internal: true
  sourceRanges: [10.0.0.0/8]
  defaultAnnotations:
    nginx.ingress.kubernetes.io/proxy-body-size: 50m
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: internal
spec:
  controller: fairlead.dev/ingress
  parameters:
    apiGroup: ingress.fairlead.dev
    kind: IngressClassParameters
    name: internal
