# A Service that sends traffic only to Nodes that run one of its Pods. Apply to a tenant cluster.
# The proxies need two health checks to notice that a Pod has moved. The two delays below cover
# that time, so a rollout drops no requests.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: local
  namespace: default
spec:
  replicas: 1
  # Keep the old Pod until the proxies use the new Pod's Node.
  minReadySeconds: 6
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app: local}
  template:
    metadata:
      labels: {app: local}
    spec:
      containers:
      - name: echo
        image: registry.k8s.io/e2e-test-images/agnhost:2.55
        args: [netexec, --http-port=8080]
        ports:
        - containerPort: 8080
        readinessProbe:
          httpGet: {path: /, port: 8080}
        lifecycle:
          # Keep serving until the proxies stop using this Node.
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
