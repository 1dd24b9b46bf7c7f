package envoy

import (
	"slices"
	"testing"

	bootstrapv3 "github.com/envoyproxy/go-control-plane/envoy/config/bootstrap/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
)

// One header without a slot is enough to make Envoy index every request.
func TestHeadersChangedInEveryRequestAreInline(t *testing.T) {
	var config bootstrapv3.Bootstrap
	must(t, protojson.Unmarshal([]byte(`{"inline_headers": `+inlineHeaders()+`}`), &config))
	// Envoy has its own slots for these.
	inline := map[string]bool{"connection": true, "upgrade": true, "x-envoy-retry-on": true, "x-envoy-external-address": true}
	for _, h := range config.InlineHeaders {
		inline[h.InlineHeaderName] = true
	}

	var table routev3.RouteConfiguration
	must(t, proto.Unmarshal(append(tableHeader(&layer7.Listener{}), virtualHost([]string{"*"})...), &table))
	changed := slices.Concat(table.RequestHeadersToRemove, table.VirtualHosts[0].RequestHeadersToRemove)
	for _, option := range table.RequestHeadersToAdd {
		changed = append(changed, option.Header.Key)
	}

	for _, name := range changed {
		if !inline[name] {
			t.Errorf("inlineHeaders lacks %s", name)
		}
	}
}
