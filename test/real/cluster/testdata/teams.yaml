# Two teams for TestTenantTraffic. The user alice can only view the namespace default.
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: alice, namespace: default}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: alice, namespace: default}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: alice, namespace: default}
---
apiVersion: v1
kind: Service
metadata: {name: storefront, namespace: default}
spec:
  type: LoadBalancer
  selector: {app: web}
  ports: [{port: 80, targetPort: http}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: storefront, namespace: default}
spec:
  ingressClassName: fairlead
  rules:
  - host: storefront.example.com
    http:
      paths: [{path: /, pathType: Prefix, backend: {service: {name: storefront, port: {number: 80}}}}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: storefront-canary
  namespace: default
  annotations: {nginx.ingress.kubernetes.io/canary: "true", nginx.ingress.kubernetes.io/canary-weight: "30"}
spec:
  ingressClassName: fairlead
  rules:
  - host: storefront.example.com
    http:
      paths: [{path: /, pathType: Prefix, backend: {service: {name: storefront, port: {number: 80}}}}]
---
apiVersion: v1
kind: Namespace
metadata: {name: billing}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: invoices
  namespace: billing
  annotations: {nginx.ingress.kubernetes.io/permanent-redirect: "https://example.com/"}
spec:
  ingressClassName: fairlead
  rules:
  - host: invoices.example.com
    http:
      paths: [{path: /, pathType: Prefix, backend: {service: {name: invoices, port: {number: 80}}}}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: prometheus, namespace: billing}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: prometheus-fairlead}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: fairlead-metrics-reader}
subjects: [{kind: ServiceAccount, name: prometheus, namespace: billing}]
