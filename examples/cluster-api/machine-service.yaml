# Exposes a Cluster's control plane Machines through a Service in the hub. Fairlead creates the
# Service and its EndpointSlices. MetalLB or a cloud controller must assign the address.
# Link the Cluster to the LoadBalancer:
#
#   kubectl annotate cluster my-cluster loadbalancer.cluster.x-k8s.io/name=my-cluster-api
#
# Requires config/rbac/service-backend.
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: hub-service
spec:
  service: {type: LoadBalancer}
---
apiVersion: cluster.x-k8s.io/v1alpha4
kind: LoadBalancer
metadata:
  name: my-cluster-api
  namespace: default
spec:
  className: hub-service
  selector:
    matchLabels:
      cluster.x-k8s.io/cluster-name: my-cluster
      cluster.x-k8s.io/control-plane: ""
  ports:
  - {port: 443, targetPort: 6443}
