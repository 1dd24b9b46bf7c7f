# docs/guides/customize-pods.md describes the values that all workloads have, such as securityContext and env.

# The provider's image, such as registry.example/fairlead-aws:1.0. Required.
image: ""
# Pull secrets, such as [{name: registry}]. They must exist in fairlead-aws-system.
imagePullSecrets: []

# Annotations of the provider's ServiceAccount, such as eks.amazonaws.com/role-arn. Without an IAM
# role, put an access key in the Secret fairlead-aws-system/fairlead-aws.
serviceAccount:
  annotations: {}

provider:
  replicas: 2
  # Empty resources keep the defaults.
  resources: {}
  podSecurityContext: {}
  securityContext: {}
  podAnnotations: {}
  podLabels: {}
  priorityClassName: ""
  env: []
  nodeSelector: {}
  tolerations: []
  extraArgs: []
