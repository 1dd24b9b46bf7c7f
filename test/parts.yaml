# The parts of "make test-e2e" and "make test-long". Each part runs in its own process.
#
#   needs     make targets, or commands that hack/deps.sh installs
#   packages  the folders whose tests have the tier's build tag
#   tests     a regular expression for test names; without it, a part gets the tests that no other part selects
#   function  a function of hack/test.sh that runs instead of the packages
#   covers    the files and folders whose changes "make test-long SINCE=<commit>" tests with this part
#
#   estimatedMinutes  the duration that the runner assumes until results.yaml has a pass; the default is 10
#   sharesMachine     two such parts run at the same time; all others run alone
#
# A part of make test-long may share the machine unless it must reach a request rate, or has a time limit below two
# seconds. One of make test-e2e may if it needs only about half a core. Neither may exhaust a resource of the kernel,
# or rewrite a file that other parts read.
#
# A part also covers its own tests, the test helpers that they import, and go.mod.
# "go test ./hack/parts" checks that every tagged test is in a part,
# and that a long part covers every package of the product.

e2e:
- name: cluster
  about: The README's installation, Services, Ingresses and Gateways on kubeadm clusters
  needs: [cluster-images, conformance-suite, pebble, dehydrated, curl, jq]
  packages: [test/real/cluster]
- name: dataplane
  about: The layer 4 data planes, and the other nftables tables
  needs: [nft, conntrack, ethtool, ip]
  packages:
  - internal/app
  - internal/dataplane/layer4/builtin
  - test/framework/dataplanetest
  - internal/dataplane/layer4/nftables/direct
  - internal/dataplane/host/ebpf
  - internal/dataplane/host/feature
  - internal/dataplane/host/hostaddr
  - internal/dataplane/host/hostports
  - internal/dataplane/host/returnpath
  - internal/netfilter/nl
  - internal/dataplane/layer4/nftables
  - internal/announce/relay
  - internal/tunnel/server
  - test/framework/netns
  - test/framework/traffic
- name: http
  about: The HTTP data planes, and the recorded answers of ingress-nginx
  estimatedMinutes: 2
  sharesMachine: true
  needs: [envoy, nginx, nft, ip, openssl]
  packages: [internal/dataplane/layer7/layer7test, test/simulated/recorded]
- name: baseline
  about: The previous release's proxies accept what the agent writes for unchanged objects
  packages: [test/simulated/recorded]
  tests: Baseline
- name: announce
  about: ARP, NDP, BGP and failover
  needs: [build, kube, nft, ip, bird, envoy]
  packages: [test/simulated/announce]
- name: tunnel
  about: Tenants behind NAT
  estimatedMinutes: 2
  sharesMachine: true
  needs: [build, kube, nft, ip, conntrack, envoy]
  packages: [test/simulated/tunnel]
- name: soak
  about: The first rounds of one seed of the soak test, and the proxies' probes
  estimatedMinutes: 4
  sharesMachine: true
  needs: [build, kube, nft, ip, conntrack, envoy, bird, pgrep]
  packages: [test/simulated/soak]
- name: demo
  about: The proxy's default data planes, a locked IngressClass, and a noisy tenant's HTTP requests
  needs: [build, kube, nft, envoy]
  packages: [test/simulated/features, test/simulated/isolation]
- name: rebind
  about: A Tenant that is bound to another cluster by hand
  estimatedMinutes: 1
  sharesMachine: true
  needs: [build, kube]
  packages: [test/simulated/replace]
- name: schema
  about: The Helm charts
  needs: [kube, helm]
  packages: [test/integration/schema]
- name: dashboard
  about: The dashboard in a browser
  needs: [build, kube, chromium]
  packages: [test/simulated/dashboard]

long:
# Proxies and data planes
- name: faults
  about: Outages, crashes and restores
  estimatedMinutes: 20
  needs: [build, kube, nft, envoy]
  packages: [test/simulated/faults]
  covers: [internal/app, internal/proxy, internal/announce, internal/dataplane/layer4/nftables, internal/dataplane/layer4/builtin,
    internal/manager/leader, internal/manager/recovery, internal/manager/controller/multicluster, internal/agent/syncer, internal/util]
- name: soak
  about: The rounds in which the soak test has found faults
  estimatedMinutes: 25
  needs: [build, kube, nft, ip, conntrack, envoy, bird, pgrep]
  packages: [test/simulated/soak]
  covers: [internal/model/verdict, internal/proxy/monitor, internal/announce/membership, internal/manager/controller/externallb,
    internal/tunnel/connector]
