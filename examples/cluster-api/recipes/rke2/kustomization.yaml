# For the vSphere example of Cluster API Provider RKE2. List it after the recipe vsphere.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: RKE2ControlPlane}
  patch: |
    - {op: add, path: /spec/registrationMethod, value: control-plane-endpoint}
    - {op: test, path: /spec/files/1/path, value: /var/lib/rancher/rke2/server/manifests/kubevip.yaml}
    - {op: remove, path: /spec/files/1}
