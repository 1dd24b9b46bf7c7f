# Gives the Cluster default/my-cluster a DNS name, which its API servers serve with a certificate from
# cert-manager. List it after the recipe for your infrastructure. It needs a DNSZone with
# spec.certificateIssuer; see docs/guides/dns.md. Change the names in both files of this directory.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [loadbalancer.yaml]
patches:
# The first operation stops the build for another control plane provider, whose Machines would get no
# certificate from the second patch. For a ClusterClass, use the recipe certificate-clusterclass.
- target: {group: cluster.x-k8s.io, kind: Cluster}
  patch: |
    - {op: test, path: /spec/controlPlaneRef/kind, value: KubeadmControlPlane}
    - {op: remove, path: /metadata/annotations/loadbalancer.cluster.x-k8s.io~1class}
    - {op: add, path: /metadata/annotations/loadbalancer.cluster.x-k8s.io~1name, value: my-cluster-api}
# Cluster API creates the first Machine's bootstrap data only when the Secret exists. This patch replaces
# the template's own files and API server arguments, so add any of those here.
- target: {kind: KubeadmControlPlane}
  patch: |
    kind: KubeadmControlPlane
    metadata: {name: any}
    spec:
      kubeadmConfigSpec:
        files:
        - path: /etc/kubernetes/pki/friendly.crt
          contentFrom: {secret: {name: my-cluster.default.example.com-tls, key: tls.crt}}
        - path: /etc/kubernetes/pki/friendly.key
          permissions: "0600"
          contentFrom: {secret: {name: my-cluster.default.example.com-tls, key: tls.key}}
        clusterConfiguration:
          apiServer:
            extraArgs:
            - {name: shutdown-delay-duration, value: 10s}
            - name: tls-sni-cert-key
              value: /etc/kubernetes/pki/friendly.crt,/etc/kubernetes/pki/friendly.key
