# Adds the tunnel. List it under "components" in an overlay of config/agent or config/agent-ingress.
# Set the image in that overlay, so that it also applies to the connectors.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [../rbac/tunnel, connector.yaml, budget.yaml]
patches:
- target: {kind: Deployment, name: fairlead-agent}
  patch: |
    - {op: add, path: /spec/template/spec/containers/0/args/-, value: --tunnel}
