# Runs proxies that serve Ingresses with Envoy. Use it instead of config/proxy.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../proxy, envoy.yaml]
configMapGenerator:
- name: fairlead-envoy
  namespace: fairlead-hosts
  files: [envoy.json]
patches:
- target: {kind: DaemonSet, name: fairlead-proxy}
  patch: |
    - {op: test, path: /spec/template/spec/containers/0/args/7, value: --http-dataplane=builtin}
    - {op: replace, path: /spec/template/spec/containers/0/args/7, value: --http-dataplane=envoy}
