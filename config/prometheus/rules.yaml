# Alerting rules for rule_files in prometheus.yml. Use the groups for the components that run in the
# cluster. The rules assume one Prometheus per cluster, identified by external_labels. If one Prometheus
# scrapes several clusters, add a label for the cluster to all targets and to each "by" clause.
groups:
- name: fairlead-hub
  rules:
  - alert: FairleadManagerNoLeader
    expr: absent(leader_election_master_status{job="fairlead-manager"} == 1)
    for: 5m
    annotations:
      summary: No Fairlead manager is the leader
      description: Existing load balancers keep working, but new ones get no address. Check the Pods and logs of the fairlead-manager Deployment.
  - alert: FairleadManagersOnOneNode
    # The last clause excludes hubs in which Fairlead has only one node.
    expr: >-
      count by (node) (up{job="fairlead-manager", node!=""}) > 1
      and on () count(count by (node) (up{job="fairlead-manager"})) == 1
      and on () count(count by (node) (up{job=~"fairlead-.*", node!=""} == 1)) > 1
    for: 15m
    annotations:
      summary: All Fairlead managers run on node {{ $labels.node }}
      description: A failure of this node would delay new addresses. Restart the fairlead-manager Deployment to spread its Pods.
  - alert: FairleadProxyFault
    expr: max by (pool, proxy, reason) (fairlead_proxy_fault) == 1
    for: 5m
    annotations:
      summary: "Proxy {{ $labels.proxy }} of pool {{ $labels.pool }} has a fault: {{ $labels.reason }}"
      description: >-
        The pool has lost redundancy, or some connections fail. Run "fairlead status" for the cause and the fix.
        With the reason LeaseExpired, drains and address releases wait for the proxy. Restart it, or make sure
        that its host is off and run "kubectl fairlead fence {{ $labels.proxy }}".
  - alert: FairleadAddressPoolAlmostFull
    # A pool with a single address sets that address aside for one load balancer, and is meant to be full.
    expr: >-
      sum by (pool) (fairlead_pool_addresses{state="free"}) / (sum by (pool) (fairlead_pool_addresses) > 1) < 0.1
    for: 15m
    annotations:
      summary: AddressPool {{ $labels.pool }} has less than 10% of its addresses free
      description: Add ranges to the AddressPool. Run "fairlead status" to see usage by tenant.
  - alert: FairleadAddressAllocationPending
    expr: sum by (reason) (fairlead_pending_loadbalancers) > 0
    for: 15m
    annotations:
      summary: "{{ $value }} LoadBalancers are waiting for an address: {{ $labels.reason }}"
      description: Run "fairlead status" to list them and "fairlead explain" to find the cause.
  # Matches only problems in the hub or proxies. The dashboard shows those that tenants must fix, such
  # as NoTargets.
  - alert: FairleadLoadBalancerNotReady
    expr: sum by (reason) (fairlead_loadbalancers{reason=~"Pending|NoProxies|WaitingForProxies|PartiallyServed|NotServed|HubChanged|WaitingForService|ServiceRejected"}) > 0
    for: 15m
    annotations:
      summary: "{{ $value }} LoadBalancers are not ready or not up to date: {{ $labels.reason }}"
      description: Run "fairlead status" to list them and any lagging proxies, and "fairlead explain" to find the cause.
  - alert: FairleadMachineDeletionBlocked
    # maxWait defaults to 10m. Longer waits can be intentional with a larger maxWait or onMaxWait set to
    # Block.
    expr: max(fairlead_machine_deletion_longest_blocked_seconds) > 1800
    for: 5m
    annotations:
      summary: A LoadBalancer has blocked the deletion of a Machine for {{ $value | humanizeDuration }}
      description: This also blocks the rollout. Find the LoadBalancer in the Machine's loadbalancer.cluster.x-k8s.io/name annotation, then check its status.targets or run "fairlead explain loadbalancer".
  - alert: FairleadTenantHeartbeatMissing
    # Agents renew their Lease every 30 seconds. A Tenant whose agent never connected has no series.
    expr: time() - max by (tenant) (fairlead_tenant_agent_heartbeat_timestamp_seconds) > 300
    for: 5m
    annotations:
      summary: The agent of tenant {{ $labels.tenant }} has sent no heartbeat for {{ $value | humanizeDuration }}
      description: Existing load balancers keep working, but changes in the cluster do not reach the hub. Check the agent's logs and its connection to the hub. If the cluster no longer exists, delete the Tenant.
  - alert: FairleadTunnelDisconnected
    # A Tenant that is suspended or lacks a tunnel has no series.
    expr: max by (tenant) (fairlead_tenant_tunnel_connected) == 0
    for: 2m
    annotations:
      summary: A proxy cannot reach tenant {{ $labels.tenant }} through its tunnel
      description: Connections through that proxy fail. Run "fairlead status" for the cause. Check the fairlead-connector Pods in the tenant cluster, and that they can send UDP to the proxies. See "A tunnel is not connected" in docs/troubleshooting.md.
