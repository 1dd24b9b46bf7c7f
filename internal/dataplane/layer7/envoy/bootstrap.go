package envoy

import (
	"encoding/json"
	"fmt"
	"path/filepath"
)

// validationTable is a route table that receives no traffic. Envoy's answer to an update of it tells
// whether rules are valid, without any risk to the tables in use.
const validationTable = "validation"

// Bootstrap returns Envoy's static configuration, which is both JSON and YAML.
func Bootstrap(socketDir string) []byte {
	path := func(name string) []byte {
		quoted, _ := json.Marshal(filepath.Join(socketDir, name))
		return quoted
	}
	return fmt.Appendf(nil, bootstrap, path(adminSocket), path(xdsSocket), validationTable)
}

// Envoy's default statistics take more memory than the configuration itself. The default limit for
// regular expressions is too low for a wildcard of a long hostname.
const bootstrap = `{
  "node": {"id": "fairlead", "cluster": "fairlead"},
  "admin": {"address": {"pipe": {"path": %s, "mode": 432}}},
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
      "load_assignment": {
        "cluster_name": "fairlead.xds",
        "endpoints": [{"lb_endpoints": [{"endpoint": {"address": {"pipe": {"path": %s}}}}]}]
      },
      "typed_extension_protocol_options": {"envoy.extensions.upstreams.http.v3.HttpProtocolOptions": {
        "@type": "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
        "explicit_http_config": {"http2_protocol_options": {}}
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
  "cluster_manager": {"enable_deferred_cluster_creation": true},
  "deferred_stat_options": {"enable_deferred_creation_stats": true},
  "stats_flush_on_admin": true,
  "stats_config": {"stats_matcher": {"inclusion_list": {"patterns": [
    {"prefix": "server."},
    {"prefix": "listener_manager."},
    {"prefix": "cluster_manager."},
    {"suffix": "xx"}
  ]}}},
  "layered_runtime": {"layers": [{"name": "static", "static_layer": {
    "re2.max_program_size.error_level": 1000
  }}]}
}
`
