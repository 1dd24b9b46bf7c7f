package envoy

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
)

// validationTable is a route table that receives no traffic. Envoy's answer to an update of it tells
// whether rules are valid, without any risk to the tables in use.
const validationTable = "validation"

const (
	// memoryLimitKey is the runtime key with Envoy's memory limit in bytes.
	memoryLimitKey = "fairlead.memory_limit"
	// defaultMemoryLimit applies to an Envoy that was started without MemoryLimitOption.
	defaultMemoryLimit = 2 << 30
)

// MemoryLimitOption returns the value of --config-yaml that tells an Envoy without a Supervisor its memory limit.
func MemoryLimitOption(bytes string) string { return "{" + memoryLimitField(bytes) + "}" }

func memoryLimitField(bytes string) string {
	return fmt.Sprintf("layered_runtime: {layers: [{name: memory, static_layer: {%s: %s}}]}", memoryLimitKey, bytes)
}

// Bootstrap returns Envoy's static configuration, which is both JSON and YAML.
func Bootstrap(socketDir string) []byte {
	path := func(name string) []byte {
		quoted, _ := json.Marshal(filepath.Join(socketDir, name))
		return quoted
	}
	return fmt.Appendf(nil, bootstrap, path(adminSocket), path(xdsSocket), validationTable,
		memoryLimitKey, int64(defaultMemoryLimit), layer7.MaxConnections, inlineHeaders(), latencyBuckets(), idleSwitchKey, memorySwitchKey)
}

// inlineHeaders returns a JSON list of the headers that Envoy changes in every request. Envoy reserves
// a slot for each of them. To find any other header, it first builds an index of the whole request,
// which costs about 3% of the throughput.
func inlineHeaders() string {
	names := []string{pathCopyHeader, retryCopyHeader, upgradeCopyHeader}
	for _, h := range namedProxyHeaders() {
		names = append(names, h.Name)
	}

	var entries []string
	for _, name := range names {
		entries = append(entries, fmt.Sprintf(`    {"inline_header_name": %q, "inline_header_type": "REQUEST_HEADER"}`, name))
	}
	return "[\n" + strings.Join(entries, ",\n") + "\n  ]"
}

