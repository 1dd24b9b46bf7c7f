# The objects of TestOAuth2Proxy, which adds the Secret site-tls. The clusters have no DNS, so the
# provider shares the Pod of oauth2-proxy.
apiVersion: apps/v1
kind: Deployment
metadata: {name: oauth2-proxy, labels: {stage: pods}}
spec:
  selector: {matchLabels: {app: oauth2-proxy}}
  template:
    metadata: {labels: {app: oauth2-proxy}}
    spec:
      terminationGracePeriodSeconds: 1
      enableServiceLinks: false # They would look like settings, which start with OAUTH2_PROXY_.
      containers:
      - name: oauth2-proxy
        image: test.invalid/oauth2-proxy:1
        args:
        - --http-address=0.0.0.0:4180
        - --upstream=static://202
        - --reverse-proxy
        - --set-xauthrequest
        - --silence-ping-logging
        - --email-domain=example.com
        - --whitelist-domain=.apps.example.com
        - --cookie-domain=.apps.example.com
        - --cookie-secret=only-for-tests-only-for-tests-32
        - --provider=oidc
        - --client-id=apps
        - --client-secret=only-for-tests
        - --skip-oidc-discovery
        - --oidc-issuer-url=http://provider.apps.example.com/oidc
        - --login-url=https://provider.apps.example.com/oidc/authorize
        - --redeem-url=http://127.0.0.1:8080/oidc/token
        - --oidc-jwks-url=http://127.0.0.1:8080/oidc/.well-known/jwks.json
        resources: {requests: {cpu: 100m}}
        readinessProbe: {httpGet: {path: /ping, port: 4180}, periodSeconds: 1, timeoutSeconds: 5}
      - name: provider
        image: test.invalid/oauth2-proxy:1
        command: [/provider, -host=provider.apps.example.com, -client-id=apps, -client-secret=only-for-tests]
        resources: {requests: {cpu: 50m}}
        readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: protected, labels: {stage: pods}}
spec:
  selector: {matchLabels: {app: protected}}
  template:
    metadata: {labels: {app: protected}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: protected
        image: test.invalid/echo:1
        command: [/bin/testpod, apps]
        resources: {requests: {cpu: 50m}}
        readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {name: oauth2-proxy}
spec: {selector: {app: oauth2-proxy}, ports: [{port: 80, targetPort: 4180}]}
---
apiVersion: v1
kind: Service
metadata: {name: provider}
spec: {selector: {app: oauth2-proxy}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: protected}
spec: {selector: {app: protected}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: signin
spec:
  ingressClassName: fairlead
  tls:
  - {hosts: [signin.apps.example.com, provider.apps.example.com, same-host.apps.example.com], secretName: site-tls}
  rules:
  - host: signin.apps.example.com
    http:
      paths:
      - {path: /oauth2, pathType: Prefix, backend: {service: {name: oauth2-proxy, port: {number: 80}}}}
  - host: same-host.apps.example.com
    http:
      paths:
      - {path: /oauth2, pathType: Prefix, backend: {service: {name: oauth2-proxy, port: {number: 80}}}}
  - host: provider.apps.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: provider, port: {number: 80}}}}
---
# auth-url names the Service of oauth2-proxy.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: by-service
  annotations:
    nginx.ingress.kubernetes.io/auth-url: http://oauth2-proxy.default.svc.cluster.local/oauth2/auth
    nginx.ingress.kubernetes.io/auth-signin: https://signin.apps.example.com/oauth2/start
    nginx.ingress.kubernetes.io/auth-response-headers: X-Auth-Request-User,X-Auth-Request-Email,X-Auth-Request-Groups
spec:
  ingressClassName: fairlead
  tls:
  - {hosts: [by-service.apps.example.com], secretName: site-tls}
  rules:
  - host: by-service.apps.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: protected, port: {number: 80}}}}
---
# auth-url names the host of its Ingress.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: by-host
  annotations:
    nginx.ingress.kubernetes.io/auth-url: https://signin.apps.example.com/oauth2/auth
    nginx.ingress.kubernetes.io/auth-signin: https://signin.apps.example.com/oauth2/start
    nginx.ingress.kubernetes.io/auth-response-headers: X-Auth-Request-User,X-Auth-Request-Email,X-Auth-Request-Groups
spec:
  ingressClassName: fairlead
  tls:
  - {hosts: [by-host.apps.example.com], secretName: site-tls}
  rules:
  - host: by-host.apps.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: protected, port: {number: 80}}}}
---
# oauth2-proxy shares the host of the application.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: same-host
  annotations:
    nginx.ingress.kubernetes.io/auth-url: https://$host/oauth2/auth
    nginx.ingress.kubernetes.io/auth-signin: https://$host/oauth2/start?rd=$escaped_request_uri
    nginx.ingress.kubernetes.io/auth-response-headers: X-Auth-Request-User,X-Auth-Request-Email,X-Auth-Request-Groups
spec:
  ingressClassName: fairlead
  tls:
  - {hosts: [same-host.apps.example.com], secretName: site-tls}
  rules:
  - host: same-host.apps.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: protected, port: {number: 80}}}}
