# Runs proxies on nodes of the hub. Set the image and pool here or in an overlay.
# Both the DaemonSet and the Role fairlead-proxy-pool name the pool.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [proxy.yaml, rbac.yaml]
patches:
# These proxies have no Envoy. config/proxy-envoy adds it.
- target: {kind: DaemonSet, name: fairlead-proxy}
  patch: |
    - {op: add, path: /spec/template/spec/containers/0/args/7, value: --http-dataplane=builtin}
images:
- name: fairlead
  newName: fairlead
  newTag: latest
