# Error pages and response headers for the Service in ingress.yaml. Apply both files to a tenant cluster,
# then run:
#
#   curl -i --resolve pages.example.com:80:ADDRESS http://pages.example.com/hostname
#   curl -i --resolve pages.example.com:80:ADDRESS 'http://pages.example.com/echo?code=404&msg=missing'
#
# The first response has the header X-Frame-Options. The second comes from the Service shop-errors.
apiVersion: v1
kind: ConfigMap
metadata:
  name: shop-headers
  namespace: default
data:
  X-Frame-Options: DENY
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop-errors
  namespace: default
spec:
  selector:
    matchLabels: {app: shop-errors}
  template:
    metadata:
      labels: {app: shop-errors}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
      containers:
      # This server always answers with its Pod's name and status 200. A real one returns the status in X-Code.
      - name: pages
        image: registry.k8s.io/e2e-test-images/agnhost:2.55
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        args: [serve-hostname, --port=8080]
        ports:
        - containerPort: 8080
---
apiVersion: v1
kind: Service
metadata:
  name: shop-errors
  namespace: default
spec:
  selector: {app: shop-errors}
  ports:
  - {name: http, port: 80, targetPort: 8080}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: shop-pages
  namespace: default
  annotations:
    nginx.ingress.kubernetes.io/custom-headers: default/shop-headers
    nginx.ingress.kubernetes.io/custom-http-errors: "404,502,503"
    nginx.ingress.kubernetes.io/default-backend: shop-errors
spec:
  ingressClassName: fairlead
  rules:
  - host: pages.example.com
    http:
      paths:
      - path: /
        pathType: Prefix
        backend:
          service:
            name: shop
            port: {name: http}
