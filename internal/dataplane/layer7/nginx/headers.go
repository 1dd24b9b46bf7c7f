package nginx

import (
	"fmt"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
)

// With an absolute URI, nginx routes by the host in the URI, which is $host, and the Host header can name
// another one. $routed_host is the header if they agree, because only that has the client's port.
const headerVariables = `proxy_headers_hash_bucket_size 256;
proxy_headers_hash_max_size 4096;
map $http_host $invalid_host { default 1; "" 0; "~^(?=` + lb.HostLengthPattern + `\z)` +
	lb.HostnamePattern + `\.?` + lb.PortPattern + `\z" 0; }
map "$host $http_host" $routed_host { default $host; "~*^(\S+) \1` + lb.PortPattern + `\z" $http_host; }
map $http_x_request_id $kept_request_id { default $http_x_request_id; "" $request_id; }
map "" $public_port { default ""; }
proxy_set_header Host $routed_host;
`

// headerDirectives returns the nginx directives that set Host and the headers that backends trust
// (lb.ProxyHeaders). They also remove the headers' aliases, so that clients cannot forge them. Each server
// block must set $public_port.
func headerDirectives() string {
	values := map[lb.HeaderValue]string{
		lb.ValueClientAddress:    "$remote_addr",
		lb.ValueHost:             "$routed_host",
		lb.ValuePort:             "$public_port",
		lb.ValueScheme:           "$scheme",
		lb.ValueClaimedAddresses: "$http_x_forwarded_for",
		lb.ValueRequestID:        "$kept_request_id",
	}

	var text strings.Builder
	text.WriteString(headerVariables)
	for _, h := range lb.ProxyHeaders() {
		// An empty value removes the header.
		fmt.Fprintf(&text, "proxy_set_header %s %q;\n", h.Name, values[h.Value])
		for _, alias := range h.Aliases("_") { // nginx itself drops names with dots.
			fmt.Fprintf(&text, "proxy_set_header %s \"\";\n", alias)
		}
	}
	return text.String()
}
