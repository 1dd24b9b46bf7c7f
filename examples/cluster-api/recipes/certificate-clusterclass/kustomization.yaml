# Does what the recipe "certificate" does, for a ClusterClass with kubeadm. The class gains the optional
# variable certificateSecret, and the Cluster default/my-cluster sets it. List this recipe after the one for
# your infrastructure. Change the names in both files of this directory.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [loadbalancer.yaml]
patches:
# In Clusters that set the variable, the new patch replaces the template's files and its apiServer
# section, so add your own here. If the class has no variables or patches yet, add an empty list first.
- target: {kind: ClusterClass}
  patch: |
    - {op: test, path: /spec/controlPlane/templateRef/kind, value: KubeadmControlPlaneTemplate}
    - op: add
      path: /spec/variables/-
      value:
        name: certificateSecret
        required: false
        schema:
          openAPIV3Schema:
            type: string
            description: The TLS Secret with which the API servers serve a DNS name.
    - op: add
      path: /spec/patches/-
      value:
        name: apiServerCertificate
        enabledIf: '{{ if .certificateSecret }}true{{ end }}'
        definitions:
        - selector:
            apiVersion: controlplane.cluster.x-k8s.io/v1beta2
            kind: KubeadmControlPlaneTemplate
            matchResources: {controlPlane: true}
          jsonPatches:
          - op: add
            path: /spec/template/spec/kubeadmConfigSpec/files
            valueFrom:
              template: |
                - path: /etc/kubernetes/pki/friendly.crt
                  contentFrom: {secret: {name: "{{ .certificateSecret }}", key: tls.crt}}
                - path: /etc/kubernetes/pki/friendly.key
                  permissions: "0600"
                  contentFrom: {secret: {name: "{{ .certificateSecret }}", key: tls.key}}
          - op: add
            path: /spec/template/spec/kubeadmConfigSpec/clusterConfiguration/apiServer
            value:
              extraArgs:
              - {name: shutdown-delay-duration, value: 10s}
              - name: tls-sni-cert-key
                value: /etc/kubernetes/pki/friendly.crt,/etc/kubernetes/pki/friendly.key
- target: {group: cluster.x-k8s.io, kind: Cluster}
  patch: |
    - op: add
      path: /spec/topology/variables/-
      value: {name: certificateSecret, value: my-cluster.default.example.com-tls}
- target: {group: cluster.x-k8s.io, kind: Cluster}
  patch: |
    kind: Cluster
    metadata:
      name: any
      annotations:
        loadbalancer.cluster.x-k8s.io/name: my-cluster-api
