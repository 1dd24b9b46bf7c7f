# The oldest route of a listener gets its traffic. TCP and UDP can use the same port number.
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: shop}
spec:
  gatewayClassName: fairlead
  addresses: [{value: 192.0.2.53}, {value: "2001:db8::53"}]
  infrastructure: {annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: "10.1.2.3/8, 2001:db8::/32"}}
  listeners:
  - {name: dns-tcp, protocol: TCP, port: 53}
  - {name: dns-udp, protocol: UDP, port: 53}
  - {name: unused, protocol: TCP, port: 5000}
  - {name: syslog, protocol: UDP, port: 514}
---
apiVersion: v1
kind: Service
metadata: {name: dns, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{name: tcp, port: 53}, {name: udp, port: 53, protocol: UDP}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{port: 80}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: TCPRoute
metadata: {name: older, namespace: shop}
spec:
  parentRefs: [{name: edge, sectionName: dns-tcp}]
  rules: [{backendRefs: [{name: dns, port: 53, weight: 3}, {name: gone, port: 53}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: TCPRoute
metadata: {name: newer, namespace: shop}
spec:
  parentRefs: [{name: edge, sectionName: dns-tcp}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: UDPRoute
metadata: {name: dns, namespace: shop}
spec:
  parentRefs: [{name: edge, port: 53}]
  rules: [{backendRefs: [{name: dns, port: 53}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: UDPRoute
metadata: {name: wrong-protocol, namespace: shop}
spec:
  parentRefs: [{name: edge, port: 514}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
