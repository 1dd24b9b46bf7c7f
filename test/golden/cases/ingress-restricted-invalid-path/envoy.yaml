'@type': type.googleapis.com/envoy.config.listener.v3.Listener
address:
  socket_address:
    address: 192.0.2.1
    port_value: 443
fcds_config:
  config_source:
    ads: {}
    initial_fetch_timeout: 0s
filter_chain_matcher:
  matcher_tree:
    exact_match_map:
      map:
        192.0.2.1:443/_gate/HASH:
          action:
            name: chain
            typed_config:
              '@type': type.googleapis.com/google.protobuf.StringValue
              value: 192.0.2.1:443/_gate/HASH
    input:
      name: server-name
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.matching.common_inputs.network.v3.ServerNameInput
  on_no_match:
    action:
      name: chain
      typed_config:
        '@type': type.googleapis.com/google.protobuf.StringValue
        value: 192.0.2.1:443/_generated/HASH
filter_chains:
- name: close
listener_filters:
- name: server-name
  typed_config:
    '@type': type.googleapis.com/envoy.extensions.filters.listener.tls_inspector.v3.TlsInspector
listener_filters_timeout: 10s
name: 192.0.2.1:443
per_connection_buffer_limit_bytes: 65536
socket_options:
- int_value: "32768"
  level: "6"
  name: "25"
tcp_keepalive:
  keepalive_interval: 10
  keepalive_probes: 3
  keepalive_time: 30
---
'@type': type.googleapis.com/envoy.config.listener.v3.Listener
address:
  socket_address:
    address: 192.0.2.1
    port_value: 80
