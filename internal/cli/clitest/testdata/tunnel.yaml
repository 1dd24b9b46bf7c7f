# The Tenant of base.yaml behind a tunnel, with two Pods instead of its Nodes.
kind: Tenant
metadata: {name: prod-eu}
spec: {tunnel: true, targetCIDRs: null}
status:
  tunnel: {aliasCIDR: 240.1.0.0/16}
  conditions:
  - {type: Ready, status: "True", reason: Ready, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
  - {type: AgentConnected, status: "True", reason: AgentConnected, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
  - {type: TunnelConnected, status: "True", reason: TunnelConnected, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
---
kind: LoadBalancerClass
metadata: {name: edge}
status:
  tunnel: {aliasRange: 240.0.0.0/4}
---
kind: LoadBalancer
metadata: {name: web-qkz232oqbt, namespace: prod-eu}
spec:
  selector: {matchLabels: {fairlead.dev/targets: null, fairlead.dev/pods: web}}
  ports: [{name: http, protocol: TCP, port: 80, targetPort: 8080}]
---
kind: TargetGroup
metadata: {name: nodes-0, namespace: prod-eu}
delete: true
---
apiVersion: fairlead.dev/v1alpha1
kind: TargetGroup
metadata: {name: web-0, namespace: prod-eu, uid: pods, generation: 1, labels: {fairlead.dev/pods: web}}
spec:
  healthCheck: {type: TCP}
  targets:
  - {name: web-a, uid: pod-a, addresses: [240.1.0.2, "fd1b:7a4c:9e52::f001:2"], tunneledAddress: 10.244.1.5}
  - {name: web-b, uid: pod-b, addresses: [240.1.0.3, "fd1b:7a4c:9e52::f001:3"], tunneledAddress: 10.244.2.7}
