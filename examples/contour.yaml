# Serves Ingresses with a Contour installation in the hub. Apply it together with config/rbac/contour,
# and point the DNS name *.lb.example.com at the address of Contour's Envoy.
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: contour
spec:
  contour: {}
  ingress:
    # The Ingress "shop" of the tenant prod-eu answers at shop.prod-eu.lb.example.com.
    domain: lb.example.com