filter_chains:
- filters:
  - name: quota
    typed_config:
      '@type': type.googleapis.com/envoy.extensions.filters.network.local_ratelimit.v3.LocalRateLimit
      runtime_enabled:
        default_value: false
        runtime_key: fairlead.refuse.prod
      stat_prefix: prod
      token_bucket:
        fill_interval: 3600s
  - name: http
    typed_config:
      '@type': type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
      access_log:
      - filter:
          log_type_filter:
            exclude: true
            types:
            - DownstreamPeriodic
            - TcpPeriodic
        name: counters
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.access_loggers.stats.v3.Config
          counters:
          - stat:
              name: requests
              tags:
              - name: key
                value_format: '%ROUTE_NAME%/%RESP(:STATUS):1%/%RESPONSE_FLAGS%'
            value_fixed: "1"
          - stat:
              name: received
              tags:
              - name: key
                value_format: '%ROUTE_NAME%'
            value_format: '%DOWNSTREAM_WIRE_BYTES_RECEIVED%'
          - stat:
              name: sent
              tags:
              - name: key
                value_format: '%ROUTE_NAME%'
            value_format: '%DOWNSTREAM_WIRE_BYTES_SENT%'
          stats_scope:
            enable_eviction: true
            prefix: route
            sharing_name: route
      - filter:
          and_filter:
            filters:
            - status_code_filter:
                comparison:
                  op: NE
                  value:
                    default_value: 101
            - log_type_filter:
                exclude: true
                types:
                - DownstreamPeriodic
                - TcpPeriodic
        name: latency
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.access_loggers.stats.v3.Config
          histograms:
          - stat:
              name: latency
              tags:
              - name: key
                value_format: '%ROUTE_NAME%'
            value_format: '%DURATION%'
          stats_scope:
            enable_eviction: true
            prefix: route
            sharing_name: route
      - filter:
          and_filter:
            filters:
            - response_flag_filter:
                flags:
                - UF
            - log_type_filter:
                exclude: true
                types:
                - DownstreamPeriodic
                - TcpPeriodic
        name: unreachable
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.access_loggers.stats.v3.Config
          counters:
          - stat:
              name: unreachable
              tags:
              - name: key
                value_format: '%UPSTREAM_HOST%/%UPSTREAM_CLUSTER_RAW%'
            value_fixed: "1"
          stats_scope:
            enable_eviction: true
            prefix: route
            sharing_name: route
      - filter:
          and_filter:
            filters:
            - status_code_filter:
                comparison:
                  value:
                    default_value: 308
            - log_type_filter:
                exclude: true
                types:
                - DownstreamPeriodic
                - TcpPeriodic
        name: counters
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.access_loggers.stats.v3.Config
          counters:
          - stat:
              name: requests
              tags:
              - name: key
                value_format: '%CEL(xds.virtual_host_metadata.filter_metadata.fairlead[request.host.contains('':'')
                  ? re.extract(request.host, ''^[^:]*'', r''\0'') : request.host])%/%RESP(:STATUS):1%/%RESPONSE_FLAGS%'
            value_fixed: "1"
          - stat:
              name: received
              tags:
              - name: key
                value_format: '%CEL(xds.virtual_host_metadata.filter_metadata.fairlead[request.host.contains('':'')
                  ? re.extract(request.host, ''^[^:]*'', r''\0'') : request.host])%'
            value_format: '%DOWNSTREAM_WIRE_BYTES_RECEIVED%'
          - stat:
              name: sent
              tags:
              - name: key
                value_format: '%CEL(xds.virtual_host_metadata.filter_metadata.fairlead[request.host.contains('':'')
                  ? re.extract(request.host, ''^[^:]*'', r''\0'') : request.host])%'
            value_format: '%DOWNSTREAM_WIRE_BYTES_SENT%'
          stats_scope:
            enable_eviction: true
            prefix: route
            sharing_name: route
      - filter:
          and_filter:
            filters:
            - status_code_filter:
                comparison:
                  value:
                    default_value: 308
            - log_type_filter:
                exclude: true
                types:
                - DownstreamPeriodic
                - TcpPeriodic
        name: latency
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.access_loggers.stats.v3.Config
          histograms:
          - stat:
              name: latency
              tags:
              - name: key
                value_format: '%CEL(xds.virtual_host_metadata.filter_metadata.fairlead[request.host.contains('':'')
                  ? re.extract(request.host, ''^[^:]*'', r''\0'') : request.host])%'
            value_format: '%DURATION%'
          stats_scope:
            enable_eviction: true
            prefix: route
            sharing_name: route
      - filter:
          or_filter:
            filters:
            - and_filter:
                filters:
                - metadata_filter:
                    match_if_key_not_found: false
                    matcher:
                      filter: fairlead
                      path:
                      - key: method
                      value:
                        present_match: true
                - log_type_filter:
                    exclude: true
                    types:
                    - DownstreamPeriodic
                    - TcpPeriodic
            - and_filter:
                filters:
                - duration_filter:
                    comparison:
                      op: GE
                      value:
                        default_value: 490
                - runtime_filter:
                    runtime_key: fairlead.report_long_requests
                    use_independent_randomness: true
        name: live
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.access_loggers.grpc.v3.HttpGrpcAccessLogConfig
          additional_response_headers_to_log:
          - grpc-status
          common_config:
            buffer_flush_interval: 0.100s
            custom_tags:
            - metadata:
                kind:
                  route: {}
                metadata_key:
                  key: fairlead
                  path:
                  - key: reason
              tag: reason
            - tag: listener
              value: '%DOWNSTREAM_DIRECT_LOCAL_ADDRESS%'
            grpc_service:
              envoy_grpc:
                cluster_name: fairlead.xds
                skip_envoy_headers: true
            log_name: live
      access_log_options:
        access_log_flush_interval: 0.500s
      common_http_protocol_options:
        idle_timeout: 300s
        max_connection_duration: 600s
        max_headers_count: 256
      early_header_mutation_extensions:
      - name: forged-headers
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
          mutations:
          - remove_on_match:
              key_matcher:
                safe_regex:
                  regex: (?:x-envoy-|[-a-z0-9]*[_.!#$%&'*+^`|~])\C*
          - remove: x-original-forwarded-for
          - remove: x-forwarded-host
          - remove: x-forwarded-port
          - remove: x-forwarded-proto
          - remove: x-forwarded-scheme
          - remove: x-real-ip
          - remove: x-scheme
          - remove: forwarded
          - remove: x-forwarded-server
          - remove: x-forwarded-ssl
          - remove: x-original-forwarded-host
          - remove: proxy
          - remove: ssl-client-cert
          - remove: ssl-client-issuer-dn
          - remove: ssl-client-subject-dn
          - remove: ssl-client-verify
          - remove: x-forwarded-client-cert
          - remove: x-forwarded-prefix
          - remove: x-forwarded-uri
          - remove: x-original-uri
          - remove: x-original-url
          - remove: x-rewrite-url
      - name: path-length
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
          mutations:
          - append:
              append_action: OVERWRITE_IF_EXISTS_OR_ADD
              header:
                key: x-fairlead-path
                value: '%REQ(:PATH)%#'
          - append:
              append_action: OVERWRITE_IF_EXISTS_OR_ADD
              header:
                key: x-fairlead-path
                value: '%REQ(x-fairlead-path):8193%'
      - name: upgrades
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
          mutations:
          - remove: x-fairlead-upgrade
          - append:
              append_action: OVERWRITE_IF_EXISTS_OR_ADD
              header:
                key: x-fairlead-upgrade
                value: '%REQ(UPGRADE)%'
          - append:
              append_action: OVERWRITE_IF_EXISTS
              header:
                key: upgrade
                value: websocket%REQ(TRANSFER-ENCODING?CONTENT-LENGTH)%
      - name: retries
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
          mutations:
          - append:
              append_action: OVERWRITE_IF_EXISTS_OR_ADD
              header:
                key: x-fairlead-retry
                value: -%REQ(:METHOD)%,reset-
      http_filters:
      - disabled: true
        name: mark
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.header_to_metadata.v3.Config
      - disabled: true
        name: listener-sources
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
      - disabled: true
        name: checks
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.filter_chain.v3.FilterChainConfig
      - disabled: true
        name: block
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
      - disabled: true
        name: dot-segments
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.filter_chain.v3.FilterChainConfig
          default_filter_chain:
            filters:
            - name: dot-segments-fault
              typed_config:
                '@type': type.googleapis.com/envoy.extensions.filters.http.fault.v3.HTTPFault
      - disabled: true
        name: merge-slashes
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
          clear_route_cache: true
          encode_raw_headers: true
          failure_mode_allow: true
          grpc_service:
            envoy_grpc:
              cluster_name: fairlead.xds
              skip_envoy_headers: true
            timeout: 5s
          transport_api_version: V3
      - disabled: true
        name: refusal-pages
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.custom_response.v3.CustomResponse
      - disabled: true
        name: cors
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.cors.v3.Cors
      - disabled: true
        name: grpc-web
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.grpc_web.v3.GrpcWeb
      - disabled: true
        name: denied-sources
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
      - disabled: true
        name: rule-sources
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
      - disabled: true
        name: client-limits
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.filter_chain.v3.FilterChainConfig
      - disabled: true
        name: header-aliases
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.header_mutation.v3.HeaderMutation
      - disabled: true
        name: password
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
          allowed_headers:
            patterns:
            - exact: authorization
          encode_raw_headers: true
          grpc_service:
            envoy_grpc:
              cluster_name: fairlead.xds
              skip_envoy_headers: true
            initial_metadata:
            - key: x-envoy-upstream-rq-per-try-timeout-ms
              value: "0"
            retry_policy:
              num_retries: 184
              retry_back_off:
                base_interval: 0.100s
                max_interval: 1s
              retry_on: connect-failure,refused-stream,reset-before-request,reset
            timeout: 155s
          status_on_error:
            code: ServiceUnavailable
          transport_api_version: V3
          validate_mutations: true
      - disabled: true
        name: authentication
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
          encode_raw_headers: true
          grpc_service:
            envoy_grpc:
              cluster_name: fairlead.xds
              skip_envoy_headers: true
            initial_metadata:
            - key: x-envoy-upstream-rq-per-try-timeout-ms
              value: "0"
            retry_policy:
              num_retries: 184
              retry_back_off:
                base_interval: 0.100s
                max_interval: 1s
              retry_on: connect-failure,refused-stream,reset-before-request
            timeout: 155s
          status_on_error:
            code: ServiceUnavailable
          transport_api_version: V3
          validate_mutations: true
          with_request_body:
            allow_partial_message: true
            max_request_bytes: 1
            pack_as_bytes: true
      - disabled: true
        name: body-limit
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.common.matching.v3.ExtensionWithMatcher
          extension_config:
            name: body-limit
            typed_config:
              '@type': type.googleapis.com/envoy.extensions.filters.http.filter_chain.v3.FilterChainConfig
          xds_matcher:
            matcher_list:
              matchers:
              - on_match:
                  action:
                    name: skip
                    typed_config:
                      '@type': type.googleapis.com/envoy.extensions.filters.common.matcher.action.v3.SkipFilter
                predicate:
                  single_predicate:
                    input:
                      name: input
                      typed_config:
                        '@type': type.googleapis.com/envoy.type.matcher.v3.HttpRequestHeaderMatchInput
                        header_name: upgrade
                    value_match:
                      prefix: websocket
      - disabled: true
        name: reservation
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.composite.v3.Composite
      - disabled: true
        name: session
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.stateful_session.v3.StatefulSession
      - disabled: true
        name: response-rewrites
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.filter_chain.v3.FilterChainConfig
      - disabled: true
        name: error-pages
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.custom_response.v3.CustomResponse
      - disabled: true
        name: buffer-body
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.common.matching.v3.ExtensionWithMatcher
          extension_config:
            name: buffer-body
            typed_config:
              '@type': type.googleapis.com/envoy.extensions.filters.http.filter_chain.v3.FilterChainConfig
              default_filter_chain:
                filters:
                - name: mark-buffered
                  typed_config:
                    '@type': type.googleapis.com/envoy.extensions.filters.http.header_to_metadata.v3.Config
                    request_rules:
                    - header: :method
                      on_header_present:
                        key: buffered
                        metadata_namespace: fairlead
                - name: buffer
                  typed_config:
                    '@type': type.googleapis.com/envoy.extensions.filters.http.buffer.v3.Buffer
                    max_request_bytes: 2097152
          xds_matcher:
            matcher_list:
              matchers:
              - on_match:
                  action:
                    name: skip
                    typed_config:
                      '@type': type.googleapis.com/envoy.extensions.filters.common.matcher.action.v3.SkipFilter
                predicate:
                  single_predicate:
                    input:
                      name: input
                      typed_config:
                        '@type': type.googleapis.com/envoy.type.matcher.v3.HttpRequestHeaderMatchInput
                        header_name: upgrade
                    value_match:
                      prefix: websocket
              - on_match:
                  action:
                    name: skip
                    typed_config:
                      '@type': type.googleapis.com/envoy.extensions.filters.common.matcher.action.v3.SkipFilter
                predicate:
                  single_predicate:
                    input:
                      name: input
                      typed_config:
                        '@type': type.googleapis.com/envoy.type.matcher.v3.HttpRequestHeaderMatchInput
                        header_name: content-length
                    value_match:
                      safe_regex:
                        google_re2: {}
                        regex: .+
      - name: router
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
          dynamic_stats: false
          suppress_envoy_headers: true
      http_protocol_options:
        accept_http_10: true
        allow_custom_methods: true
        default_host_for_http_10: _
        ignore_http_11_upgrade:
        - contains: h2
          ignore_case: true
        - contains: http/
          ignore_case: true
        - contains: tls/
          ignore_case: true
      http1_safe_max_connection_duration: true
      http2_protocol_options:
        initial_connection_window_size: 1048576
        initial_stream_window_size: 262144
        max_concurrent_streams: 128
      local_reply_config:
        mappers:
        - filter:
            response_flag_filter:
              flags:
              - UF
              - UC
              - UR
          status_code: 502
        - filter:
            and_filter:
              filters:
              - status_code_filter:
                  comparison:
                    value:
                      default_value: 403
              - header_filter:
                  header:
                    invert_match: true
                    name: upgrade
                    string_match:
                      exact: websocket
              - header_filter:
                  header:
                    invert_match: true
                    name: upgrade
                    string_match:
                      exact: websocket0
          status_code: 400
      max_request_headers_kb: 32
      normalize_path: true
      preserve_external_request_id: true
      rds:
        config_source:
          ads: {}
          initial_fetch_timeout: 0s
        route_config_name: 192.0.2.1:80
      request_headers_timeout: 10s
      server_header_transformation: APPEND_IF_ABSENT
      server_name: fairlead
      skip_xff_append: true
      stat_prefix: http
      stream_idle_timeout: 3600s
      strip_trailing_host_dot: true
      upgrade_configs:
      - upgrade_type: websocket
      - upgrade_type: websocket0
      use_remote_address: true
listener_filters:
- name: first-request
  typed_config:
    '@type': type.googleapis.com/envoy.extensions.filters.listener.tls_inspector.v3.TlsInspector
listener_filters_timeout: 10s
name: 192.0.2.1:80
per_connection_buffer_limit_bytes: 65536
socket_options:
- int_value: "32768"
  level: "6"
  name: "25"
tcp_keepalive:
  keepalive_interval: 10
  keepalive_probes: 3
  keepalive_time: 30
---
'@type': type.googleapis.com/envoy.config.listener.v3.FilterChain
name: 192.0.2.1:443/_gate/HASH
---
'@type': type.googleapis.com/envoy.config.listener.v3.FilterChain
filters:
- name: quota
  typed_config:
    '@type': type.googleapis.com/envoy.extensions.filters.network.local_ratelimit.v3.LocalRateLimit
    runtime_enabled:
      default_value: false
      runtime_key: fairlead.refuse.prod
    stat_prefix: prod
    token_bucket:
      fill_interval: 3600s
- name: http
  typed_config:
    '@type': type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
    access_log:
    - filter:
        log_type_filter:
          exclude: true
          types:
          - DownstreamPeriodic
          - TcpPeriodic
      name: counters
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.access_loggers.stats.v3.Config
        counters:
        - stat:
            name: requests
            tags:
            - name: key
              value_format: '%ROUTE_NAME%/%RESP(:STATUS):1%/%RESPONSE_FLAGS%'
          value_fixed: "1"
        - stat:
            name: received
            tags:
            - name: key
              value_format: '%ROUTE_NAME%'
          value_format: '%DOWNSTREAM_WIRE_BYTES_RECEIVED%'
        - stat:
            name: sent
            tags:
            - name: key
              value_format: '%ROUTE_NAME%'
          value_format: '%DOWNSTREAM_WIRE_BYTES_SENT%'
        stats_scope:
          enable_eviction: true
          prefix: route
          sharing_name: route
    - filter:
        and_filter:
          filters:
          - status_code_filter:
              comparison:
                op: NE
                value:
                  default_value: 101
          - log_type_filter:
              exclude: true
              types:
              - DownstreamPeriodic
              - TcpPeriodic
      name: latency
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.access_loggers.stats.v3.Config
        histograms:
        - stat:
            name: latency
            tags:
            - name: key
              value_format: '%ROUTE_NAME%'
          value_format: '%DURATION%'
        stats_scope:
          enable_eviction: true
          prefix: route
          sharing_name: route
    - filter:
        and_filter:
          filters:
          - response_flag_filter:
              flags:
              - UF
          - log_type_filter:
              exclude: true
              types:
              - DownstreamPeriodic
              - TcpPeriodic
      name: unreachable
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.access_loggers.stats.v3.Config
        counters:
        - stat:
            name: unreachable
            tags:
            - name: key
              value_format: '%UPSTREAM_HOST%/%UPSTREAM_CLUSTER_RAW%'
          value_fixed: "1"
        stats_scope:
          enable_eviction: true
          prefix: route
          sharing_name: route
    - filter:
        or_filter:
          filters:
          - and_filter:
              filters:
              - metadata_filter:
                  match_if_key_not_found: false
                  matcher:
                    filter: fairlead
                    path:
                    - key: method
                    value:
                      present_match: true
              - log_type_filter:
                  exclude: true
                  types:
                  - DownstreamPeriodic
                  - TcpPeriodic
          - and_filter:
              filters:
              - duration_filter:
                  comparison:
                    op: GE
                    value:
                      default_value: 490
              - runtime_filter:
                  runtime_key: fairlead.report_long_requests
                  use_independent_randomness: true
      name: live
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.access_loggers.grpc.v3.HttpGrpcAccessLogConfig
        additional_response_headers_to_log:
        - grpc-status
        common_config:
          buffer_flush_interval: 0.100s
          custom_tags:
          - metadata:
              kind:
                route: {}
              metadata_key:
                key: fairlead
                path:
                - key: reason
            tag: reason
          - tag: listener
            value: '%DOWNSTREAM_DIRECT_LOCAL_ADDRESS%'
          grpc_service:
            envoy_grpc:
              cluster_name: fairlead.xds
              skip_envoy_headers: true
          log_name: live
    access_log_options:
      access_log_flush_interval: 0.500s
    common_http_protocol_options:
      idle_timeout: 300s
      max_connection_duration: 600s
      max_headers_count: 256
    early_header_mutation_extensions:
    - name: forged-headers
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
        mutations:
        - remove_on_match:
            key_matcher:
              safe_regex:
                regex: (?:x-envoy-|[-a-z0-9]*[_.!#$%&'*+^`|~])\C*
        - remove: x-original-forwarded-for
        - remove: x-forwarded-host
        - remove: x-forwarded-port
        - remove: x-forwarded-proto
        - remove: x-forwarded-scheme
        - remove: x-real-ip
        - remove: x-scheme
        - remove: forwarded
        - remove: x-forwarded-server
        - remove: x-forwarded-ssl
        - remove: x-original-forwarded-host
        - remove: proxy
        - remove: ssl-client-cert
        - remove: ssl-client-issuer-dn
        - remove: ssl-client-subject-dn
        - remove: ssl-client-verify
        - remove: x-forwarded-client-cert
        - remove: x-forwarded-prefix
        - remove: x-forwarded-uri
        - remove: x-original-uri
        - remove: x-original-url
        - remove: x-rewrite-url
    - name: path-length
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
        mutations:
        - append:
            append_action: OVERWRITE_IF_EXISTS_OR_ADD
            header:
              key: x-fairlead-path
              value: '%REQ(:PATH)%#'
        - append:
            append_action: OVERWRITE_IF_EXISTS_OR_ADD
            header:
              key: x-fairlead-path
              value: '%REQ(x-fairlead-path):8193%'
    - name: upgrades
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
        mutations:
        - remove: x-fairlead-upgrade
        - append:
            append_action: OVERWRITE_IF_EXISTS_OR_ADD
            header:
              key: x-fairlead-upgrade
              value: '%REQ(UPGRADE)%'
        - append:
            append_action: OVERWRITE_IF_EXISTS
            header:
              key: upgrade
              value: websocket%REQ(TRANSFER-ENCODING?CONTENT-LENGTH)%
    - name: retries
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.http.early_header_mutation.header_mutation.v3.HeaderMutation
        mutations:
        - append:
            append_action: OVERWRITE_IF_EXISTS_OR_ADD
            header:
              key: x-fairlead-retry
              value: -%REQ(:METHOD)%,reset-
    http_filters:
    - disabled: true
      name: mark
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.header_to_metadata.v3.Config
    - disabled: true
      name: listener-sources
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
    - disabled: true
      name: checks
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.filter_chain.v3.FilterChainConfig
    - disabled: true
      name: block
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
    - disabled: true
      name: dot-segments
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.filter_chain.v3.FilterChainConfig
        default_filter_chain:
          filters:
          - name: dot-segments-fault
            typed_config:
              '@type': type.googleapis.com/envoy.extensions.filters.http.fault.v3.HTTPFault
    - disabled: true
      name: merge-slashes
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
        clear_route_cache: true
        encode_raw_headers: true
        failure_mode_allow: true
        grpc_service:
          envoy_grpc:
            cluster_name: fairlead.xds
            skip_envoy_headers: true
          timeout: 5s
        transport_api_version: V3
    - disabled: true
      name: refusal-pages
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.custom_response.v3.CustomResponse
    - disabled: true
      name: cors
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.cors.v3.Cors
    - disabled: true
      name: grpc-web
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.grpc_web.v3.GrpcWeb
    - disabled: true
      name: denied-sources
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
    - disabled: true
      name: rule-sources
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
    - disabled: true
      name: client-limits
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.filter_chain.v3.FilterChainConfig
    - disabled: true
      name: header-aliases
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.header_mutation.v3.HeaderMutation
    - disabled: true
      name: password
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
        allowed_headers:
          patterns:
          - exact: authorization
        encode_raw_headers: true
        grpc_service:
          envoy_grpc:
            cluster_name: fairlead.xds
            skip_envoy_headers: true
          initial_metadata:
          - key: x-envoy-upstream-rq-per-try-timeout-ms
            value: "0"
          retry_policy:
            num_retries: 184
            retry_back_off:
              base_interval: 0.100s
              max_interval: 1s
            retry_on: connect-failure,refused-stream,reset-before-request,reset
          timeout: 155s
        status_on_error:
          code: ServiceUnavailable
        transport_api_version: V3
        validate_mutations: true
    - disabled: true
      name: authentication
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
        encode_raw_headers: true
        grpc_service:
          envoy_grpc:
            cluster_name: fairlead.xds
            skip_envoy_headers: true
          initial_metadata:
          - key: x-envoy-upstream-rq-per-try-timeout-ms
            value: "0"
          retry_policy:
            num_retries: 184
            retry_back_off:
              base_interval: 0.100s
              max_interval: 1s
            retry_on: connect-failure,refused-stream,reset-before-request
          timeout: 155s
        status_on_error:
          code: ServiceUnavailable
        transport_api_version: V3
        validate_mutations: true
        with_request_body:
          allow_partial_message: true
          max_request_bytes: 1
          pack_as_bytes: true
    - disabled: true
      name: body-limit
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.common.matching.v3.ExtensionWithMatcher
        extension_config:
          name: body-limit
          typed_config:
            '@type': type.googleapis.com/envoy.extensions.filters.http.filter_chain.v3.FilterChainConfig
        xds_matcher:
          matcher_list:
            matchers:
            - on_match:
                action:
                  name: skip
                  typed_config:
                    '@type': type.googleapis.com/envoy.extensions.filters.common.matcher.action.v3.SkipFilter
              predicate:
                single_predicate:
                  input:
                    name: input
                    typed_config:
                      '@type': type.googleapis.com/envoy.type.matcher.v3.HttpRequestHeaderMatchInput
                      header_name: upgrade
                  value_match:
                    prefix: websocket
    - disabled: true
      name: reservation
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.composite.v3.Composite
    - disabled: true
      name: session
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.stateful_session.v3.StatefulSession
    - disabled: true
      name: response-rewrites
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.filter_chain.v3.FilterChainConfig
    - disabled: true
      name: error-pages
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.custom_response.v3.CustomResponse
    - disabled: true
      name: buffer-body
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.common.matching.v3.ExtensionWithMatcher
        extension_config:
          name: buffer-body
          typed_config:
            '@type': type.googleapis.com/envoy.extensions.filters.http.filter_chain.v3.FilterChainConfig
            default_filter_chain:
              filters:
              - name: mark-buffered
                typed_config:
                  '@type': type.googleapis.com/envoy.extensions.filters.http.header_to_metadata.v3.Config
                  request_rules:
                  - header: :method
                    on_header_present:
                      key: buffered
                      metadata_namespace: fairlead
              - name: buffer
                typed_config:
                  '@type': type.googleapis.com/envoy.extensions.filters.http.buffer.v3.Buffer
                  max_request_bytes: 2097152
        xds_matcher:
          matcher_list:
            matchers:
            - on_match:
                action:
                  name: skip
                  typed_config:
                    '@type': type.googleapis.com/envoy.extensions.filters.common.matcher.action.v3.SkipFilter
              predicate:
                single_predicate:
                  input:
                    name: input
                    typed_config:
                      '@type': type.googleapis.com/envoy.type.matcher.v3.HttpRequestHeaderMatchInput
                      header_name: upgrade
                  value_match:
                    prefix: websocket
            - on_match:
                action:
                  name: skip
                  typed_config:
                    '@type': type.googleapis.com/envoy.extensions.filters.common.matcher.action.v3.SkipFilter
              predicate:
                single_predicate:
                  input:
                    name: input
                    typed_config:
                      '@type': type.googleapis.com/envoy.type.matcher.v3.HttpRequestHeaderMatchInput
                      header_name: content-length
                  value_match:
                    safe_regex:
                      google_re2: {}
                      regex: .+
    - name: router
      typed_config:
        '@type': type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
        dynamic_stats: false
        suppress_envoy_headers: true
    http_protocol_options:
      accept_http_10: true
      allow_custom_methods: true
      default_host_for_http_10: _
      ignore_http_11_upgrade:
      - contains: h2
        ignore_case: true
      - contains: http/
        ignore_case: true
      - contains: tls/
        ignore_case: true
    http1_safe_max_connection_duration: true
    http2_protocol_options:
      initial_connection_window_size: 1048576
      initial_stream_window_size: 262144
      max_concurrent_streams: 128
    local_reply_config:
      mappers:
      - filter:
          response_flag_filter:
            flags:
            - UF
            - UC
            - UR
        status_code: 502
      - filter:
          and_filter:
            filters:
            - status_code_filter:
                comparison:
                  value:
                    default_value: 403
            - header_filter:
                header:
                  invert_match: true
                  name: upgrade
                  string_match:
                    exact: websocket
            - header_filter:
                header:
                  invert_match: true
                  name: upgrade
                  string_match:
                    exact: websocket0
        status_code: 400
    max_request_headers_kb: 32
    normalize_path: true
    preserve_external_request_id: true
    rds:
      config_source:
        ads: {}
        initial_fetch_timeout: 0s
      route_config_name: 192.0.2.1:443/_prod
    request_headers_timeout: 10s
    server_header_transformation: APPEND_IF_ABSENT
    server_name: fairlead
    skip_xff_append: true
    stat_prefix: http
    stream_idle_timeout: 3600s
    strip_trailing_host_dot: true
    upgrade_configs:
    - upgrade_type: websocket
    - upgrade_type: websocket0
    use_remote_address: true
name: 192.0.2.1:443/_generated/HASH
transport_socket:
  name: tls
  typed_config:
    '@type': type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext
    common_tls_context:
      alpn_protocols:
      - h2
      - http/1.1
      tls_certificate_sds_secret_configs:
      - name: /generated
        sds_config:
          ads: {}
transport_socket_connect_timeout: 10s
---
'@type': type.googleapis.com/envoy.config.route.v3.RouteConfiguration
ignore_port_in_host_matching: true
most_specific_header_mutations_wins: true
name: 192.0.2.1:443/_prod
request_headers_to_add:
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-original-forwarded-for
    value: '%REQ(X-FORWARDED-FOR)%'
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-forwarded-for
    value: '%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%'
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-forwarded-host
    value: '%REQ(:AUTHORITY)%'
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-forwarded-port
    value: "443"
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-forwarded-proto
    value: https
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-forwarded-scheme
    value: https
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-real-ip
    value: '%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%'
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-scheme
    value: https
- append_action: OVERWRITE_IF_EXISTS
  header:
    key: upgrade
    value: '%REQ(x-fairlead-upgrade)%'
- append_action: OVERWRITE_IF_EXISTS
  header:
    key: connection
    value: upgrade
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-envoy-retry-on
    value: '%REQ(x-fairlead-retry):10%,%REQ(x-fairlead-retry):13%,%REQ(x-fairlead-retry):14%'
request_headers_to_remove:
- x-fairlead-path
typed_per_filter_config:
  checks:
    '@type': type.googleapis.com/envoy.extensions.filters.http.filter_chain.v3.FilterChainConfigPerRoute
    filter_chain:
      filters:
      - name: long-path
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.fault.v3.HTTPFault
          abort:
            http_status: 414
            percentage:
              numerator: 100
          headers:
          - invert_match: true
            name: x-fairlead-path
            string_match:
              suffix: '#'
      - name: invalid-port
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.fault.v3.HTTPFault
          abort:
            http_status: 400
            percentage:
              numerator: 100
          headers:
          - name: :authority
            string_match:
              contains: ':'
          - invert_match: true
            name: :authority
            string_match:
              safe_regex:
                regex: (?:[\w-]+(?:\.[\w-]+)*|\[[0-9A-Fa-f:.]+\])(?::\d*)?
  dot-segments-fault:
    '@type': type.googleapis.com/envoy.extensions.filters.http.fault.v3.HTTPFault
    abort:
      http_status: 400
      percentage:
        numerator: 100
    headers:
    - name: :path
      string_match:
        safe_regex:
          regex: (?:(?i)[^?]*(?:(?:/|\x5c|%(?:25)?2f|%(?:25)?5c)(?:\.|%(?:25)?2e){1,2}(?:(?:(?:/|\x5c|%(?:25)?2f|%(?:25)?5c)|(?:;|%(?:25)?3b))[^?]*)?|(?:%00|%(?:3[0-9]|[46][1-9a-f]|[57][0-9a]))[^?]*))(?:\?\C*)?
virtual_hosts:
- domains:
  - blog.example.com
  name: host
  request_headers_to_remove:
  - x-fairlead-upgrade
  - x-fairlead-retry
  - x-envoy-external-address
  response_headers_to_add:
  - append_action: OVERWRITE_IF_EXISTS_OR_ADD
    header:
      key: strict-transport-security
      value: max-age=31536000; includeSubDomains
  routes:
  - direct_response:
      status: 414
    match:
      headers:
      - invert_match: true
        name: x-fairlead-path
        string_match:
          suffix: '#'
      prefix: /
  - match:
      headers:
      - name: :path
        string_match:
          contains: //
      safe_regex:
        regex: .*//.*
    redirect:
      regex_rewrite:
        pattern:
          regex: //+
        substitution: /
      response_code: TEMPORARY_REDIRECT
    typed_per_filter_config:
      merge-slashes:
        '@type': type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthzPerRoute
        check_settings:
          context_extensions:
            merge-slashes: "true"
      rule-sources:
        '@type': type.googleapis.com/envoy.config.route.v3.FilterConfig
        config: {}
  - match:
      safe_regex:
        regex: (?i)(?:/admin).*
    name: prod/allow-list-luaqap66rm
    route:
      cluster: http/prod/shared/30080-78ab59d4f57eb78cdb3ca67820c081ad
      timeout: 0s
    typed_per_filter_config:
      rule-sources:
        '@type': type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBACPerRoute
        rbac:
          rules:
            policies:
              sources:
                permissions:
                - any: true
                principals:
                - remote_ip:
                    address_prefix: 10.0.0.0
                    prefix_len: 8
  - direct_response:
      status: 403
    match:
      safe_regex:
        regex: (?is)(?:(?:(?:;|%3b)[!-.0-~]*)?(?:(?:/|\x5c|%2f|%5c)|\z))+ADMIN.*(?:(?:(?:;|%3b)[!-.0-~]*)?(?:(?:/|\x5c|%2f|%5c)|\z))+
    metadata:
      filter_metadata:
        fairlead:
          reason: denied as another spelling of a restricted path
    name: prod/allow-list-luaqap66rm
  - match:
      prefix: /
    name: prod/public-q7kywrik7m
    route:
      cluster: http/prod/shared/30080-78ab59d4f57eb78cdb3ca67820c081ad
      timeout: 0s
  typed_per_filter_config:
    dot-segments:
      '@type': type.googleapis.com/envoy.config.route.v3.FilterConfig
      config: {}
- domains:
  - shop.example.com
  name: host
  request_headers_to_remove:
  - x-fairlead-upgrade
  - x-fairlead-retry
  - x-envoy-external-address
  response_headers_to_add:
  - append_action: OVERWRITE_IF_EXISTS_OR_ADD
    header:
      key: strict-transport-security
      value: max-age=31536000; includeSubDomains
  routes:
  - direct_response:
      status: 503
    match:
      prefix: /
    name: prod/allow-list-luaqap66rm
  - match:
      prefix: /
    name: prod/public-q7kywrik7m
    route:
      cluster: http/prod/shared/30080-78ab59d4f57eb78cdb3ca67820c081ad
      timeout: 0s
- domains:
  - sso.example.com
  name: host
  request_headers_to_remove:
  - x-fairlead-upgrade
  - x-fairlead-retry
  - x-envoy-external-address
  response_headers_to_add:
  - append_action: OVERWRITE_IF_EXISTS_OR_ADD
    header:
      key: strict-transport-security
      value: max-age=31536000; includeSubDomains
  routes:
  - direct_response:
      status: 503
    match:
      prefix: /
    name: prod/authentication-4gtr6ovnb6
  - match:
      prefix: /
    name: prod/public-q7kywrik7m
    route:
      cluster: http/prod/shared/30080-78ab59d4f57eb78cdb3ca67820c081ad
      timeout: 0s
- domains:
  - '*'
  name: host
  request_headers_to_remove:
  - x-fairlead-upgrade
  - x-fairlead-retry
  - x-envoy-external-address
  routes:
  - direct_response:
      status: 404
    match:
      headers:
      - name: :authority
        string_match:
          safe_regex:
            regex: '[\d.:]+|\[.*'
      prefix: /
  - direct_response:
      status: 421
    match:
      prefix: /
---
'@type': type.googleapis.com/envoy.config.route.v3.RouteConfiguration
ignore_port_in_host_matching: true
most_specific_header_mutations_wins: true
name: 192.0.2.1:80
request_headers_to_add:
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-original-forwarded-for
    value: '%REQ(X-FORWARDED-FOR)%'
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-forwarded-for
    value: '%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%'
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-forwarded-host
    value: '%REQ(:AUTHORITY)%'
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-forwarded-port
    value: "80"
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-forwarded-proto
    value: http
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-forwarded-scheme
    value: http
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-real-ip
    value: '%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%'
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-scheme
    value: http
- append_action: OVERWRITE_IF_EXISTS
  header:
    key: upgrade
    value: '%REQ(x-fairlead-upgrade)%'
- append_action: OVERWRITE_IF_EXISTS
  header:
    key: connection
    value: upgrade
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-envoy-retry-on
    value: '%REQ(x-fairlead-retry):10%,%REQ(x-fairlead-retry):13%,%REQ(x-fairlead-retry):14%'
request_headers_to_remove:
- x-fairlead-path
typed_per_filter_config:
  checks:
    '@type': type.googleapis.com/envoy.extensions.filters.http.filter_chain.v3.FilterChainConfigPerRoute
    filter_chain:
      filters:
      - name: long-path
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.fault.v3.HTTPFault
          abort:
            http_status: 414
            percentage:
              numerator: 100
          headers:
          - invert_match: true
            name: x-fairlead-path
            string_match:
              suffix: '#'
      - name: invalid-port
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.fault.v3.HTTPFault
          abort:
            http_status: 400
            percentage:
              numerator: 100
          headers:
          - name: :authority
            string_match:
              contains: ':'
          - invert_match: true
            name: :authority
            string_match:
              safe_regex:
                regex: (?:[\w-]+(?:\.[\w-]+)*|\[[0-9A-Fa-f:.]+\])(?::\d*)?
  dot-segments-fault:
    '@type': type.googleapis.com/envoy.extensions.filters.http.fault.v3.HTTPFault
    abort:
      http_status: 400
      percentage:
        numerator: 100
    headers:
    - name: :path
      string_match:
        safe_regex:
          regex: (?:(?i)[^?]*(?:(?:/|\x5c|%(?:25)?2f|%(?:25)?5c)(?:\.|%(?:25)?2e){1,2}(?:(?:(?:/|\x5c|%(?:25)?2f|%(?:25)?5c)|(?:;|%(?:25)?3b))[^?]*)?|(?:%00|%(?:3[0-9]|[46][1-9a-f]|[57][0-9a]))[^?]*))(?:\?\C*)?
virtual_hosts:
- domains:
  - '*'
  name: host
  request_headers_to_remove:
  - x-fairlead-upgrade
  - x-fairlead-retry
  - x-envoy-external-address
  routes:
  - direct_response:
      status: 404
    match:
      prefix: /
- domains:
  - blog.example.com
  name: host
  request_headers_to_remove:
  - x-fairlead-upgrade
  - x-fairlead-retry
  - x-envoy-external-address
  routes:
  - direct_response:
      status: 414
    match:
      headers:
      - invert_match: true
        name: x-fairlead-path
        string_match:
          suffix: '#'
      prefix: /
  - match:
      headers:
      - name: :path
        string_match:
          contains: //
      safe_regex:
        regex: .*//.*
    redirect:
      regex_rewrite:
        pattern:
          regex: //+
        substitution: /
      response_code: TEMPORARY_REDIRECT
    typed_per_filter_config:
      merge-slashes:
        '@type': type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthzPerRoute
        check_settings:
          context_extensions:
            merge-slashes: "true"
      rule-sources:
        '@type': type.googleapis.com/envoy.config.route.v3.FilterConfig
        config: {}
  - match:
      safe_regex:
        regex: (?i)(?:/admin).*
    name: prod/allow-list-luaqap66rm
    route:
      cluster: http/prod/shared/30080-78ab59d4f57eb78cdb3ca67820c081ad
      timeout: 0s
    typed_per_filter_config:
      rule-sources:
        '@type': type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBACPerRoute
        rbac:
          rules:
            policies:
              sources:
                permissions:
                - any: true
                principals:
                - remote_ip:
                    address_prefix: 10.0.0.0
                    prefix_len: 8
  - direct_response:
      status: 403
    match:
      safe_regex:
        regex: (?is)(?:(?:(?:;|%3b)[!-.0-~]*)?(?:(?:/|\x5c|%2f|%5c)|\z))+ADMIN.*(?:(?:(?:;|%3b)[!-.0-~]*)?(?:(?:/|\x5c|%2f|%5c)|\z))+
    metadata:
      filter_metadata:
        fairlead:
          reason: denied as another spelling of a restricted path
    name: prod/allow-list-luaqap66rm
  - match:
      prefix: /
    name: prod/public-q7kywrik7m
    route:
      cluster: http/prod/shared/30080-78ab59d4f57eb78cdb3ca67820c081ad
      timeout: 0s
  typed_per_filter_config:
    dot-segments:
      '@type': type.googleapis.com/envoy.config.route.v3.FilterConfig
      config: {}
- domains:
  - shop.example.com
  name: host
  request_headers_to_remove:
  - x-fairlead-upgrade
  - x-fairlead-retry
  - x-envoy-external-address
  routes:
  - direct_response:
      status: 503
    match:
      prefix: /
    name: prod/allow-list-luaqap66rm
  - match:
      prefix: /
    name: prod/public-q7kywrik7m
    route:
      cluster: http/prod/shared/30080-78ab59d4f57eb78cdb3ca67820c081ad
      timeout: 0s
- domains:
  - sso.example.com
  name: host
  request_headers_to_remove:
  - x-fairlead-upgrade
  - x-fairlead-retry
  - x-envoy-external-address
  routes:
  - direct_response:
      status: 503
    match:
      prefix: /
    name: prod/authentication-4gtr6ovnb6
  - match:
      prefix: /
    name: prod/public-q7kywrik7m
    route:
      cluster: http/prod/shared/30080-78ab59d4f57eb78cdb3ca67820c081ad
      timeout: 0s
---
'@type': type.googleapis.com/envoy.config.cluster.v3.Cluster
alt_stat_name: prod
circuit_breakers:
  thresholds:
  - max_connections: 2147483647
    max_pending_requests: 10000
    max_requests: 10000
    max_retries: 10000
common_lb_config:
  healthy_panic_threshold: {}
connect_timeout: 5s
eds_cluster_config:
  eds_config:
    ads: {}
name: http/prod/shared/30080-78ab59d4f57eb78cdb3ca67820c081ad
per_connection_buffer_limit_bytes: 65536
type: EDS
typed_extension_protocol_options:
  envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
    '@type': type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
    common_http_protocol_options:
      idle_timeout: 60s
      max_connection_duration: 2s
      max_headers_count: 256
    explicit_http_config:
      http_protocol_options: {}
    retry_policy:
      host_selection_retry_max_attempts: "100"
      num_retries: 2
      retry_host_predicate:
      - name: envoy.retry_host_predicates.previous_hosts
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate
      retry_on: connect-failure,refused-stream,reset-before-request
upstream_bind_config:
  socket_options:
  - int_value: "32768"
    level: "6"
    name: "25"
upstream_connection_options:
  tcp_keepalive:
    keepalive_interval: 10
    keepalive_probes: 3
    keepalive_time: 30
---
'@type': type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment
cluster_name: http/prod/shared/30080-78ab59d4f57eb78cdb3ca67820c081ad
endpoints:
- lb_endpoints:
  - endpoint:
      address:
        socket_address:
          address: 10.0.0.1
          port_value: 30080
