# An Ingress whose requests go straight to the Pods, so that the proxies can avoid slow and failing ones.
# The proxies need a route to the Pods, or a tunnel. See docs/guides/balancing.md.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: catalog
spec:
  replicas: 6
  selector:
    matchLabels: {app: catalog}
  template:
    metadata:
      labels: {app: catalog}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 101, runAsGroup: 101, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: web
        image: nginxinc/nginx-unprivileged:1.28-alpine
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        ports:
        - {name: http, containerPort: 8080}
        readinessProbe:
          httpGet: {path: /, port: http}
        lifecycle:
          # Keep serving until the proxies know that the Pod is terminating.
          preStop:
            sleep: {seconds: 5}
---
apiVersion: v1
kind: Service
metadata:
  name: catalog
  annotations:
    fairlead.dev/target-type: Pod
spec:
  selector:
    app: catalog
  ports:
  - port: 80
    targetPort: 8080
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: catalog
spec:
  ingressClassName: fairlead
  rules:
  - host: catalog.apps.example.com
    http:
      paths:
      - path: /
        pathType: Prefix
        backend:
          service:
            name: catalog
            port:
              number: 80
