apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata:
  annotations:
    fairlead.dev/origin: Gateway/shop/edge
    fairlead.dev/origin-uid: uid-2
  name: edge-bowh3y5iwy
  namespace: prod
spec:
  addresses:
  - 192.0.2.53
  - 2001:db8::53
  className: default
  ipFamilies:
  - IPv4
  - IPv6
  ipFamilyPolicy: RequireDualStack
  ports:
  - backends:
    - port: 30053
      selector:
        fairlead.dev/targets: nodes
      weight: 3
    - weight: 1
    mode: TCP
    name: tcp-53
    port: 53
    protocol: TCP
  - backends:
    - port: 30053
      selector:
        fairlead.dev/targets: nodes
      weight: 1
    mode: UDP
    name: udp-53
    port: 53
    protocol: UDP
  - backends:
    - weight: 1
    mode: TCP
    name: tcp-5000
    port: 5000
    protocol: TCP
  - backends:
    - weight: 1
    mode: UDP
    name: udp-514
    port: 514
    protocol: UDP
  sourceRanges:
  - 10.0.0.0/8
  - 2001:db8::/32
