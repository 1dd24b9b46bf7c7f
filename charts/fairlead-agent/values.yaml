# docs/guides/customize-pods.md describes the values that all workloads have, such as securityContext and env.

# The Fairlead image, such as registry.example/fairlead:1.0. Required.
image: ""
# Pull secrets, such as [{name: registry}]. They must exist in fairlead-system.
imagePullSecrets: []

# The output of "kubectl fairlead token create tenant". The agent exchanges it for its own
# credentials, and it works only once, so it can stay here. If it is empty, create the Secret
# fairlead-system/fairlead-hub yourself, with the base64-decoded token in the key kubeconfig.
joinToken: ""

ingress:
  # Also serve Ingresses and Gateways. This lets the agent read the cluster's Secrets and ConfigMaps.
  enabled: false
  # Let the agent read Secrets only in these namespaces, which must exist. If it is empty, it can read all.
  secretNamespaces: []

agent:
  # Serve Services without spec.loadBalancerClass: true, false or auto. With auto, the first installation
  # chooses false if the cluster has another load balancer. Tools that use "helm template" need true or false.
  defaultController: auto
  replicas: 2
  # Empty resources keep the defaults, and tolerations add to them.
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

tunnel:
  # Run two connectors, through which proxies reach the Pods without a route. The Tenant also needs spec.tunnel,
  # which "kubectl fairlead token create tenant --tunnel" sets.
  enabled: false

# The connectors' Pods.
connector:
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

# The Jobs that Helm runs for the release. They have the agent's nodeSelector and tolerations.
hooks:
  resources: {}
  podSecurityContext: {}
  securityContext: {}
  podAnnotations: {}
  podLabels: {}
  priorityClassName: ""
  env: []

serviceMonitor:
  # Let the Prometheus Operator scrape the agent, which reports this cluster's traffic.
  enabled: false
  # The labels by which your Prometheus selects ServiceMonitors, such as {release: kube-prometheus-stack}.
  labels: {}
  # The scrape interval, such as 30s. Defaults to that of Prometheus.
  interval: ""
