apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata:
  annotations:
    fairlead.dev/origin: Gateway/shop/two-addresses
    fairlead.dev/origin-uid: uid-13
  name: two-addresses-ppqdbi3ru6
  namespace: prod
spec:
  addresses:
  - 192.0.2.7
  className: default
  ipFamilies:
  - IPv4
  ports:
  - mode: HTTP
    name: tcp-80
    port: 80
    protocol: TCP
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/origin: Gateway/shop/two-addresses
    fairlead.dev/origin-uid: uid-13
  name: two-addresses-ppqdbi3ru6
  namespace: prod
spec:
  className: default
  listeners:
  - port: 80
  loadBalancer: two-addresses-ppqdbi3ru6
  precedence: 2000-01-01T00:00:11Z/shop/two-addresses
