# Adds a shared LoadBalancer with a working, a degraded and a rejected Route to base.yaml.
kind: LoadBalancerClass
metadata: {name: edge}
spec: {ingress: {sharedLoadBalancer: ingress}}
---
kind: Tenant
metadata: {name: prod-eu}
spec: {hostnames: ["*.example.com"]}
status: {namespaceState: Claimed}
---
apiVersion: fairlead.dev/v1alpha1
kind: Address
metadata: {name: 192.0.2.2, uid: addr-2, resourceVersion: "102"}
spec: {address: 192.0.2.2, pool: public, proxyPool: edge, phase: Allocated, holders: [{namespace: fairlead-system, name: ingress, ports: [TCP/80]}]}
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata: {name: ingress, namespace: fairlead-system, generation: 1, resourceVersion: "109"}
spec: {className: edge, ports: [{name: http, protocol: TCP, port: 80, mode: HTTP}]}
status:
  addresses: [{type: IP, value: 192.0.2.2, family: IPv4, pool: public}]
  conditions:
  - {type: Accepted, status: "True", reason: Accepted, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
  - {type: AddressAllocated, status: "True", reason: AddressAllocated, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
  - {type: Programmed, status: "True", reason: Programmed, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
  - {type: Ready, status: "True", reason: Ready, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata: {name: shop-lpshtsxqyc, namespace: prod-eu, generation: 1, annotations: {fairlead.dev/origin: Ingress/default/shop}}
spec:
  className: edge
  virtualHosts:
  - hostnames: [shop.example.com]
    certificate: shop-tls
    rules:
    - {path: {type: Prefix, value: /}, backend: "shop:80", redirectToHTTPS: true}
    - {path: {type: Exact, value: /cart}}
  backends: [{name: "shop:80", selector: {fairlead.dev/targets: nodes}, port: 31081, nodePort: true}]
status:
  addresses: [192.0.2.2]
  conditions:
  - {type: Programmed, status: "True", reason: Programmed, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata: {name: blog-hy2uoshvv5, namespace: prod-eu, generation: 1, annotations: {fairlead.dev/origin: Ingress/default/blog}}
spec:
  className: edge
  virtualHosts:
  - {hostnames: ["*.example.com"], rules: [{backend: "blog:80"}]}
  backends: [{name: "blog:80", selector: {fairlead.dev/pods: blog}, port: 8080}]
status:
  addresses: [192.0.2.2]
  conditions:
  - {type: Programmed, status: "True", reason: Programmed, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
  - {type: Degraded, status: "True", reason: NoTargets, message: "Requests to backend blog:80 may fail because it has no usable Node or Pod.", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata: {name: thief-gcvto4h77l, namespace: prod-us, generation: 1, annotations: {fairlead.dev/origin: Ingress/default/thief}}
spec:
  className: edge
  virtualHosts:
  - {hostnames: [shop.example.com], rules: [{backend: "shop:80"}]}
  backends: [{name: "shop:80", selector: {fairlead.dev/targets: nodes}, port: 31081, nodePort: true}]
status:
  addresses: [192.0.2.2]
  conditions:
  - {type: Programmed, status: "False", reason: HostnameNotAllowed, message: "Hostname shop.example.com is not served because it is not delegated to this cluster.", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
