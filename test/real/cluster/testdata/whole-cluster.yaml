# The cluster of docs/guides/migrate-ingress-nginx.md, without the Secret network/wildcard. The controllers have
# no Pods, because only their settings matter. The test replaces CLIENT and STRANGER with addresses.
apiVersion: v1
kind: Namespace
metadata: {name: network}
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: external}
spec: {controller: k8s.io/external}
---
apiVersion: apps/v1
kind: Deployment
metadata: {namespace: network, name: external}
spec:
  replicas: 0
  selector: {matchLabels: {app: external}}
  template:
    metadata: {labels: {app: external}}
    spec:
      containers:
      - name: controller
        image: test.invalid/ingress-nginx:1
        args:
        - /nginx-ingress-controller
        - --controller-class=k8s.io/external
        - --configmap=$(POD_NAMESPACE)/external
        - --default-ssl-certificate=network/wildcard
---
apiVersion: v1
kind: Service
metadata: {namespace: network, name: external}
spec:
  type: LoadBalancer
  loadBalancerClass: example.com/cloud
  selector: {app: external}
  ports: [{name: http, port: 80}, {name: https, port: 443}]
---
apiVersion: v1
kind: ConfigMap
metadata: {namespace: network, name: external}
data:
  ssl-redirect: "false"
  force-ssl-redirect: "true"
  hsts-max-age: "600"
  hsts-preload: "true"
  add-headers: network/response-headers
  proxy-set-headers: network/request-headers
  hide-headers: Server,Set-Cookie
  block-user-agents: ExampleBot,~*crawler
  block-cidrs: STRANGER
  use-gzip: "true"
  enable-brotli: "true"
  ssl-protocols: TLSv1.3
  worker-processes: "4"
  http-snippet: log_format short '$status';
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: internal}
spec: {controller: k8s.io/internal}
---
apiVersion: apps/v1
kind: Deployment
metadata: {namespace: network, name: internal}
spec:
  replicas: 0
  selector: {matchLabels: {app: internal}}
  template:
    metadata: {labels: {app: internal}}
    spec:
      containers:
      - name: controller
        image: test.invalid/ingress-nginx:1
        args:
        - /nginx-ingress-controller
        - --controller-class=k8s.io/internal
        - --configmap=$(POD_NAMESPACE)/internal
        - --default-ssl-certificate=network/wildcard
---
apiVersion: v1
kind: Service
metadata: {namespace: network, name: internal}
spec:
  type: LoadBalancer
  loadBalancerClass: example.com/cloud
  loadBalancerSourceRanges: [CLIENT/32]
  selector: {app: internal}
  ports: [{name: http, port: 80}, {name: https, port: 443}]
---
apiVersion: v1
kind: ConfigMap
metadata: {namespace: network, name: internal}
data:
  global-auth-url: http://sso.network.svc.cluster.local/oauth2/auth
  global-auth-response-headers: X-Auth-Request-User
  hsts: "false"
---
apiVersion: v1
kind: ConfigMap
metadata: {namespace: network, name: response-headers}
data: {X-Frame-Options: DENY}
---
apiVersion: v1
kind: ConfigMap
metadata: {namespace: network, name: request-headers}
data: {X-Edge: external}
---
apiVersion: apps/v1
kind: Deployment
metadata: {namespace: network, name: sso}
spec:
  selector: {matchLabels: {app: sso}}
  template:
    metadata: {labels: {app: sso}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: sso
        image: test.invalid/echo:1
        command: [/bin/testpod, apps]
        readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {namespace: network, name: sso}
spec: {selector: {app: sso}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {namespace: default, name: site}
spec:
  selector: {matchLabels: {app: site}}
  template:
    metadata: {labels: {app: site}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: site
        image: test.invalid/echo:1
        command: [/bin/testpod, apps]
        readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {namespace: default, name: site}
spec: {selector: {app: site}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop}
spec:
  ingressClassName: external
  tls: [{hosts: [shop.example.com]}]
  rules:
  - host: shop.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: site, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop-admin, annotations: {nginx.ingress.kubernetes.io/allowlist-source-range: 192.0.2.0/24}}
spec:
  ingressClassName: external
  rules:
  - host: shop.example.com
    http:
      paths:
      - {path: /admin, pathType: Prefix, backend: {service: {name: site, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: payroll}
spec:
  ingressClassName: internal
  rules:
  - host: payroll.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: site, port: {number: 80}}}}
