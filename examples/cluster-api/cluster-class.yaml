# A ClusterClass for a managed control plane that needs no other infrastructure. Cluster API
# requires an infrastructure template, so the class uses UnmanagedClusterTemplate.
# Requires ../fks-provider and Cluster API's ClusterTopology feature gate.
apiVersion: infrastructure.cluster.x-k8s.io/v1beta1
kind: UnmanagedClusterTemplate
metadata:
  name: unmanaged
  namespace: default
spec:
  template:
    spec: {}
---
apiVersion: controlplane.cluster.x-k8s.io/v1beta1
kind: FKSControlPlaneTemplate
metadata:
  name: unmanaged
  namespace: default
spec:
  template:
    spec: {}
---
apiVersion: cluster.x-k8s.io/v1beta2
kind: ClusterClass
metadata:
  name: unmanaged
  namespace: default
spec:
  infrastructure:
    templateRef: {apiVersion: infrastructure.cluster.x-k8s.io/v1beta1, kind: UnmanagedClusterTemplate, name: unmanaged}
  controlPlane:
    templateRef: {apiVersion: controlplane.cluster.x-k8s.io/v1beta1, kind: FKSControlPlaneTemplate, name: unmanaged}
---
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata:
  name: from-class
  namespace: default
spec:
  topology:
    classRef: {name: unmanaged}
    version: v1.37.0
