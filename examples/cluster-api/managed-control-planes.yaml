# Three Clusters whose control planes run in a managed Kubernetes service.
# Requires ../fks-provider.
#
# 1. The managed service provides everything, so the Cluster has no infrastructureRef.
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata:
  name: fks-basic
  namespace: default
spec:
  controlPlaneRef:
    apiGroup: controlplane.cluster.x-k8s.io
    kind: FKSControlPlane
    name: fks-basic
---
apiVersion: controlplane.cluster.x-k8s.io/v1beta1
kind: FKSControlPlane
metadata:
  name: fks-basic
  namespace: default
spec:
  version: v1.37.0
---
# 2. The FKSCluster adds a bastion host. The control plane still creates the endpoint.
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata:
  name: fks-bastion
  namespace: default
spec:
  controlPlaneRef:
    apiGroup: controlplane.cluster.x-k8s.io
    kind: FKSControlPlane
    name: fks-bastion
  infrastructureRef:
    apiGroup: infrastructure.cluster.x-k8s.io
    kind: FKSCluster
    name: fks-bastion
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta1
kind: FKSCluster
metadata:
  name: fks-bastion
  namespace: default
spec:
  bastion: {}
---
apiVersion: controlplane.cluster.x-k8s.io/v1beta1
kind: FKSControlPlane
metadata:
  name: fks-bastion
  namespace: default
spec:
  version: v1.37.0
---
# 3. The FKSCluster creates the endpoint, and the control plane waits for it.
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata:
  name: fks-endpoint
  namespace: default
spec:
  controlPlaneRef:
    apiGroup: controlplane.cluster.x-k8s.io
    kind: FKSControlPlane
    name: fks-endpoint
  infrastructureRef:
    apiGroup: infrastructure.cluster.x-k8s.io
    kind: FKSCluster
    name: fks-endpoint
---
apiVersion: infrastructure.cluster.x-k8s.io/v1beta1
kind: FKSCluster
metadata:
  name: fks-endpoint
  namespace: default
spec:
  endpoint: {}
---
apiVersion: controlplane.cluster.x-k8s.io/v1beta1
kind: FKSControlPlane
metadata:
  name: fks-endpoint
  namespace: default
spec:
  version: v1.37.0
  endpointFrom: Cluster
