apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- infrastructure.cluster.x-k8s.io_haproxyloadbalancers.yaml
- infrastructure.cluster.x-k8s.io_haproxyloadbalancertemplates.yaml
- rbac.yaml
- deployment.yaml
