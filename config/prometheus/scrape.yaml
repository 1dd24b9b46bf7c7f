# Scrape configuration for prometheus.yml. Prometheus needs the fairlead-metrics-reader role
# (config/rbac) and permission to list and watch Pods in these namespaces. The last job is for proxies
# outside Kubernetes.
#
# Prometheus sends its token to every target. Discovery is limited to Fairlead's namespaces because any
# user could create a Pod with a matching label in another one.
scrape_configs:
- job_name: fairlead
  scheme: https
  tls_config:
    # Certificates are self-signed by default. With --metrics-cert-dir, set ca_file and server_name
    # instead to protect the token from interception.
    insecure_skip_verify: true
  authorization:
    credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token
  kubernetes_sd_configs:
  - role: pod
    namespaces: {names: [fairlead-system, fairlead-hosts]}
    selectors:
    - {role: pod, label: app.kubernetes.io/name=fairlead}
  relabel_configs:
  # The manager has a named metrics port. Proxies use the host network and do not.
  - source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_component, __meta_kubernetes_pod_container_port_name]
    regex: manager;metrics|proxy;
    action: keep
  - source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_component, __meta_kubernetes_pod_ip]
    regex: proxy;(.+)
    target_label: __address__
    replacement: $1:9443
  - source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_component]
    target_label: job
    replacement: fairlead-$1
  - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
  - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
  - {source_labels: [__meta_kubernetes_pod_node_name], target_label: node}
- job_name: fairlead-agent
  # Traffic metrics have the namespace of their Service, Ingress or route.
  honor_labels: true
  scheme: https
  tls_config:
    insecure_skip_verify: true
  authorization:
    credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token
  kubernetes_sd_configs:
  - role: pod
    namespaces: {names: [fairlead-system]}
    selectors:
    - {role: pod, label: "app.kubernetes.io/name=fairlead,app.kubernetes.io/component in (agent,connector)"}
  relabel_configs:
  - {source_labels: [__meta_kubernetes_pod_container_port_name], regex: metrics, action: keep}
  - {source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_component], target_label: job, replacement: fairlead-$1}
  - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
  - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
  - {source_labels: [__meta_kubernetes_pod_node_name], target_label: node}
# For a Prometheus server or agent on the same host as a proxy that runs under systemd.
- job_name: fairlead-proxy
  static_configs:
  - targets: ["127.0.0.1:9443"]
