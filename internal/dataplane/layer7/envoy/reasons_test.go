package envoy

import (
	"testing"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	datav3 "github.com/envoyproxy/go-control-plane/envoy/data/accesslog/v3"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/telemetry"
)

func loggedResponse(status uint32, details string) *datav3.HTTPAccessLogEntry {
	return &datav3.HTTPAccessLogEntry{
		CommonProperties: &datav3.AccessLogCommon{},
		Response:         &datav3.HTTPResponseProperties{ResponseCode: wrapperspb.UInt32(status), ResponseCodeDetails: details},
	}
}

func TestLogExplainsWhyEnvoyEndedARequest(t *testing.T) {
	type flags = datav3.ResponseFlags
	notConnected := &flags{UpstreamConnectionFailure: true}
	for _, c := range []struct {
		status  uint32
		details string
		flags   *flags
		want    string
	}{
		{413, "via_upstream", nil, ""},
		{413, "request_payload_too_large", nil, layer7.ReasonBodyTooLarge},
		{403, "rbac_access_denied_matched_policy[none]", nil, layer7.ReasonAllowList},
		{403, "rbac_access_denied_matched_policy[sources]", nil, layer7.ReasonDenyList},
		{503, clientLimitDetails, nil, layer7.ReasonClientLimit},
		{414, refusalDetails, &flags{FaultInjected: true}, layer7.ReasonPathTooLong},
		{400, refusalDetails, &flags{FaultInjected: true}, layer7.ReasonUnsafePath},
		{404, "direct_response", nil, layer7.ReasonNoRule},
		{500, "unknown", nil, layer7.ReasonOther},

		{101, "", &flags{DownstreamConnectionTermination: true}, ""},
		{101, "", &flags{StreamIdleTimeout: true}, layer7.ReasonIdleTimeout},
		{0, "", &flags{DownstreamConnectionTermination: true}, layer7.ReasonClientLeft},
		{400, "", &flags{DownstreamProtocolError: true}, layer7.ReasonInvalidRequest},
		{503, "", &flags{NoHealthyUpstream: true}, layer7.ReasonNoHealthyBackend},
		{500, "", &flags{NoClusterFound: true}, layer7.ReasonNoBackend},
		{503, "", &flags{UpstreamOverflow: true}, layer7.ReasonTenantLimit},
		{503, "", &flags{OverloadManager: true}, layer7.ReasonOverload},
		{504, "", &flags{UpstreamRequestTimeout: true}, layer7.ReasonTimeout},
		{502, "", &flags{UpstreamProtocolError: true}, layer7.ReasonInvalidResponse},
		{200, "via_upstream", &flags{UpstreamRemoteReset: true}, layer7.ReasonBackendClosed},

		{503, "Connection_refused", notConnected, layer7.ReasonConnectionRefused},
		{503, "connection_timeout", notConnected, layer7.ReasonConnectTimeout},
		{503, "TLS_error", notConnected, layer7.ReasonBackendTLS},
		{503, "No_route_to_host", notConnected, layer7.ReasonUnreachable},
	} {
		entry := loggedResponse(c.status, c.details)
		entry.CommonProperties.ResponseFlags = c.flags
		expectEqual(t, entry.String(), reasonFor(entry), c.want)
	}
}

func TestLogPrefersTheReasonThatTheProxySupplied(t *testing.T) {
	guarded := loggedResponse(400, "direct_response")
	guarded.CommonProperties.CustomTags = map[string]string{reasonKey: layer7.ReasonUnsafePath}
	expectEqual(t, "route", reasonFor(guarded), layer7.ReasonUnsafePath)

	denied := loggedResponse(401, "ext_authz_denied")
	denied.CommonProperties.Metadata = &corev3.Metadata{
		FilterMetadata: map[string]*structpb.Struct{authenticationNamespace: reasonFields(layer7.ReasonNoPassword)},
	}
	expectEqual(t, "authentication", reasonFor(denied), layer7.ReasonNoPassword)
}

func TestLogTranslatesOnlyEnvoysOwnGRPCStatuses(t *testing.T) {
	for details, want := range map[string]uint32{"ext_authz_denied": 401, "via_upstream": 200} {
		entry := loggedResponse(200, details)
		entry.Response.ResponseHeaders = map[string]string{grpcStatusHeader: "16"}
		expectEqual(t, details, statusOf(entry), want)
	}
	expectEqual(t, "no response", statusOf(loggedResponse(0, "")), telemetry.StatusClientLeft)
}
