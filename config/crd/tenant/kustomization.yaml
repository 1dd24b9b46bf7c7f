# The CRDs for a tenant cluster that serves Ingresses and Gateways. config/rbac/ingress includes them.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [gateway.fairlead.dev_routepolicies.yaml, ingress.fairlead.dev_ingressclassparameters.yaml]
