# An Ingress that serves only clients with a certificate. docs/guides/client-certificates.md creates its
# two Secrets.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: partners
  namespace: default
spec:
  replicas: 1
  selector:
    matchLabels: {app: partners}
  template:
    metadata:
      labels: {app: partners}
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
---
apiVersion: v1
kind: Service
metadata:
  name: partners
  namespace: default
spec:
  selector: {app: partners}
  ports:
  - {name: http, port: 80, targetPort: 8080}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: partners
  namespace: default
  annotations:
    nginx.ingress.kubernetes.io/auth-tls-secret: default/partners-ca
spec:
  ingressClassName: fairlead
  tls:
  - hosts: [partners.example.com]
    secretName: partners-tls
  rules:
  - host: partners.example.com
    http:
      paths:
      - path: /
        pathType: Prefix
        backend:
          service:
            name: partners
            port: {name: http}
