package envoy

import (
	"net/http"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	luav3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/lua/v3"
	"google.golang.org/protobuf/types/known/anypb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
)

// A host can move to another address, and clients resolve its name only for a new connection. With TLS,
// they get status 421, or their filter chain drains. Without TLS, the response has to end the connection.

const reconnectScript = `function envoy_on_request(request) request:streamInfo():drainConnectionUponCompletion() end`

// reconnectFilter adds "Connection: close" or GOAWAY to a response. Envoy removes that header if a route
// sets it.
var reconnectFilter = httpFilter{
	name: "reconnect",
	config: &luav3.Lua{DefaultSourceCode: &corev3.DataSource{
		Specifier: &corev3.DataSource_InlineString{InlineString: reconnectScript},
	}},
}

// usesReconnectFilter limits the filter to the hub's own listeners, because it takes 100 KiB for each
// worker thread. A tenant's own address moves with the tenant.
func usesReconnectFilter(l *layer7.Listener) bool { return l.Shared && !l.TLS }

// unknownHost returns a VirtualHost message that answers the requests for hosts that a listener without
// TLS does not have.
func unknownHost(l *layer7.Listener) []byte {
	route := responseRoute("", http.StatusNotFound)
	if usesReconnectFilter(l) {
		reconnectFilter.enable(route, &routev3.FilterConfig{Config: &anypb.Any{}}) // It has no settings.
	}
	return encode(&routev3.VirtualHost{Routes: []*routev3.Route{route}})
}
