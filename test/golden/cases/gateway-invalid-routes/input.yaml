# A rule that cannot be applied fails its requests, so that no other rule serves them.
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: shop}
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: http, protocol: HTTP, port: 80}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: external, namespace: shop}
spec: {type: ExternalName, externalName: web.bank.svc}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: unsupported, namespace: shop}
spec:
  parentRefs: [{name: edge}]
  hostnames: [unsupported.example.com]
  rules:
  - matches: [{path: {value: /extension}}]
    filters: [{type: ExtensionRef, extensionRef: {group: example.com, kind: Login, name: a}}]
    backendRefs: [{name: web, port: 80}]
  - matches: [{path: {value: /retry}}]
    retry:
      codes: [400, 401, 402, 403, 404, 405, 406, 407, 408, 409, 410, 411, 412, 413, 414, 415, 416,
        417, 418, 419, 420, 421, 422, 423, 424, 425, 426, 427, 428, 429, 430, 431, 432]
    backendRefs: [{name: web, port: 80}]
  - matches: [{path: {value: /host}}]
    filters: [{type: RequestHeaderModifier, requestHeaderModifier: {add: [{name: Host, value: a}]}}]
    backendRefs: [{name: web, port: 80}]
  - matches: [{path: {value: /sticky}}]
    sessionPersistence: {}
    backendRefs: [{name: web, port: 80}]
  - matches: [{path: {value: /backend-filter}}]
    backendRefs: [{name: web, port: 80, filters: [{type: URLRewrite, urlRewrite: {hostname: a}}]}]
  - backendRefs: [{name: web, port: 80}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: backends, namespace: shop}
spec:
  parentRefs: [{name: edge}]
  hostnames: [backends.example.com]
  rules:
  - matches: [{path: {value: /kind}}]
    backendRefs: [{group: example.com, kind: Bucket, name: web}]
  - matches: [{path: {value: /port}}]
    backendRefs: [{name: web, port: 81}]
  - matches: [{path: {value: /external}}]
    backendRefs: [{name: external, port: 80}]
  - matches: [{path: {value: /none}}]
---
# This rule does not restrict access, so its match is only dropped.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: dropped-match, namespace: shop}
spec:
  parentRefs: [{name: edge}]
  hostnames: [dropped.example.com]
  rules:
  - matches: [{path: {type: RegularExpression, value: "/admin(?!/health)"}}]
    backendRefs: [{name: web, port: 80}]
  - backendRefs: [{name: web, port: 80}]
---
# Nobody can tell which requests this rule protects, so the route "public" must not serve any.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: protected, namespace: shop}
spec:
  parentRefs: [{name: edge}]
  hostnames: [protected.example.com]
  rules:
  - matches: [{path: {type: RegularExpression, value: "/admin(?!/health)"}}]
    filters: [{type: ExternalAuth, externalAuth: {protocol: HTTP, backendRef: {name: web, port: 80}, http: {}}}]
    backendRefs: [{name: web, port: 80}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: public, namespace: shop}
spec:
  parentRefs: [{name: edge}]
  hostnames: [protected.example.com]
  rules: [{backendRefs: [{name: web, port: 80}]}]
