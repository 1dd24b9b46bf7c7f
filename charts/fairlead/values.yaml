# docs/guides/customize-pods.md describes the values that all workloads have, such as securityContext and env.

# The Fairlead image, such as registry.example/fairlead:1.0. Required.
image: ""
# Pull secrets, such as [{name: registry}]. They must exist in fairlead-system and fairlead-hosts.
imagePullSecrets: []

# Unused addresses in the proxy nodes' subnet, as CIDRs or FIRST-LAST ranges. They form the
# AddressPool "public" of the default class "edge". Without them, create your own pools and classes.
addresses: []
# How many of these addresses one tenant can hold. 0 means four fifths of the IPv4 addresses, so that the first
# tenant leaves some for the others. In a small pool without IPv4, the IPv6 addresses count.
addressesPerTenant: 0
# Names of your own AddressPools, which the class "edge" uses after those of the chart.
extraAddressPools: []

# Instead of addresses, put the proxies behind this cluster's own load balancers, such as a cloud's or
# MetalLB's. See docs/guides/cloud-hub.md.
externalLoadBalancer:
  enabled: false
  # For the Services of type LoadBalancer that the manager creates in fairlead-system.
  loadBalancerClass: ""
  annotations: {}
  labels: {}
  # Whether the load balancer keeps the clients' source addresses: Preserved or Hidden. Unless it is
  # Preserved or proxyProtocol is set, an allow list refuses all clients.
  clientAddress: ""
  # For Ingresses and Gateways: the annotations that make the load balancer send a PROXY protocol header,
  # and the CIDRs from which it connects, as {annotations: {...}, trustedProxies: [...]}.
  proxyProtocol: {}
  # How long the load balancer needs to stop using a node whose health check fails.
  deregistrationSeconds: 30
  # Allows UDP on the shared load balancer. Some clouds then recreate it with another address.
  mixedProtocols: false
  # The load balancer that all tenants share by port.
  shared:
    portsPerTenant: 10
  # The load balancers for one Service or Gateway each. These limits bound your costs.
  dedicated:
    max: 20
    maxPerTenant: 2

ingress:
  # Serve the Ingresses and Gateways of this cluster. This lets its agent read all Secrets and ConfigMaps
  # of the hub. Other tenants do not need it.
  enabled: false
  # Let the agent read Secrets only in these namespaces, which must exist. If it is empty, it can read all.
  secretNamespaces: []

envoy:
  # Run Envoy beside each proxy, for the Ingresses and Gateways of all tenants. A hub that serves only Services
  # and control planes can turn it off. In an existing hub, first annotate the DaemonSet fairlead-envoy with
  # fairlead.dev/allow-deletion=true.
  enabled: true
  # Defaults to the image in config/proxy-envoy/envoy.yaml.
  image: ""
  # How long a replaced Envoy keeps its WebSockets and other long connections. "helm --wait" includes this time.
  shutdownTimeoutSeconds: 120
  # The number of worker threads. 0 means one for each CPU, up to 4. Each worker uses at most one CPU, and keeps
  # its own connections to backends, so raise this only if Envoy's workers are busy.
  workers: 0
  # Merged with the resources in envoy.yaml. limits.memory (2Gi) also determines when Envoy sheds load,
  # and how many connections it accepts: about 16,000 per GiB.
  resources: {}
  podSecurityContext: {}
  securityContext: {}
  podAnnotations: {}
  podLabels: {}
  priorityClassName: ""
  env: []
  # Export the requests of all tenants to a collector. See docs/guides/opentelemetry.md.
  openTelemetry:
    # HOST:PORT for OTLP over gRPC.
    endpoint: ""
    logs: true
    # The percentage of requests that start a sampled trace. 0 disables tracing.
    tracePercent: 0
    tls: false
    # PEM certificates that replace the system's CAs. They imply tls.
    caBundle: ""