- name: random-soak
  about: Ten minutes of random faults, with a new seed in each run
  needs: [build, kube, nft, ip, conntrack, envoy, bird, pgrep]
  packages: [test/simulated/soak]
  tests: RandomSoak
  estimatedMinutes: 13
  covers: [internal/agent, internal/dataplane, internal/manager, internal/model, internal/proxy, internal/announce, internal/tunnel,
    internal/netfilter]
- name: announce
  about: Address conflicts, and failover with BGP, BFD, several NICs and path tests
  needs: [build, kube, nft, conntrack, ip, bird, vtysh, envoy, pgrep]
  packages: [test/simulated/announce]
  covers: [internal/announce, internal/proxy/monitor, internal/dataplane/layer4/nftables/direct, internal/dataplane/host/returnpath,
    internal/dataplane/host/handshake, internal/dataplane/segment, internal/manager/controller/externallb]
- name: dataplane
  about: Clients and Services that use up connections, source ports and kernel memory
  needs: [nft, conntrack, ip]
  packages: [internal/dataplane/layer4/builtin, internal/dataplane/layer4/nftables/direct, internal/dataplane/layer4/nftables]
  covers: [internal/dataplane/layer4/builtin, internal/dataplane/layer4/nftables, internal/util/fairshare,
    internal/util/socketmem]
- name: http
  about: HTTP timeouts
  needs: [envoy]
  packages: [internal/dataplane/layer7/layer7test]
  covers: [internal/dataplane/layer7, internal/model/lb, internal/model/budget, internal/model/regex]
- name: tunnel
  about: Attacks on the tunnel, and its maintenance
  needs: [build, kube, nft, ip, conntrack, envoy]
  packages: [test/simulated/tunnel]
  covers: &tunnel [internal/tunnel, internal/model/tunneladdr, internal/proxy/tunnels, internal/agent/tunnel/aliases,
    internal/agent/tunnel/connectors, internal/manager/controller/tunnel, config/connector, docs/guides/tunnel.md]
- name: dead-peers
  about: Streams through Envoy whose Pod, Node or client vanishes
  estimatedMinutes: 3
  sharesMachine: true
  needs: [build, kube, nft, ip, conntrack, envoy]
  packages: [test/simulated/tunnel]
  tests: DeadPeersEndStreams
  covers: [internal/util/deadpeer, internal/dataplane/layer7/deadpeers.go, internal/dataplane/layer7/quiet.go,
    internal/dataplane/layer7/envoy/limits.go, internal/tunnel/connector]
- name: kernel
  about: Linux 6.1 under QEMU, also without optional modules
  estimatedMinutes: 25
  needs: [build, kube, kernel]
  packages: [test/simulated/kernel]
  covers: [internal/dataplane/layer4/nftables, internal/dataplane/layer4/nftables/direct, internal/netfilter, internal/dataplane/host]
- name: cgroup-v2
  about: Stalled transfers under cgroup v2, which charges Envoy for its sockets, in QEMU
  estimatedMinutes: 20
  needs: [build, envoy, kernel, pgrep]
  packages: [test/simulated/kernel]
  tests: CgroupV2
  covers: &buffers [internal/dataplane/layer7/buffers.go, internal/dataplane/layer7/limits.go, internal/dataplane/layer7/sockets.go,
    internal/dataplane/layer7/bodies.go, internal/dataplane/layer7/requests.go, internal/dataplane/layer7/envoy, test/framework/slowpeer]
- name: http-neighbors
  about: Clients and backends that fill Envoy's memory
  needs: [build, envoy, ip, pgrep]
  packages: [test/simulated/envoymemory]
  covers: *buffers
- name: simulation
  about: Random faults on a fake clock
  packages: [test/fast/simulation]
  covers: [internal/proxy, internal/announce, internal/model/proxystate, internal/model/targetstate, internal/model/ipam, internal/model/translate,
    internal/manager/allocator, internal/manager/backend/proxy, internal/manager/proxytracker, internal/manager/recovery]

# The hub and agents
- name: limits
  about: Quotas, sizes and hostile tenants
  needs: [build, kube]
  packages: [test/simulated/limits]
  covers: [api, config/rbac, internal/manager, internal/kube, internal/model/tenancy, internal/proxy/checkpoint]
