# For the vSphere sample of Cluster API k3s. List it after the recipe vsphere.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: KThreesControlPlane}
  patch: |
    - {op: test, path: /spec/kthreesConfigSpec/files/0/path, value: /var/lib/rancher/k3s/server/manifests/kube-vip.yaml}
    - {op: remove, path: /spec/kthreesConfigSpec/files/0}
