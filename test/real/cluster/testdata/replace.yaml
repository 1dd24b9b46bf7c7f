# The workloads of both clusters in TestReplaceCluster. Each Service and route has its own application, so that a
# misrouted request shows. The clusters choose their own node ports.
apiVersion: v1
kind: Service
metadata: {name: nat}
spec:
  type: LoadBalancer
  selector: {app: nat}
  ports: [{port: 20001, targetPort: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: direct}
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  selector: {app: direct}
  ports: [{port: 20001, targetPort: 8080}]
---
apiVersion: v1
kind: Service
metadata:
  name: pods
  annotations: {fairlead.dev/target-type: Pod}
spec:
  type: LoadBalancer
  selector: {app: pods}
  ports: [{port: 20001, targetPort: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: ingress}
spec:
  selector: {app: ingress}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: v1
kind: Secret
metadata: {name: users}
stringData:
  auth: ann:$apr1$eE2yOj0I$26KcXQd8.W3777pJFA0kT0 # The password is "hello".
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: shop
  annotations:
    nginx.ingress.kubernetes.io/auth-type: basic
    nginx.ingress.kubernetes.io/auth-secret: users
spec:
  ingressClassName: fairlead
  tls: [{hosts: [shop.example.com], secretName: shop-tls}]
  rules:
  - host: shop.example.com
    http:
      paths: [{path: /, pathType: Prefix, backend: {service: {name: ingress, port: {number: 80}}}}]
---
apiVersion: v1
kind: Service
metadata: {name: gateway}
spec:
  selector: {app: gateway}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: fairlead}
spec: {controllerName: fairlead.dev/gateway}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: store}
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: http, protocol: HTTP, port: 80}
  - {name: tcp, protocol: TCP, port: 20001}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: store}
spec:
  parentRefs: [{name: store, sectionName: http}]
  rules: [{backendRefs: [{name: gateway, port: 80}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: TCPRoute
metadata: {name: store}
spec:
  parentRefs: [{name: store, sectionName: tcp}]
  rules: [{backendRefs: [{name: gateway, port: 80}]}]

