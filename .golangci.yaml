version: "2"
run:
  build-tags: [e2e, long, external]
  relative-path-mode: cfg
  allow-parallel-runners: true
issues:
  max-issues-per-linter: 0
  max-same-issues: 0
formatters:
  enable: [gofmt]
linters:
  default: none
  enable: [depguard, forbidigo, govet, ineffassign, misspell, staticcheck, unused]
  exclusions:
    rules:
      - {path: _test\.go$, linters: [depguard]}
      # The paths have no anchor, because cached results can come from another checkout.
      - {path: '_test\.go$|test/framework/|internal/dataplane/host/host(addr|ports)/', linters: [forbidigo], text: AddAddress}
      # Gateway API 1.7 deprecates this field, but the routes of every supported release can have it.
      - {linters: [staticcheck], text: 'RouteRule\)\.SessionPersistence is deprecated'}
  settings:
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^(hostaddr\.Owner\.Add|netlink\.(Handle\.)?Addr(Add|Replace)|(unix|syscall)\.RTM_NEWADDR)$
          msg: use hostports.Table.AddAddress, which first closes the host's ports on the address
    misspell:
      locale: US
    staticcheck:
      checks: [all, -QF*, -ST1000, -ST1003, -ST1016, -ST1020, -ST1021, -ST1022, -ST1023]
    depguard:
      rules:
        # The layers of internal/, from the bottom up. A folder imports only the folders that it lists, so imports run
        # one way. Package app, at the top, has no rule. docs/architecture.md draws the layers.
        util:
          files:
            - "${base-path}/internal/util/**"
          list-mode: lax
          allow:
            - fairlead.dev/fairlead/internal/util
          deny:
            - pkg: fairlead.dev/fairlead/internal
            - pkg: k8s.io/client-go
            - pkg: sigs.k8s.io/controller-runtime
        # The model is pure: it has API types, but no clients.
        model:
          files:
            - "${base-path}/internal/model/**"
          list-mode: lax
          allow:
            - fairlead.dev/fairlead/internal/util
            - fairlead.dev/fairlead/internal/model
          deny:
            - pkg: fairlead.dev/fairlead/internal
            - pkg: k8s.io/client-go
            - pkg: sigs.k8s.io/controller-runtime
        # Helpers for Kubernetes know names and versions, but do not translate or allocate.
        kube:
          files:
            - "${base-path}/internal/kube/**"
          list-mode: lax
          allow:
            - fairlead.dev/fairlead/internal/util
            - fairlead.dev/fairlead/internal/kube
            - fairlead.dev/fairlead/internal/model/capi/endpoint
            - fairlead.dev/fairlead/internal/model/diagnostic
            - fairlead.dev/fairlead/internal/model/proxystate
            - fairlead.dev/fairlead/internal/model/skew
            - fairlead.dev/fairlead/internal/model/tenancy
          deny:
            - pkg: fairlead.dev/fairlead/internal
        telemetry:
          files:
            - "${base-path}/internal/telemetry/**"
          list-mode: lax
          allow:
            - fairlead.dev/fairlead/internal/util
            - fairlead.dev/fairlead/internal/model
            - fairlead.dev/fairlead/internal/kube
            - fairlead.dev/fairlead/internal/telemetry
          deny:
            - pkg: fairlead.dev/fairlead/internal
        dns:
          files:
            - "${base-path}/internal/dns/**"
          list-mode: lax
          allow:
            - fairlead.dev/fairlead/internal/util
            - fairlead.dev/fairlead/internal/model
            - fairlead.dev/fairlead/internal/kube
            - fairlead.dev/fairlead/internal/dns
          deny:
            - pkg: fairlead.dev/fairlead/internal
        netfilter:
          files:
            - "${base-path}/internal/netfilter/**"
          list-mode: lax
          allow:
            - fairlead.dev/fairlead/internal/util
            - fairlead.dev/fairlead/internal/model/lb
            - fairlead.dev/fairlead/internal/netfilter
          deny:
            - pkg: fairlead.dev/fairlead/internal
        dataplane:
          files:
            - "${base-path}/internal/dataplane/**"
          list-mode: lax
          allow:
            - fairlead.dev/fairlead/internal/util
            - fairlead.dev/fairlead/internal/model/budget
            - fairlead.dev/fairlead/internal/model/lb
            - fairlead.dev/fairlead/internal/model/regex
            - fairlead.dev/fairlead/internal/netfilter
            - fairlead.dev/fairlead/internal/telemetry$
            - fairlead.dev/fairlead/internal/dataplane
          deny:
            - pkg: fairlead.dev/fairlead/internal
        tunnel:
          files:
            - "${base-path}/internal/tunnel/**"
          list-mode: lax
          allow:
            - fairlead.dev/fairlead/internal/util
            - fairlead.dev/fairlead/internal/model/lb
            - fairlead.dev/fairlead/internal/model/tunneladdr
            - fairlead.dev/fairlead/internal/netfilter
            - fairlead.dev/fairlead/internal/tunnel
          deny:
            - pkg: fairlead.dev/fairlead/internal
        # The processes communicate only through API objects and telemetry streams.
        proxy:
          files:
            - "${base-path}/internal/proxy/**"
          list-mode: lax
          allow:
            - fairlead.dev/fairlead/internal/util
            - fairlead.dev/fairlead/internal/model
            - fairlead.dev/fairlead/internal/kube
            - fairlead.dev/fairlead/internal/telemetry
            - fairlead.dev/fairlead/internal/dataplane
            - fairlead.dev/fairlead/internal/tunnel
            - fairlead.dev/fairlead/internal/proxy
          deny:
            - pkg: fairlead.dev/fairlead/internal
            - pkg: sigs.k8s.io/controller-runtime
        announce:
          files:
            - "${base-path}/internal/announce/**"
          list-mode: lax
          allow:
            - fairlead.dev/fairlead/internal/util
            - fairlead.dev/fairlead/internal/model
            - fairlead.dev/fairlead/internal/kube
            - fairlead.dev/fairlead/internal/netfilter
            - fairlead.dev/fairlead/internal/dataplane
            - fairlead.dev/fairlead/internal/proxy
            - fairlead.dev/fairlead/internal/announce
          deny:
            - pkg: fairlead.dev/fairlead/internal
            - pkg: sigs.k8s.io/controller-runtime
        apiproxy:
          files:
            - "${base-path}/internal/apiproxy/**"
          list-mode: lax
          allow:
            - fairlead.dev/fairlead/internal/util
            - fairlead.dev/fairlead/internal/model
            - fairlead.dev/fairlead/internal/dataplane
            - fairlead.dev/fairlead/internal/proxy/
          deny:
            - pkg: fairlead.dev/fairlead/internal
            - pkg: sigs.k8s.io/controller-runtime
        agent:
          files:
            - "${base-path}/internal/agent/**"
          list-mode: lax
          allow:
            - fairlead.dev/fairlead/internal/util
            - fairlead.dev/fairlead/internal/model
            - fairlead.dev/fairlead/internal/kube
            - fairlead.dev/fairlead/internal/telemetry
            - fairlead.dev/fairlead/internal/tunnel$
            - fairlead.dev/fairlead/internal/tunnel/aliastable
            - fairlead.dev/fairlead/internal/tunnel/connectorstate
            - fairlead.dev/fairlead/internal/agent
          deny:
            - pkg: fairlead.dev/fairlead/internal
        install:
          files:
            - "${base-path}/internal/install/**"
          list-mode: lax
          allow:
            - fairlead.dev/fairlead/internal/util
            - fairlead.dev/fairlead/internal/model
            - fairlead.dev/fairlead/internal/kube
            - fairlead.dev/fairlead/internal/telemetry
            - fairlead.dev/fairlead/internal/tunnel$
            - fairlead.dev/fairlead/internal/tunnel/aliastable
            - fairlead.dev/fairlead/internal/tunnel/connectorstate
            - fairlead.dev/fairlead/internal/install
          deny:
            - pkg: fairlead.dev/fairlead/internal
        manager:
          files:
            - "${base-path}/internal/manager/**"
          list-mode: lax
          allow:
            - fairlead.dev/fairlead/internal/util
            - fairlead.dev/fairlead/internal/model
            - fairlead.dev/fairlead/internal/kube
            - fairlead.dev/fairlead/internal/telemetry
            - fairlead.dev/fairlead/internal/dns
            - fairlead.dev/fairlead/internal/tunnel$
            - fairlead.dev/fairlead/internal/install
            - fairlead.dev/fairlead/internal/manager
          deny:
            - pkg: fairlead.dev/fairlead/internal
        cli:
          files:
            - "${base-path}/internal/cli/**"
          list-mode: lax
          allow:
            - fairlead.dev/fairlead/internal/util
            - fairlead.dev/fairlead/internal/model
            - fairlead.dev/fairlead/internal/kube
            - fairlead.dev/fairlead/internal/telemetry
            - fairlead.dev/fairlead/internal/install
            - fairlead.dev/fairlead/internal/cli
          deny:
            - pkg: fairlead.dev/fairlead/internal

        # The server and the plugin link no demo or test code.
        production:
          files:
            - "${base-path}/cmd/**"
            - "${base-path}/internal/**"
            - "${base-path}/sdk/**"
          deny:
            - pkg: fairlead.dev/fairlead/test
            - pkg: fairlead.dev/fairlead/examples
        # Any client can import the API types.
        api:
          files:
            - "${base-path}/api/cluster/**"
            - "${base-path}/api/controlplane/**"
            - "${base-path}/api/fairlead/**"
            - "${base-path}/api/gateway/**"
            - "${base-path}/api/infrastructure/**"
            - "${base-path}/sdk/contract/**"
          allow: [$gostd, k8s.io/apimachinery, fairlead.dev/fairlead/api]
        # The data planes' model depends on the standard library only.
        lb:
          files:
            - "${base-path}/internal/model/lb/**"
            - "${base-path}/internal/model/regex/**"
          allow: [$gostd, fairlead.dev/fairlead/internal/model/regex]
        # Data planes, tunnels, health checks, DNS and test clients do not know Kubernetes.
        without-kubernetes:
          files:
            - "${base-path}/internal/dataplane/**"
            - "${base-path}/internal/netfilter/**"
            - "${base-path}/internal/proxy/health/**"
            - "${base-path}/internal/proxy/resolve/**"
            - "${base-path}/internal/tunnel/*.go"
            - "${base-path}/internal/tunnel/connector/**"
            - "${base-path}/internal/tunnel/ping/**"
            - "${base-path}/internal/tunnel/server/**"
            - "${base-path}/internal/tunnel/userspace/**"
            - "${base-path}/test/framework/traffic/**"
          deny:
            - pkg: k8s.io
            - pkg: sigs.k8s.io
            - pkg: fairlead.dev/fairlead/api
            - pkg: fairlead.dev/fairlead/internal/model/translate
        # gVisor is large, and the plugin must not link it.
        netstack:
          files:
            - "${base-path}/cmd/**"
            - "${base-path}/internal/**"
            - "!${base-path}/internal/tunnel/connector/**"
          deny:
            - pkg: gvisor.dev
            - pkg: golang.zx2c4.com/wireguard/tun/netstack
        # Only package nft encodes nftables messages, and it needs only the library's expressions.
        nftables-encoder:
          files:
            - "${base-path}/internal/**"
            - "!${base-path}/internal/netfilter/nft/**"
          deny:
            - pkg: github.com/google/nftables
            - pkg: sigs.k8s.io/knftables
        nftables-expressions:
          files:
            - "${base-path}/internal/netfilter/nft/**"
          deny:
            - pkg: github.com/google/nftables$
        # Only package app names data plane implementations.
        dataplane-registry:
          files:
            - "${base-path}/internal/**"
            - "!${base-path}/internal/app/**"
            - "!${base-path}/internal/dataplane/layer7/layer7test/**"
          deny:
            - pkg: fairlead.dev/fairlead/internal/dataplane/layer4/builtin
            - pkg: fairlead.dev/fairlead/internal/dataplane/layer4/nftables$
            - pkg: fairlead.dev/fairlead/internal/dataplane/layer7/builtin
            - pkg: fairlead.dev/fairlead/internal/dataplane/layer7/envoy
            - pkg: fairlead.dev/fairlead/internal/dataplane/layer7/nginx
        # Only code that runs, previews or cleans up after a source imports it. No source imports another.
        sources:
          files:
            - "${base-path}/cmd/**"
            - "${base-path}/internal/**"
            - "!${base-path}/internal/agent/*.go"
            - "!${base-path}/internal/app/agent.go"
            - "!${base-path}/internal/cli/migrate/gateway*.go"
            - "!${base-path}/internal/cli/migrate/services.go"
            - "!${base-path}/internal/install/remove.go"
          deny:
            - pkg: fairlead.dev/fairlead/internal/agent/source
        # Providers do not link Fairlead's components.
        sdk:
          files:
            - "${base-path}/sdk/**"
          deny:
            - pkg: fairlead.dev/fairlead/internal/app
            - pkg: fairlead.dev/fairlead/internal/manager
            - pkg: fairlead.dev/fairlead/internal/dataplane
            - pkg: fairlead.dev/fairlead/internal/proxy
            - pkg: fairlead.dev/fairlead/internal/announce
            - pkg: fairlead.dev/fairlead/internal/agent
        # The cloud SDKs are slow to compile, so only their own packages import them.
        bootstrap:
          files:
            - "${base-path}/bootstrap/internal/**"
            - "!${base-path}/bootstrap/internal/cloud/**"
          deny:
            - pkg: fairlead.dev/fairlead/bootstrap/internal/cloud/
            - pkg: github.com/Azure
            - pkg: github.com/aws
            - pkg: google.golang.org/api
        # The public SDK is enough to write a provider.
        examples:
          files:
            - "${base-path}/examples/**"
          deny:
            - pkg: fairlead.dev/fairlead/internal
        haproxy:
          files:
            - "${base-path}/providers/haproxy/**"
          deny:
            - pkg: fairlead.dev/fairlead/internal
            - pkg: fairlead.dev/fairlead/examples
            - pkg: fairlead.dev/fairlead/test
