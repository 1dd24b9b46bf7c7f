# A web server behind an Ingress. Install the agent from config/agent-ingress, apply this file to a
# tenant cluster, then run:
#
#   kubectl create secret tls shop-tls --cert=tls.crt --key=tls.key
#   kubectl get ingress shop
#   curl --cacert tls.crt --resolve shop.example.com:443:ADDRESS https://shop.example.com/hostname
#
# HTTP requests are redirected to HTTPS. To serve plain HTTP without a certificate, remove spec.tls.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
  namespace: default
spec:
  replicas: 2
  selector:
    matchLabels: {app: shop}
  template:
    metadata:
      labels: {app: shop}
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
  name: shop
  namespace: default
spec:
  selector: {app: shop}
  ports:
  - {name: http, port: 80, targetPort: 8080}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: shop
  namespace: default
spec:
  ingressClassName: fairlead
  tls:
  - hosts: [shop.example.com]
    secretName: shop-tls
  rules:
  - host: shop.example.com
    http:
      paths:
      - path: /
        pathType: Prefix
        backend:
          service:
            name: shop
            port: {name: http}
