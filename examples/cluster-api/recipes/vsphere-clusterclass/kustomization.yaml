# For the ClusterClass and the flavor topology of Cluster API Provider vSphere v1.14. It removes kube-vip
# and the variables for the endpoint. The tests stop the build if your version has another order.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: ClusterClass}
  patch: |
    - op: add
      path: /spec/controlPlane/metadata
      value:
        annotations: {loadbalancer.cluster.x-k8s.io/class: control-planes}

    - {op: test, path: /spec/patches/3/name, value: kubeVipPodManifest}
    - {op: remove, path: /spec/patches/3}
    - {op: test, path: /spec/patches/2/definitions/0/jsonPatches/0/path, value: /spec/template/spec/controlPlaneEndpoint}
    - {op: remove, path: /spec/patches/2/definitions/0/jsonPatches/0}
    # Without kube-vip's files, this patch leaves an empty list, which Cluster API rejects.
    - {op: test, path: /spec/patches/0/name, value: createEmptyArrays}
    - {op: remove, path: /spec/patches/0}

    - {op: test, path: /spec/variables/3/name, value: kubeVipPodManifest}
    - {op: remove, path: /spec/variables/3}
    - {op: test, path: /spec/variables/2/name, value: controlPlanePort}
    - {op: remove, path: /spec/variables/2}
    - {op: test, path: /spec/variables/1/name, value: controlPlaneIpAddr}
    - {op: remove, path: /spec/variables/1}
- target: {group: cluster.x-k8s.io, kind: Cluster}
  patch: |
    - {op: test, path: /spec/topology/variables/3/name, value: controlPlanePort}
    - {op: remove, path: /spec/topology/variables/3}
    - {op: test, path: /spec/topology/variables/2/name, value: controlPlaneIpAddr}
    - {op: remove, path: /spec/topology/variables/2}
    - {op: test, path: /spec/topology/variables/1/name, value: kubeVipPodManifest}
    - {op: remove, path: /spec/topology/variables/1}
