# A Service whose traffic goes directly to Pod IPs. See docs/guides/pod-targets.md for the prerequisites.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: direct
  namespace: default
spec:
  replicas: 2
  selector:
    matchLabels: {app: direct}
  template:
    metadata:
      labels: {app: direct}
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
  name: direct
  namespace: default
  annotations:
    fairlead.dev/target-type: Pod
spec:
  type: LoadBalancer
  selector: {app: direct}
  ports:
  - {name: http, port: 8080, targetPort: http}