- name: schema
  about: Every bound of the CRDs, decoding of accepted values, and the syntax of the Cluster API recipes
  sharesMachine: true
  needs: [kube, kubectl]
  packages: [test/integration/schema]
  covers: [api, config/crd, examples/cluster-api, docs/guides/cluster-api-recipes.md]
- name: integration
  about: A rotation of the hub's CA, a restored hub, a hostile join, and the replacement of a proxy
  sharesMachine: true
  needs: [build, kube]
  packages: [test/integration/manager]
  covers: [internal/kube/credential, internal/manager/recovery, internal/manager/controller/proxyplacement, internal/model/placement,
    internal/install, internal/manager/controller/autojoin]
- name: agent-neighbors
  about: Namespaces that exhaust the resources of their agent
  needs: [kube]
  packages: [internal/agent]
  tests: NoisyNeighbor
  covers: [internal/agent/tunnel/aliases, internal/agent/syncer, internal/agent/source/gateway, internal/model/source/gatewaygraph]
- name: gateway-versions
  about: The agent with older and newer Gateway API CRDs, undecodable objects and failing watches
  sharesMachine: true
  needs: [kube]
  packages: [internal/agent]
  covers: [internal/kube/watchhealth, internal/agent/source/gateway, internal/model/source/gatewaygraph, internal/kube/gatewayapi]
- name: demo
  about: The demo's keys and tour, large Services, noisy tenants, migration and hosted control planes
  needs: [build, kube, nft, envoy]
  packages: [test/demo, test/simulated/features, test/simulated/isolation]
  covers: [internal/agent, internal/model/source, internal/proxy/certificates, docs/guides/hosted-control-planes.md,
    docs/guides/migrate.md]
- name: kine
  about: The demo's tour on the datastore of k3s
  sharesMachine: true
  needs: [build, kine]
  packages: [test/demo]
  tests: Kine
  covers: [internal/proxy/watch, internal/model/proxystate, hack/thirdparty/kine]
- name: dashboard
  about: The dashboard of a healthy fleet, and the README's screenshot
  sharesMachine: true
  needs: [build, kube, chromium]
  packages: [test/simulated/dashboard]
  covers: [internal/cli/dashboard]
- name: differential
  about: Comparisons with real kube-proxy, MetalLB and Contour
  needs: [build, kube, metallb, contour, envoy, nft, conntrack]
  packages: [test/simulated/differential]
  covers: [internal/manager/backend/contour, internal/manager/backend/service, test/framework/kube, docs/guides/migrate.md]
- name: dns
  about: Real DNS and DHCP servers
  sharesMachine: true
  needs: [build, kube, nft, ip, pdns_server, sqlite3, named, kadmin.local, dnsmasq]
  packages: [test/simulated/dns]
  covers: [internal/dns, internal/manager/controller/dns, internal/proxy/dhcp]

# Installation and upgrades
- name: guides
  about: The getting-started guide, and the trial beside MetalLB
  sharesMachine: true
  needs: [cluster-images, metallb, curl]
  packages: [test/real/cluster]
  tests: QuickStart|BesideMetalLB
  covers: [charts, internal/install, internal/cli/check, internal/cli/command, internal/model/source/serviceclaim,
    docs/getting-started.md, docs/guides/trial.md]
- name: install
  about: Manifests, systemd units and credentials
  sharesMachine: true
  estimatedMinutes: 14
  needs: [build, kube, nft]
  packages: [test/simulated/install]
  covers: [cmd/fairlead, config, internal/kube/credential]
- name: upgrade
  about: Upgrades from an earlier commit, and version skew
  needs: [build, kube, nft, envoy]
  packages: [test/upgrade]
  covers: &upgrade [api, cmd/fairlead, config/crd, internal/agent, internal/manager, internal/model, internal/kube, internal/proxy, internal/announce,
    internal/dataplane/layer4/nftables, internal/dataplane/layer7, internal/util/version]
- name: next-version
  about: Every order of upgrading to a synthetic next version, and of rolling back
  needs: [build, kube, nft, envoy]
  packages: [test/upgrade]
  tests: NextVersion|EveryOrder
  covers: *upgrade
- name: rollback
  about: Refused rollbacks and removals, with Helm 3.14 and 4
  sharesMachine: true
  needs: [cluster-images, oldest-helm]
  packages: [test/real/cluster]
  tests: Rollback
  covers: [charts, cmd/fairlead/hook.go, internal/install]
