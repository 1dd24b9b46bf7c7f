# For the default template of Cluster API Provider Tinkerbell.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../common]
patches:
# The template's only command installs kube-vip.
- target: {kind: KubeadmControlPlane}
  patch: |
    - {op: remove, path: /spec/kubeadmConfigSpec/preKubeadmCommands}
