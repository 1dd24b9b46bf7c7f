# A healthy hub with two proxies and one Tenant that has one Service and two Nodes. Scenarios patch it.
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata: {name: public, generation: 1}
spec: {ranges: [192.0.2.0/29]}
status:
  free: 7
  allocated: 1
  conditions: [{type: Ready, status: "True", reason: Ready, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}]
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata: {name: edge, generation: 1, annotations: {fairlead.dev/is-default-class: "true"}}
spec: {proxy: {pool: edge}, addressPools: [public]}
status:
  conditions: [{type: Accepted, status: "True", reason: Accepted, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}]
---
apiVersion: fairlead.dev/v1alpha1
kind: Tenant
metadata: {name: prod-eu, generation: 1}
spec: {targetCIDRs: [10.1.0.0/16]}
status:
  conditions:
  - {type: Ready, status: "True", reason: Ready, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
  - {type: AgentConnected, status: "True", reason: AgentConnected, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
---
apiVersion: fairlead.dev/v1alpha1
kind: Address
metadata: {name: 192.0.2.1, uid: addr-1, resourceVersion: "101"}
spec: {address: 192.0.2.1, pool: public, proxyPool: edge, phase: Allocated, holders: [{namespace: prod-eu, name: web-qkz232oqbt, ports: [TCP/80]}]}
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata:
  name: web-qkz232oqbt
  namespace: prod-eu
  generation: 1
  resourceVersion: "110"
  annotations: {fairlead.dev/origin: Service/default/web}
spec:
  className: edge
  selector: {matchLabels: {fairlead.dev/targets: nodes}}
  ports: [{name: http, protocol: TCP, port: 80, targetPort: 31080}]
status:
  addresses: [{type: IP, value: 192.0.2.1, family: IPv4, pool: public}]
  ports: [{port: 80, protocol: TCP}]
  conditions:
  - {type: Accepted, status: "True", reason: Accepted, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
  - {type: AddressAllocated, status: "True", reason: AddressAllocated, message: "192.0.2.1 from pool public", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
  - {type: Programmed, status: "True", reason: Programmed, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
  - {type: Ready, status: "True", reason: Ready, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
  - {type: Degraded, status: "False", reason: AsExpected, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}
---
apiVersion: fairlead.dev/v1alpha1
kind: TargetGroup
metadata: {name: nodes-0, namespace: prod-eu, uid: group, generation: 1, labels: {fairlead.dev/targets: nodes}}
spec:
  healthCheck: {type: HTTP, port: 10256, path: /healthz}
  targets:
  - {name: node-1, uid: uid-1, addresses: [10.1.0.1]}
  - {name: node-2, uid: uid-2, addresses: [10.1.0.2]}
status:
  targetSummary: 2/2
  conditions: [{type: Healthy, status: "True", reason: AsExpected, message: "", observedGeneration: 1, lastTransitionTime: "2026-01-02T03:00:00Z"}]
---
apiVersion: fairlead.dev/v1alpha1
kind: Proxy
metadata: {name: edge-1}
spec: {pool: edge}
status: {instanceID: b1, phase: Serving, dataplane: builtin, frontends: 1, appliedResourceVersions: {loadbalancers: "110", addresses: "110", targetgroups: "110"}}
---
apiVersion: fairlead.dev/v1alpha1
kind: Proxy
metadata: {name: edge-2}
spec: {pool: edge}
status: {instanceID: b2, phase: Serving, dataplane: builtin, frontends: 1, appliedResourceVersions: {loadbalancers: "110", addresses: "110", targetgroups: "110"}}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: edge-1, namespace: fairlead-system}
spec: {renewTime: "2026-01-02T03:04:00.000000Z"}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: edge-2, namespace: fairlead-system}
spec: {renewTime: "2026-01-02T03:03:57.000000Z"}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: fairlead-manager, namespace: fairlead-system}
spec: {renewTime: "2026-01-02T03:04:04.000000Z"}
---
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata: {name: fairlead-agent, namespace: prod-eu}
spec: {renewTime: "2026-01-02T03:03:45.000000Z"}
