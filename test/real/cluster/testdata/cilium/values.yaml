# Values of Cilium's chart. Only its ConfigMap is used: the agent runs as a process of the node, and
# there is no operator, Hubble or layer 7 proxy.
ipam: {mode: kubernetes}
k8s: {requireIPv4PodCIDR: true}
l7Proxy: false
envoy: {enabled: false}
hubble: {enabled: false}
healthChecking: false
endpointHealthChecking: {enabled: false}
extraConfig:
  procfs: /proc
  write-cni-conf-when-ready: /etc/cni/net.d/05-cilium.conflist
  enable-dynamic-config: "false"
  enable-drift-checker: "false"
  enable-policy-secrets-sync: "false"
  enable-gops: "false"