manager:
  replicas: 2
  # For each component, empty resources keep the defaults, and tolerations add to them.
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

proxy:
  # Disable this if all proxies run on other hosts.
  enabled: true
  # WireGuard for tunnels to tenants: kernel, or userspace for nodes without that module. userspace mounts
  # /dev/net/tun, and drains each proxy before it restarts.
  wireguard: kernel
  # Run no proxy on nodes with the label node.kubernetes.io/exclude-from-external-load-balancers, such as
  # control plane nodes: true, false or auto. With auto and no nodeSelector, the first installation chooses
  # true if at least two other nodes can run a proxy.
  skipExcludedNodes: auto
  # The number of eligible nodes that run a proxy, or 0 for all. The manager spreads them over zones and
  # subnets, and replaces those that fail. For the exceptions, see docs/guides/run-proxies.md.
  maxNodes: 5
  # Restricts the eligible nodes, such as to those that your routers know.
  nodeSelector: {}
  resources: {}
  podSecurityContext: {}
  securityContext: {}
  podAnnotations: {}
  podLabels: {}
  priorityClassName: ""
  env: []
  tolerations: []
  extraArgs: []

tunnel:
  # An IPv4 range that the proxies' nodes do not use. Each tenant with a tunnel takes a /16. Empty means 240.0.0.0/4.
  aliasRange: ""

agent:
  # Serve the Services of this cluster, as the Tenant "local".
  enabled: true
  # Serve Services without spec.loadBalancerClass: true, false or auto. With auto, the first installation
  # chooses false if the cluster has another load balancer. Tools that use "helm template" need true or false.
  # With externalLoadBalancer.enabled, auto means false.
  defaultController: auto
  # Pod, or NodePort. Node port targets exclude the nodes that have the label
  # node.kubernetes.io/exclude-from-external-load-balancers, except schedulable control plane nodes. With Pod,
  # Services that need nodes as targets, such as those with externalTrafficPolicy Local, use all control plane nodes.
  targetType: Pod
  # The networks in which this cluster's Services can have targets. A broad range omits the Service
  # network and the ranges of other Tenants. See docs/guides/restrict-targets.md.
  targetCIDRs: [0.0.0.0/0, "::/0"]
  # Let the Ingresses of all namespaces use the same hosts, as in ingress-nginx. Anyone who can create an
  # Ingress can then take the requests for any host.
  mergeIngressNamespaces: false
  # Serve the hub's default certificate for every host of this cluster, as ingress-nginx does. This cluster
  # can then impersonate all names in that certificate, including those of other Tenants.
  defaultCertificateForAllHosts: false
  # The namespaces whose EndpointSlices can list addresses other than their own Pods, or ["*"].
  externalEndpointNamespaces: []
  # The namespaces whose ExternalName Services, auth-url and mirror-target can name hosts outside the cluster, or ["*"].
  externalHostNamespaces: []
  # Overrides of the Tenant's default spec.quota, such as {loadBalancers: 2000}.
  quota: {}
  replicas: 2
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

# Optional permissions of the manager: cluster-api, contour, dns, external-load-balancer, nodes and service-backend.
permissions: []

# The networks of the nodes, the proxies and the management cluster, as CIDRs. If it is set, the control plane
# endpoints of new Cluster API Clusters admit only these, and those in a Cluster's fairlead.dev/source-ranges.
controlPlaneSourceRanges: []

autoJoin:
  # The URL at which workload clusters reach this cluster's API server. If it is set, Cluster API
  # Clusters with the label fairlead.dev/join=true become tenants.
  server: ""
  # The namespaces whose Clusters can join. The manager can read all Secrets in them.
  namespaces: []
  # The networks of those Clusters' nodes, as CIDRs. Their authors can publish hosts in these networks.
  # A Cluster with other nodes needs a tunnel.
  networks: []

# The Jobs that Helm runs for the release. They have the manager's nodeSelector and tolerations.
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
