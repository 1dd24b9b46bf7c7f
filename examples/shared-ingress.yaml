# Serves the Ingresses of all tenants on one address. Apply to the hub after hub.yaml, and point the
# DNS name *.lb.example.com at the address of the LoadBalancer.
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: edge
  annotations:
    fairlead.dev/is-default-class: "true"
spec:
  proxy:
    pool: edge
  addressPools: [public]
  ingress:
    # The Ingress "shop" of the tenant prod-eu answers at shop.prod-eu.lb.example.com.
    domain: lb.example.com
    sharedLoadBalancer: ingress
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata:
  name: ingress
  namespace: fairlead-system
spec:
  className: edge
  ports:
  - {name: http, port: 80, mode: HTTP}
  - {name: https, port: 443, mode: HTTPS}
