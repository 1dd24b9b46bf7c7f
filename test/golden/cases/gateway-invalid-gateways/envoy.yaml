'@type': type.googleapis.com/envoy.config.listener.v3.Listener
address:
  socket_address:
    address: 192.0.2.1
    port_value: 80
filter_chains:
- filters:
  - name: http
    typed_config:
      '@type': type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
      common_http_protocol_options:
        idle_timeout: 300s
      http_filters:
      - disabled: true
        name: listener-sources
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
      - disabled: true
        name: rule-sources
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
      - disabled: true
        name: cors
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.cors.v3.Cors
      - disabled: true
        name: body-limit
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.filter_chain.v3.FilterChainConfig
      - name: router
        typed_config:
          '@type': type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
          suppress_envoy_headers: true
      http_protocol_options:
        accept_http_10: true
      http2_protocol_options:
        initial_connection_window_size: 4194304
        initial_stream_window_size: 1048576
        max_concurrent_streams: 128
      merge_slashes: true
      normalize_path: true
      rds:
        config_source:
          ads: {}
          initial_fetch_timeout: 0s
        route_config_name: 192.0.2.1:80
      request_headers_timeout: 30s
      server_header_transformation: PASS_THROUGH
      skip_xff_append: true
      stat_prefix: http
      stream_idle_timeout: 3600s
      upgrade_configs:
      - filters:
        - disabled: true
          name: listener-sources
          typed_config:
            '@type': type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
        - disabled: true
          name: rule-sources
          typed_config:
            '@type': type.googleapis.com/envoy.extensions.filters.http.rbac.v3.RBAC
        - disabled: true
          name: cors
          typed_config:
            '@type': type.googleapis.com/envoy.extensions.filters.http.cors.v3.Cors
        - name: router
          typed_config:
            '@type': type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
            suppress_envoy_headers: true
        upgrade_type: websocket
      use_remote_address: true
name: 192.0.2.1:80
---
'@type': type.googleapis.com/envoy.config.route.v3.RouteConfiguration
ignore_port_in_host_matching: true
name: 192.0.2.1:80
request_headers_to_add:
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-forwarded-for
    value: '%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%'
- append_action: OVERWRITE_IF_EXISTS_OR_ADD
  header:
    key: x-forwarded-host
    value: '%REQ(:AUTHORITY)%'
request_headers_to_remove:
- forwarded
virtual_hosts:
- domains:
  - '*'
  name: host
  routes:
  - direct_response:
      status: 404
    match:
      prefix: /
