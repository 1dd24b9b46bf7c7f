package envoy

import (
	"net/http"

	accesslogv3 "github.com/envoyproxy/go-control-plane/envoy/config/accesslog/v3"
	hcmv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// reportBadGateway answers with status 502 instead of 503 if the connection to a backend fails (UF), ends
// (UC) or is reset (UR). Status 503 remains for backends without endpoints, and for quotas.
func reportBadGateway() *hcmv3.ResponseMapper {
	return &hcmv3.ResponseMapper{
		Filter:     hasAnyFlag("UF", "UC", "UR"),
		StatusCode: wrapperspb.UInt32(http.StatusBadGateway),
	}
}

func hasAnyFlag(flags ...string) *accesslogv3.AccessLogFilter {
	return &accesslogv3.AccessLogFilter{FilterSpecifier: &accesslogv3.AccessLogFilter_ResponseFlagFilter{
		ResponseFlagFilter: &accesslogv3.ResponseFlagFilter{Flags: flags},
	}}
}
