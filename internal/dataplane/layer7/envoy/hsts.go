package envoy

import (
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"

	"fairlead.dev/fairlead/internal/model/lb"
)

// strictTransportSecurity returns a VirtualHost message that sets the header in all responses, or nil.
func strictTransportSecurity(h *lb.Host) []byte {
	if h.HSTS == "" {
		return nil
	}
	header := setHeader("strict-transport-security", escapeFormat(h.HSTS))
	return encode(&routev3.VirtualHost{ResponseHeadersToAdd: []*corev3.HeaderValueOption{header}})
}
