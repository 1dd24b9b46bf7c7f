# A Gateway whose settings cannot be honored is not served.
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: parameters}
spec:
  controllerName: fairlead.dev/gateway
  parametersRef: {group: example.com, kind: Config, name: a}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: foreign}
spec:
  controllerName: example.com/other
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: class-parameters, namespace: shop}
spec:
  gatewayClassName: parameters
  listeners: [{name: http, protocol: HTTP, port: 80}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: foreign, namespace: shop}
spec:
  gatewayClassName: foreign
  listeners: [{name: http, protocol: HTTP, port: 80}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: parameters, namespace: shop}
spec:
  gatewayClassName: fairlead
  infrastructure: {parametersRef: {group: example.com, kind: Config, name: a}}
  allowedListeners: {namespaces: {from: Same}}
  listeners:
  - {name: http, protocol: HTTP, port: 80}
---
apiVersion: gateway.networking.k8s.io/v1
kind: ListenerSet
metadata: {name: orphan, namespace: shop}
spec:
  parentRef: {name: parameters}
  listeners: [{name: http, protocol: HTTP, port: 81}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: address-type, namespace: shop}
spec:
  gatewayClassName: fairlead
  addresses: [{type: Hostname, value: lb.example.com}]
  listeners:
  - {name: http, protocol: HTTP, port: 80}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: address-value, namespace: shop}
spec:
  gatewayClassName: fairlead
  addresses: [{value: 192.0.2.256}]
  listeners:
  - {name: http, protocol: HTTP, port: 80}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: source-range, namespace: shop, annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: 10.0.0.0/33}}
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: http, protocol: HTTP, port: 80}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: unknown-class, namespace: shop, annotations: {fairlead.dev/class: missing}}
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: http, protocol: HTTP, port: 80}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: no-internal-class, namespace: shop, annotations: {kubelb.expose: intern}}
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: http, protocol: HTTP, port: 80}
---
# This one is served, at its first address.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: two-addresses, namespace: shop}
spec:
  gatewayClassName: fairlead
  addresses: [{value: 192.0.2.7}, {value: 192.0.2.8}]
  tls: {backend: {clientCertificateRef: {kind: ConfigMap, name: a}}}
  listeners:
  - {name: http, protocol: HTTP, port: 80}
