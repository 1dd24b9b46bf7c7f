# One address for the API servers of a cluster without Cluster API. Apply it to the hub, after hub.yaml.
# This command creates the same objects, or prints them if you add --dry-run -o yaml:
#
#   kubectl fairlead endpoint create prod-us 10.20.3.11 10.20.3.12 10.20.3.13 --virtual-ip 198.51.100.10
#
# Then pass 198.51.100.10:6443 to kubeadm init, as --control-plane-endpoint.
# The pool is needed only if no other pool contains the address.
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata:
  name: endpoint-prod-us
  labels: {fairlead.dev/endpoint: prod-us}
spec:
  ranges: [198.51.100.10/32]
  allowedConsumers:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: fairlead-system}
---
apiVersion: fairlead.dev/v1alpha1
kind: TargetGroup
metadata:
  name: prod-us
  namespace: fairlead-system
  labels: {fairlead.dev/endpoint: prod-us}
spec:
  healthCheck:
    type: HTTPS
    port: 6443
    path: /readyz
    # With these, the server is alive, but does not say whether it is ready.
    additionalStatusCodes: [401, 404, 429]
    interval: 1.5s
    timeout: 2s
    healthyThreshold: 2
    unhealthyThreshold: 2
  targets:
  - {name: 10.20.3.11, uid: 10.20.3.11, addresses: [10.20.3.11]}
  - {name: 10.20.3.12, uid: 10.20.3.12, addresses: [10.20.3.12]}
  - {name: 10.20.3.13, uid: 10.20.3.13, addresses: [10.20.3.13]}
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata:
  name: prod-us
  namespace: fairlead-system
  labels: {fairlead.dev/endpoint: prod-us}
spec:
  role: ControlPlane
  className: edge
  addresses: [198.51.100.10]
  addressPools: [endpoint-prod-us]
  ipFamilies: [IPv4]
  ports: [{protocol: TCP, port: 6443, targetPort: 6443}]
  selector:
    matchLabels: {fairlead.dev/endpoint: prod-us}
