# Installs an agent that also serves Ingresses. Use it instead of config/agent.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../agent, ../rbac/ingress]
patches:
- target: {kind: Deployment, name: fairlead-agent}
  patch: |
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --ingress}