- name: envoy-upgrade
  about: Replacing Envoy under traffic
  sharesMachine: true
  needs: [cluster-images, openssl, pgrep]
  packages: [test/real/cluster]
  tests: EnvoyUpgrade
  covers: [internal/dataplane/layer7/envoy, config/proxy-envoy, cmd/fairlead/envoy.go]
- name: node-lifecycle
  about: Drains, reboots and the placement of proxies on the hub's nodes
  needs: [cluster-images]
  packages: [test/real/cluster]
  tests: NodeLifecycle
  covers: [internal/app, internal/model/placement, internal/manager/controller/proxyplacement, config/proxy]
- name: api-servers
  about: Connected clients of API servers that vanish, lose etcd or shut down, and risky uses of the endpoint commands
  estimatedMinutes: 6
  needs: [build, kube, nft, conntrack, ip]
  packages: [test/simulated/announce]
  tests: ClientsLeaveFailedAPIServer|EndpointCommandsKeepClusterReachable
  covers: [internal/cli/endpoint, internal/proxy/disconnect.go, internal/proxy/health, internal/dataplane/layer4/nftables]
- name: endpoint
  about: A kubeadm cluster behind "endpoint create", and a takeover from keepalived and, if it is on PATH, kube-vip
  estimatedMinutes: 15
  needs: [cluster-images, systemctl, keepalived, haproxy, conntrack]
  packages: [test/real/cluster]
  tests: EndpointWithoutClusterAPI|TakeOverVirtualIP
  covers: [internal/cli/endpoint, internal/cli/migrate/controlplane.go, internal/announce/probe.go,
    docs/guides/control-plane-kubeadm.md, docs/guides/migrate-control-plane.md]
- name: replace
  about: The replacement of a kubeadm cluster, by the guide's commands
  needs: [cluster-images, gateway-api]
  packages: [test/real/cluster]
  tests: ReplaceCluster
  covers: [internal/cli/replace, internal/install/replace.go, internal/agent/source/previouscluster, internal/model/source/clusterid,
    docs/guides/replace-cluster.md]
- name: replace-faults
  about: Replacements that are interrupted, refused or forced, of a dead cluster, and with Cluster API
  sharesMachine: true
  needs: [build, kube]
  packages: [test/simulated/replace]
  covers: [internal/cli/replace, internal/agent/source/previouscluster, internal/manager/controller/autojoin]
- name: cold-start
  about: A pool of static Pods that returns from a power cut without the hub, and a proxy under systemd
  sharesMachine: true
  needs: [cluster-images, systemctl, pgrep]
  packages: [test/real/cluster]
  tests: ColdStartWithoutHub|ProxyUnderSystemd
  covers: [config/static-pod, config/systemd, cmd/fairlead/proxy_join.go, internal/install/host.go, internal/announce,
    internal/proxy/checkpoint, docs/guides/control-plane-proxies.md]
- name: power-cut
  about: Serving from the checkpoint while the hub's control plane stays off
  sharesMachine: true
  needs: [cluster-images]
  packages: [test/real/cluster]
  tests: PowerCut
  covers: [examples/power-cut, docs/guides/power-cut.md, internal/proxy/checkpoint]
- name: restore
  about: Backing up and restoring the hub's etcd, by the production checklist
  estimatedMinutes: 6
  needs: [cluster-images, etcd, pgrep]
  packages: [test/real/cluster]
  tests: RestoreHubFromSnapshot
  covers: [docs/guides/production.md, internal/manager/recovery]
- name: oldest
  about: The oldest supported Kubernetes, Helm and Gateway API
  sharesMachine: true
  needs: [kube, oldest, curl, openssl]
  packages: [test/integration/schema, test/real/cluster]
  tests: OldestVersions
  covers: [charts, config/crd, config/rbac, internal/kube/minversion, hack/thirdparty/oldest.sh]
- name: newest
  about: The README's installation and Kubernetes' LoadBalancer tests, with the newest Kubernetes and containerd
  estimatedMinutes: 20
  needs: [newest, services-suite, dnsmasq, curl, jq]
  packages: [test/real/cluster]
  tests: NewestVersions
  covers: [README.md, charts, config/crd, config/rbac, hack/thirdparty/kubernetes, hack/thirdparty/containerd]
