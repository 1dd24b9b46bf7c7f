# Another load balancer for the control plane of my-cluster, so that one rollout measures both.
apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata: {name: haproxy}
spec:
  className: haproxy
  clusterName: my-cluster
  targetKind: {apiGroup: cluster.x-k8s.io, kind: Machine}
  selector:
    matchLabels: {cluster.x-k8s.io/control-plane: ""}
  ports: [{port: 6443}]
  healthCheck: {type: HTTPS, path: /readyz, interval: 3s, timeout: 3s}
  drainTimeout: 15s
  machineHooks: {type: PreDrain}
