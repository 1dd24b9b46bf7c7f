# A Gateway with a TLS backend in another namespace, in the API versions of Gateway API 1.2.
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: fairlead}
spec: {controllerName: fairlead.dev/gateway}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: shop}
spec:
  gatewayClassName: fairlead
  listeners: [{name: http, port: 80, protocol: HTTP}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: shop}
spec:
  parentRefs: [{name: shop}]
  rules: [{backendRefs: [{namespace: backend, name: secure, port: 8443}]}]
---
apiVersion: gateway.networking.k8s.io/v1beta1
kind: ReferenceGrant
metadata: {namespace: backend, name: routes}
spec:
  from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: default}]
  to: [{group: "", kind: Service}]
---
apiVersion: gateway.networking.k8s.io/v1alpha3
kind: BackendTLSPolicy
metadata: {namespace: backend, name: secure}
spec:
  targetRefs: [{group: "", kind: Service, name: secure}]
  validation:
    hostname: backend.example.com
    caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]
---
apiVersion: v1
kind: Service
metadata: {namespace: backend, name: secure}
spec:
  selector: {app: secure}
  ports: [{port: 8443}]
---
apiVersion: v1
kind: ConfigMap
metadata: {namespace: backend, name: nginx}
data:
  nginx.conf: |
    daemon off;
    user nginx;
    pid /tmp/nginx.pid;
    events {}
    http {
      access_log off;
      server {
        listen 8443 ssl;
        ssl_certificate /certificate/tls.crt;
        ssl_certificate_key /certificate/tls.key;
        return 200 "TLS for $ssl_server_name\n";
      }
    }
---
apiVersion: apps/v1
kind: Deployment
metadata: {namespace: backend, name: secure}
spec:
  selector: {matchLabels: {app: secure}}
  template:
    metadata: {labels: {app: secure}}
    spec:
      containers:
      - name: nginx
        image: test.invalid/nginx:1
        volumeMounts:
        - {name: config, mountPath: /etc/nginx}
        - {name: certificate, mountPath: /certificate}
        - {name: temporary, mountPath: /var/lib/nginx}
      volumes:
      - {name: config, configMap: {name: nginx}}
      - {name: certificate, secret: {secretName: certificate}}
      - {name: temporary, emptyDir: {}}