- name: release
  about: Publishing a release to a local registry, and installing it
  estimatedMinutes: 20
  # The test's network has no module proxy, so the prerequisites build each module once.
  needs: [cluster-images, release-tools, plugins, components, aws-image, haproxy-image, bootstrap, curl, jq, openssl]
  packages: [test/real/cluster]
  tests: ^TestRelease$
  covers: [.goreleaser.yaml, hack/release.sh, hack/thirdparty/release-tools.sh, hack/components, hack/image, cmd/kubectl-fairlead,
    internal/cli, docs/guides/verify-a-release.md]

# Real clusters
- name: cluster
  about: Services with real kubelets and kube-proxy, and the diagnostics
  sharesMachine: true
  needs: [cluster-images, conntrack, curl]
  packages: [test/real/cluster]
  covers: [internal/agent/source/service, internal/model/source/servicespec, internal/agent/source/node, internal/dataplane/layer4/hybrid, internal/dataplane/proxyproto,
    internal/proxy/resolve, internal/cli, internal/model/diagnostic]
- name: ingress
  about: oauth2-proxy, the migration of a whole cluster, protected ports and tenants' traffic metrics
  sharesMachine: true
  needs: [cluster-images, conformance-suite, oauth2-proxy, chromium, prometheus, curl, jq]
  packages: [test/real/cluster]
  tests: HostPortsStayPrivate|OAuth2Proxy|MigrateWholeCluster|NodePortBypass|TenantTraffic
  covers: [internal/model/source/ingressnginx, internal/agent/source/ingress, internal/cli/migrate, internal/dataplane/layer7/access,
    internal/dataplane/host/hostports, internal/telemetry, docs/guides/migrate-ingress-nginx.md, docs/guides/protect-node-ports.md]
- name: conformance
  about: Gateway API's conformance suite, on the standard channel
  sharesMachine: true
  needs: [cluster-images, conformance-suite]
  packages: [test/real/cluster]
  tests: ^TestConformance$
  covers: &gateway [internal/agent/source/gateway, internal/model/source/gatewaygraph, internal/agent/routing,
    internal/model/source/secretcopy, internal/kube/gatewayapi, hack/thirdparty/conformance]
- name: conformance-experimental
  about: The same suite on the experimental channel
  sharesMachine: true
  needs: [cluster-images, conformance-suite]
  packages: [test/real/cluster]
  tests: ExperimentalConformance
  covers: *gateway
- name: services
  about: Kubernetes' own LoadBalancer tests
  sharesMachine: true
  estimatedMinutes: 15
  needs: [cluster-images, services-suite, dnsmasq]
  packages: [test/real/cluster]
  tests: UpstreamLoadBalancers
  covers: [internal/agent/source/service, internal/model/source/servicespec, internal/proxy/health, hack/thirdparty/services]
- name: cilium
  about: Cilium, with and without kube-proxy
  needs: [cluster-images, cilium, curl]
  packages: [test/real/cluster]
  tests: TestCilium
  covers: [internal/dataplane/host/ebpf, internal/dataplane/host/hostaddr, internal/dataplane/host/hostports, hack/thirdparty/cilium]
- name: ipv6
  about: A node without an IPv4 address
  sharesMachine: true
  needs: [cluster-images, curl]
  packages: [test/real/cluster]
  tests: IPv6Only
  covers: [internal/announce/layer2, internal/dataplane/host/hostaddr]
- name: cloud-hub
  about: A hub behind another load balancer
  sharesMachine: true
  needs: [cluster-images, metallb, haproxy, curl, openssl, pgrep]
  packages: [test/real/cluster]
  tests: HubBehind
  covers: [internal/manager/controller/externallb, examples/cloud-hub, docs/guides/cloud-hub.md]
- name: tunnel-clusters
  about: The tunnel guide on clusters behind NAT
  sharesMachine: true
  needs: [cluster-images, curl]
  packages: [test/real/cluster]
  tests: TunnelClusters
  covers: *tunnel
- name: tunnel-conformance
  about: Gateway API's conformance suite through a tunnel
  sharesMachine: true
  needs: [cluster-images, conformance-suite, curl]
  packages: [test/real/cluster]
  tests: TunnelConformance
  covers: [internal/tunnel/connector, internal/agent/tunnel/aliases]
- name: slow-api
  about: The guides with slow and failing API servers; FAIRLEAD_API_FAULT_SEED selects other faults, and 0 none
  sharesMachine: true
  needs: [cluster-images, curl]
  packages: [test/real/cluster]
  tests: SlowAPIServers
  covers: [internal/kube/apiretry, internal/install]
