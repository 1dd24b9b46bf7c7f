apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [agent.yaml, class.yaml, parameters-policy.yaml, secrets.yaml, ../../crd/tenant]
