# A Service that sends traffic only to Nodes that run one of its Pods. Apply to a tenant cluster.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: local
  namespace: default
spec:
  replicas: 1
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app: local}
  template:
    metadata:
      labels: {app: local}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: echo
        image: registry.k8s.io/e2e-test-images/agnhost:2.55
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        args: [netexec, --http-port=8080]
        ports:
        - containerPort: 8080
        readinessProbe:
          httpGet: {path: /, port: 8080}
        lifecycle:
          # Keep serving until the proxies stop using this Node. That normally takes under a
          # second, but up to 6 seconds while the hub is unreachable.
          preStop: {sleep: {seconds: 6}}
---
apiVersion: v1
kind: Service
metadata:
  name: local
  namespace: default
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  selector: {app: local}
  ports:
  - {name: http, port: 8080, targetPort: 8080}