// Envoy's default statistics take more memory than the configuration itself. The default limit for
// regular expressions is too low for a wildcard of a long hostname.
//
// Each flush merges all histograms, so the frequent reads of the statistics must not cause one. Every
// worker has its own copies, which therefore start with few bins.
//
// As its heap grows, Envoy first resets the complete HTTP/2 responses that clients do not read, which the
// proxy cannot see. That timeout is short, because clients can make the heap hold all that Envoy copies during it.
// Envoy then closes idle connections and the streams with the largest buffers, and
// only then refuses work. Refused HTTP/2 requests also hold memory until their clients read the responses, so
// Envoy finally closes the HTTP/2 connections that send more. The last threshold leaves room for memory outside
// the heap. A connection with many HTTP/2 requests takes turns with the others.
//
// Free parts of the heap count toward the memory limit, and sockets cannot use them. By default, they would
// return to the system only while the heap is large.
//
// All tenants share the cluster of the proxy for authentication, so the proxy limits each one instead.
// While the proxy is down, max_retries bounds the requests that wait for it, and so their memory.
// Clients that end many requests at once must not trigger the flood protection of its connections. Compressing
// headers on a local socket would only cost time.
const bootstrap = `{
  "node": {"id": "fairlead", "cluster": "fairlead"},
  "admin": {"address": {"pipe": {"path": %s, "mode": 432}}, "ignore_global_conn_limit": true},
  "dynamic_resources": {
    "ads_config": {
      "api_type": "DELTA_GRPC",
      "set_node_on_first_message_only": true,
      "grpc_services": [{"envoy_grpc": {
        "cluster_name": "fairlead.xds",
        "retry_policy": {"retry_back_off": {"base_interval": "0.1s", "max_interval": "1s"}}
      }}]
    },
    "cds_config": {"ads": {}, "initial_fetch_timeout": "0s"},
    "lds_config": {"ads": {}, "initial_fetch_timeout": "0s"}
  },
  "static_resources": {
    "clusters": [{
      "name": "fairlead.xds",
      "circuit_breakers": {"thresholds": [
        {"max_connections": 1000000, "max_pending_requests": 1000000, "max_requests": 1000000, "max_retries": 10000}
      ]},
      "load_assignment": {
        "cluster_name": "fairlead.xds",
        "endpoints": [{"lb_endpoints": [{"endpoint": {"address": {"pipe": {"path": %s}}}}]}]
      },
      "typed_extension_protocol_options": {"envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
        "@type": "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
        "explicit_http_config": {"http2_protocol_options": {
          "max_outbound_frames": 1000000, "max_outbound_control_frames": 1000000, "enable_huffman_encoding": false
        }}
      }}
    }],
    "listeners": [{
      "name": %[3]q,
      "address": {"socket_address": {"address": "127.0.0.1", "port_value": 1}},
      "bind_to_port": false,
      "filter_chains": [{"filters": [{"name": "http", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
        "stat_prefix": %[3]q,
        "rds": {"route_config_name": %[3]q, "config_source": {"ads": {}, "initial_fetch_timeout": "0s"}},
        "http_filters": [{"name": "router", "typed_config": {
          "@type": "type.googleapis.com/envoy.extensions.filters.http.router.v3.Router"
        }}]
      }}]}]
    }]
  },
  "inline_headers": %[7]s,
  "memory_allocator_manager": {"bytes_to_release": 268435456, "memory_release_interval": "1s"},
  "cluster_manager": {"enable_deferred_cluster_creation": true},
  "deferred_stat_options": {"enable_deferred_creation_stats": true},
  "stats_flush_interval": "1s",
  "stats_eviction_interval": "900s",
  "stats_config": {"histogram_bucket_settings": [
    {"match": {"prefix": "route."}, "bins": 4, "buckets": %[8]s}
  ], "stats_matcher": {"inclusion_list": {"patterns": [
    {"prefix": "route."},
    {"prefix": "tcp.route/"},
    {"prefix": "server."},
    {"prefix": "listener_manager."},
    {"prefix": "cluster_manager."},
    {"suffix": ".ejections_active"},
    {"suffix": ".downstream_pre_cx_active"},
    {"suffix": ".downstream_cx_active"},
    {"suffix": ".upstream_cx_active"},
    {"suffix": ".upstream_rq_active"},
    {"suffix": ".upstream_rq_pending_active"},
    {"suffix": ".upstream_rq_active_overflow"},
    {"suffix": ".upstream_rq_pending_overflow"},
    {"suffix": ".rate_limited"},
    {"prefix": "overload."}
  ]}}},
  "watchdogs": {"main_thread_watchdog": {"kill_timeout": "600s"}, "worker_watchdog": {"kill_timeout": "600s"}},
  "overload_manager": {
    "refresh_interval": "0.1s",
    "buffer_factory_config": {"minimum_account_to_track_power_of_two": 16},
    "resource_monitors": [
      {"name": "heap", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.resource_monitors.fixed_heap.v3.FixedHeapConfig",
        "max_heap_size_bytes_runtime": {"runtime_key": %[4]q, "default_value": %[5]d}
      }},
      {"name": "idle_switch", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.resource_monitors.fixed_heap.v3.FixedHeapConfig",
        "max_heap_size_bytes_runtime": {"runtime_key": %[9]q, "default_value": 1000000000000000}
      }},
      {"name": "memory_switch", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.resource_monitors.fixed_heap.v3.FixedHeapConfig",
        "max_heap_size_bytes_runtime": {"runtime_key": %[10]q, "default_value": 1000000000000000}
      }},
      {"name": "envoy.resource_monitors.global_downstream_max_connections", "typed_config": {
        "@type": "type.googleapis.com/envoy.extensions.resource_monitors.downstream_connections.v3.DownstreamConnectionsConfig",
        "max_active_downstream_connections": %[6]d
      }}
    ],
    "actions": [
      {"name": "envoy.overload_actions.shrink_heap", "triggers": [{"name": "heap", "threshold": {"value": 0.6}}]},
      {
        "name": "envoy.overload_actions.reduce_timeouts",
        "triggers": [
          {"name": "heap", "scaled": {"scaling_threshold": 0.6, "saturation_threshold": 0.75}},
          {"name": "memory_switch", "threshold": {"value": 1}}
        ],
        "typed_config": {
          "@type": "type.googleapis.com/envoy.config.overload.v3.ScaleTimersOverloadActionConfig",
          "timer_scale_factors": [
            {"timer": "HTTP_DOWNSTREAM_STREAM_IDLE", "min_timeout": "10s"},
            {"timer": "TRANSPORT_SOCKET_CONNECT", "min_timeout": "2s"}
          ]
        }
      },
      {
        "name": "fairlead.reset_unread_responses",
        "triggers": [{"name": "heap", "threshold": {"value": 0.5}}],
        "typed_config": {
          "@type": "type.googleapis.com/envoy.config.overload.v3.ScaleTimersOverloadActionConfig",
          "timer_scale_factors": [{"timer": "HTTP_DOWNSTREAM_STREAM_FLUSH", "min_timeout": "0.5s"}]
        }
      },
      {
        "name": "fairlead.close_idle_connections",
        "triggers": [
          {"name": "heap", "scaled": {"scaling_threshold": 0.6, "saturation_threshold": 0.75}},
          {"name": "idle_switch", "threshold": {"value": 1}}
        ],
        "typed_config": {
          "@type": "type.googleapis.com/envoy.config.overload.v3.ScaleTimersOverloadActionConfig",
          "timer_scale_factors": [{"timer": "HTTP_DOWNSTREAM_CONNECTION_IDLE", "min_timeout": "2s"}]
        }
      },
      {
        "name": "envoy.overload_actions.reset_high_memory_stream",
        "triggers": [{"name": "heap", "scaled": {"scaling_threshold": 0.65, "saturation_threshold": 0.8}}]
      },
      {"name": "envoy.overload_actions.disable_http_keepalive", "triggers": [{"name": "heap", "threshold": {"value": 0.78}}]},
      {"name": "envoy.overload_actions.stop_accepting_requests", "triggers": [
        {"name": "heap", "threshold": {"value": 0.82}},
        {"name": "memory_switch", "threshold": {"value": 1}}
      ]},
      {"name": "envoy.overload_actions.stop_accepting_connections", "triggers": [{"name": "heap", "threshold": {"value": 0.85}}]}
    ],
    "loadshed_points": [
      {"name": "envoy.load_shed_points.http2_server_go_away_and_close_on_dispatch", "triggers": [{"name": "heap", "threshold": {"value": 0.88}}]}
    ]
  },
  "layered_runtime": {"layers": [
    {"name": "static", "static_layer": {
      "re2.max_program_size.error_level": 1000,
      "http.max_requests_per_io_cycle": 4
    }},
    {"name": "admin", "admin_layer": {}}
  ]}
}
`
