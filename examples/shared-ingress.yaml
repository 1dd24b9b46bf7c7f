# Serves the Ingresses of all tenants on one address. Apply to the hub, and then make the class use it:
#
#   kubectl patch loadbalancerclass edge --type merge \
#     -p '{"spec":{"ingress":{"sharedLoadBalancer":"ingress","domain":"lb.example.com"}}}'
#
# Point the DNS name *.lb.example.com at the address of the LoadBalancer. The Ingress "shop" of the
# tenant prod-eu then answers at shop.prod-eu.lb.example.com.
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
