# One address for the Services, and one hostname for the Ingresses, of two clusters. Apply to the hub
# after hub.yaml and shared-ingress.yaml. In each tenant cluster, apply web.yaml and ingress.yaml, and
# consent:
#
#   kubectl annotate service web fairlead.dev/multi-cluster=web
#   kubectl annotate ingress shop fairlead.dev/multi-cluster=shop
#
# Three quarters of the connections go to prod-eu. If either cluster fails, the other gets all.
apiVersion: fairlead.dev/v1alpha1
kind: MultiClusterService
metadata:
  name: web
spec:
  className: edge
  layer4:
    ports:
    - port: 8080
  members:
  - {tenant: prod-eu, kind: Service, namespace: default, name: web, weight: 3}
  - {tenant: prod-us, kind: Service, namespace: default, name: web, weight: 1}
---
# prod-us is a standby. It gets requests only while prod-eu has no healthy target.
apiVersion: fairlead.dev/v1alpha1
kind: MultiClusterService
metadata:
  name: shop
spec:
  className: edge
  http:
    hostnames: [shop.lb.example.com]
  members:
  - {tenant: prod-eu, kind: Ingress, namespace: default, name: shop, priority: 1}
  - {tenant: prod-us, kind: Ingress, namespace: default, name: shop, priority: 2}
