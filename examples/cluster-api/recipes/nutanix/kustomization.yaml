# For the default template of Cluster API Provider Nutanix.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../common]
patches:
- target: {kind: NutanixCluster}
  patch: |
    kind: NutanixCluster
    metadata: {name: any}
    spec:
      controlPlaneEndpoint: null
# Remove kube-vip, and the two commands that edit its manifest. The positions are those of v1.10.
- target: {kind: KubeadmControlPlane}
  patch: |
    - {op: test, path: /spec/kubeadmConfigSpec/files/0/path, value: /etc/kubernetes/manifests/kube-vip.yaml}
    - {op: remove, path: /spec/kubeadmConfigSpec/files}
    - {op: remove, path: /spec/kubeadmConfigSpec/preKubeadmCommands/6}
    - {op: remove, path: /spec/kubeadmConfigSpec/postKubeadmCommands/1}