- name: neighbors
  about: cert-manager and external-dns
  sharesMachine: true
  needs: [cluster-images, addons, pebble, named, openssl, curl]
  packages: [test/real/cluster]
  tests: CertManager|ExternalDNS|TenantCertificate
  covers: [internal/agent/source/ingress, internal/proxy/certificates, hack/thirdparty/addons]

# Cluster API, providers and bootstrap
- name: capi
  about: Cluster API's controllers, clusterctl, and a kubeadm cluster from start to end
  estimatedMinutes: 25
  needs: [cluster-images, kube, capi, clusterctl, components, conntrack, haproxy, openssl]
  packages: [test/real/capi]
  covers: [internal/model/capi, internal/kube/capi, internal/model/targetstate, internal/manager/controller/capi,
    internal/manager/controller/autojoin, internal/agent/source/machine, docs/guides/control-plane-endpoint.md,
    docs/guides/join.md, docs/guides/management-cluster.md, docs/guides/haproxy.md]
- name: capi-endpoint
  about: Source ranges from a Cluster, and a takeover by rollout from keepalived and, if it is on PATH, kube-vip
  estimatedMinutes: 18
  needs: [cluster-images, kube, capi, conntrack, keepalived, haproxy, curl]
  packages: [test/real/capi]
  tests: ControlPlaneSourceRanges|TakeOverVirtualIP
  covers: [internal/model/capi/machines, internal/manager/controller/capi/clusterendpoint, internal/announce/probe.go,
    docs/guides/control-plane-endpoint.md, docs/guides/migrate-control-plane.md]
- name: vsphere
  about: Clusters from Cluster API Provider vSphere, with a vCenter simulator
  sharesMachine: true
  estimatedMinutes: 25
  needs: [cluster-images, kube, capi, capv, capa, aws-provider, moto, addons, pdns_server, sqlite3, pebble, conntrack, curl, openssl]
  packages: [test/real/capi]
  tests: ClusterOnVSphere
  covers: [internal/model/capi, internal/kube/capi, internal/manager/controller/capi, internal/manager/controller/dns,
    examples/cluster-api/recipes, hack/thirdparty/capv]
- name: capa
  about: Clusters from Cluster API Provider AWS, with an AWS emulator
  sharesMachine: true
  needs: [cluster-images, kube, capi, capa, aws-provider, moto, conntrack]
  packages: [test/real/capi]
  tests: ClusterOnAWS
  covers: [internal/manager/controller/capi, sdk, providers/aws, examples/cluster-api/recipes/aws, hack/thirdparty/capa]
- name: providers
  about: The provider SDK, also over its webhook, and the example providers
  sharesMachine: true
  needs: [build, kube]
  packages: [test/simulated/providers, sdk/providertest]
  covers: [sdk, examples/foo-provider, examples/fks-provider, internal/manager/backend/provider]
- name: haproxy
  about: The HAProxy provider, also on two hosts
  sharesMachine: true
  needs: [build, kube, haproxy]
  packages: [providers/haproxy/test]
  covers: [sdk, providers/haproxy]
- name: aws
  about: The AWS provider against an emulator
  sharesMachine: true
  needs: [build, kube, aws-provider, moto, helm]
  packages: [providers/aws/test]
  covers: [sdk, providers/aws, charts/fairlead-aws]
- name: bootstrap
  about: fairlead-bootstrap on real nodes
  sharesMachine: true
  needs: [cluster-images, bootstrap, named, conntrack]
  packages: [test/real/bootstrap]
  covers: [bootstrap, internal/apiproxy, examples/bootstrap]
- name: bootstrap-clouds
  about: fairlead-bootstrap against cloud emulators
  sharesMachine: true
  needs: [kube, moto]
  packages: [bootstrap/test]
  covers: [bootstrap]

- name: race-sample
  about: The packages with the most concurrency under the race detector
  function: race_sample
  estimatedMinutes: 3
  covers: [internal/model/lb, internal/proxy/health, internal/dataplane/layer4/builtin, test/framework/traffic]
- name: race-unit
  about: The unit tests and nftables under the race detector
  function: race_unit
  estimatedMinutes: 30
  covers: &race [internal/dataplane, internal/netfilter, internal/proxy, internal/announce, internal/tunnel, internal/telemetry, test/framework]
- name: race-integration
  about: The integration tests and the demo's tour under the race detector
  function: race_integration
  estimatedMinutes: 30
  covers: *race
