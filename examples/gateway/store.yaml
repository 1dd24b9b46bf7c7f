# Two versions of a web server behind a Gateway. docs/guides/gateway.md explains the prerequisites.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: store
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: http, protocol: HTTP, port: 80}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: store
spec:
  parentRefs:
  - name: store
  hostnames: [store.example.com]
  rules:
  - backendRefs:
    - name: store-v1
      port: 80
      weight: 9
      filters:
      - type: ResponseHeaderModifier
        responseHeaderModifier: {set: [{name: version, value: v1}]}
    - name: store-v2
      port: 80
      weight: 1
      filters:
      - type: ResponseHeaderModifier
        responseHeaderModifier: {set: [{name: version, value: v2}]}
---
apiVersion: v1
kind: Service
metadata:
  name: store-v1
spec:
  selector: {app: store-v1}
  ports:
  - {name: http, port: 80, targetPort: 8080}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: store-v1
spec:
  selector:
    matchLabels: {app: store-v1}
  template:
    metadata:
      labels: {app: store-v1}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 101, runAsGroup: 101, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: web
        image: nginxinc/nginx-unprivileged:1.28-alpine
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        readinessProbe:
          httpGet: {port: 8080}
          periodSeconds: 2
---
apiVersion: v1
kind: Service
metadata:
  name: store-v2
spec:
  selector: {app: store-v2}
  ports:
  - {name: http, port: 80, targetPort: 8080}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: store-v2
spec:
  selector:
    matchLabels: {app: store-v2}
  template:
    metadata:
      labels: {app: store-v2}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 101, runAsGroup: 101, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: web
        image: nginxinc/nginx-unprivileged:1.28-alpine
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        readinessProbe:
          httpGet: {port: 8080}
          periodSeconds: 2