- name: fairlead-agent
  rules:
  - alert: FairleadAgentDisconnected
    # The Lease metric is absent if the agent is down or has not connected to the hub yet.
    expr: >-
      (time() - max by (namespace, job, tenant) (fairlead_agent_lease_renewed_timestamp_seconds) > 120)
      or (count by (namespace, job) (up{job="fairlead-agent"}) unless max by (namespace, job) (fairlead_agent_lease_renewed_timestamp_seconds))
    for: 5m
    annotations:
      summary: "The agent{{ with $labels.tenant }} of tenant {{ . }}{{ end }} in namespace {{ $labels.namespace }} is disconnected from the hub"
      description: Existing load balancers keep working, but changes in this cluster do not reach the hub. Check the logs of the fairlead-agent Deployment and its connection to the hub.
  - alert: FairleadHubTokenExpiring
    expr: fairlead_hub_token_expiration_timestamp_seconds - time() < 7 * 24 * 3600
    for: 30m
    annotations:
      summary: The hub token of {{ $labels.job }} {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
      description: Check the component's logs for failed renewals. After the token expires, it must join the hub again.
  - alert: FairleadAgentWriteErrors
    expr: sum by (cluster, resource) (rate(fairlead_agent_writes_total{result="error"}[10m])) > 0.1
    for: 15m
    annotations:
      summary: The agent is failing to write {{ $labels.resource }} to the {{ $labels.cluster }} cluster
      description: Check the agent's logs. After an upgrade, reapply config/rbac.
  - alert: FairleadPropagationLatencyHigh
    expr: histogram_quantile(0.99, sum by (tenant, le) (rate(fairlead_agent_propagation_duration_seconds_bucket[15m]))) > 30
    for: 15m
    annotations:
      summary: Changes from tenant {{ $labels.tenant }} take {{ $value | humanizeDuration }} to reach all proxies (p99)
      description: Run "fairlead status" to find lagging proxies, and check the load on the hub's API server.
# The first two alerts ignore objects with less than one request in 10 seconds, for which a few requests
# would exceed the threshold.
- name: fairlead-traffic
  rules:
  - alert: FairleadHTTPErrorRateHigh
    expr: >-
      sum by (kind, namespace, name) (rate(fairlead_http_requests_total{code="5xx"}[5m]))
      / (sum by (kind, namespace, name) (rate(fairlead_http_requests_total[5m])) > 0.1) > 0.05
    for: 10m
    annotations:
      summary: "{{ $labels.kind }} {{ $labels.namespace }}/{{ $labels.name }} answers {{ $value | humanizePercentage }} of its requests with status 5xx"
      description: Run "kubectl fairlead logs" for the object to see whether Fairlead or the backend answers, and why.
  - alert: FairleadHTTPBackendsFailing
    expr: >-
      sum by (kind, namespace, name) (rate(fairlead_http_backend_errors_total[5m]))
      / (sum by (kind, namespace, name) (rate(fairlead_http_requests_total[5m])) > 0.1) > 0.2
    for: 10m
    annotations:
      summary: "No backend answers {{ $value | humanizePercentage }} of the requests for {{ $labels.kind }} {{ $labels.namespace }}/{{ $labels.name }}"
      description: Run "kubectl fairlead logs" for the object to see the failing targets.
  - alert: FairleadHTTPLatencyHigh
    expr: >-
      histogram_quantile(0.95, sum by (kind, namespace, name, le) (rate(fairlead_http_request_duration_seconds_bucket[5m]))) > 1
      and sum by (kind, namespace, name) (rate(fairlead_http_requests_total[5m])) > 0.1
    for: 10m
    annotations:
      summary: "Requests to {{ $labels.kind }} {{ $labels.namespace }}/{{ $labels.name }} take {{ $value | humanizeDuration }} (p95)"
      description: Run "kubectl fairlead logs" for the object to find the slow paths, and check the load on its Pods. Exclude objects that serve streams or large downloads from this rule.
  - alert: FairleadTrafficMetricsDown
    # Only the leading agent receives counters. The metric is absent if the agents are down.
    expr: count by (namespace, job) (up{job="fairlead-agent"}) unless max by (namespace, job) (fairlead_traffic_up) == 1
    for: 10m
    annotations:
      summary: The agent in namespace {{ $labels.namespace }} receives no traffic metrics from the hub
      description: Load balancers keep working, but the alerts for error rate and latency cannot fire. Check the logs of the fairlead-agent Deployment and its connection to the hub.
- name: fairlead-proxy
  rules:
  - alert: FairleadProxyDown
    expr: up{job="fairlead-proxy"} == 0
    for: 5m
    annotations:
      summary: Prometheus cannot scrape proxy {{ $labels.instance }}
      description: The proxy may still be serving traffic. Check the hub first, because with --metrics-secure all scrapes fail while the hub is unreachable. Then check the proxy's process, logs and host. Run "fairlead status" to see whether it is connected to the hub.
  - alert: FairleadProxyApplyErrors
    expr: increase(fairlead_proxy_applies_total{result="error"}[10m]) > 0
    for: 10m
    annotations:
      summary: Proxy {{ $labels.instance }} is failing to apply configuration changes
      description: The proxy keeps serving its previous configuration. Check its logs for the data plane error.
  - alert: FairleadProxyCheckpointWriteErrors
    expr: increase(fairlead_proxy_checkpoint_write_failures_total[10m]) > 0
    for: 10m
    annotations:
      summary: Proxy {{ $labels.instance }} cannot write its checkpoint
      description: The proxy cannot acknowledge changes, which blocks address releases. Free disk space, or fix the permissions of its state directory.
  - alert: FairleadProxyAnnouncementProblem
    expr: fairlead_proxy_announcement_problem == 1
    for: 5m
    annotations:
      summary: Proxy {{ $labels.instance }} cannot announce addresses or fail over
      description: Run kubectl fairlead explain proxy NAME for the cause and the fix.
  - alert: FairleadCertificateExpiring
    expr: min by (tenant, name, secret) (fairlead_proxy_certificate_renewal_deadline_timestamp_seconds) < time()
    for: 5m
    annotations:
      summary: The certificate in Secret {{ $labels.secret }} of {{ if $labels.tenant }}tenant {{ $labels.tenant }}{{ else }}the hub{{ end }} expires soon or has expired
      description: The proxies keep serving it, and clients refuse it once it has expired. Renew it, or check why its issuer has not. Run "kubectl fairlead status" to see the affected routes and the date.
  - alert: FairleadConntrackTableAlmostFull
    expr: fairlead_nftables_conntrack_entries / fairlead_nftables_conntrack_entries_max > 0.8
    for: 10m
    annotations:
      summary: The conntrack table of proxy {{ $labels.instance }} is more than 80% full
      description: The kernel drops new connections when the table is full. Raise net.netfilter.nf_conntrack_max.
  - alert: FairleadSourcePortsAlmostExhausted
    expr: fairlead_nftables_source_port_usage_ratio > 0.75
    for: 5m
    annotations:
      summary: Proxy {{ $labels.instance }} is running out of source ports toward a target of tenant {{ $labels.tenant }}
      description: New connections to that target will fail. Add targets, or lower the idle timeout.
  - alert: FairleadSYNFlood
    expr: fairlead_nftables_syn_flooded_ports > 0
    for: 5m
    annotations:
      summary: LoadBalancer {{ $labels.tenant }}/{{ $labels.loadbalancer }} receives a SYN flood
      description: The proxy answers with SYN cookies, so clients can still connect. Filter the flood upstream if it saturates the link.
  - alert: FairleadTenantConnectionLimitReached
    expr: increase(fairlead_proxy_tenant_connections_rejected_total[5m]) > 0
    for: 5m
    annotations:
      summary: Proxy {{ $labels.instance }} is refusing connections of tenant {{ $labels.tenant }}
      description: The tenant is at its connection limit. If the traffic is legitimate, raise the Tenant's spec.quota.connections, or the host's LimitNOFILE (builtin) or net.netfilter.nf_conntrack_max (nftables).
  - alert: FairleadProxyAcceptErrors
    expr: increase(fairlead_proxy_accept_errors_total[10m]) > 0
    for: 5m
    annotations:
      summary: Proxy {{ $labels.instance }} cannot accept connections
      description: The proxy has probably run out of file descriptors. Raise LimitNOFILE.
