# For the default template of Cluster API Provider Proxmox.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../common]
patches:
- target: {kind: ProxmoxCluster}
  patch: |
    kind: ProxmoxCluster
    metadata: {name: any}
    spec:
      externalManagedControlPlane: true
      controlPlaneEndpoint: null
# Remove kube-vip. The tests stop the build if the template has other entries at these positions.
- target: {kind: KubeadmControlPlane}
  patch: |
    - {op: test, path: /spec/kubeadmConfigSpec/files/0/path, value: /etc/kubernetes/manifests/kube-vip.yaml}
    - {op: test, path: /spec/kubeadmConfigSpec/files/1/path, value: /etc/kube-vip-prepare.sh}
    - {op: test, path: /spec/kubeadmConfigSpec/preKubeadmCommands, value: [/etc/kube-vip-prepare.sh]}
    - {op: remove, path: /spec/kubeadmConfigSpec/files}
    - {op: remove, path: /spec/kubeadmConfigSpec/preKubeadmCommands}
