package envoy

import (
	"cmp"
	"net/http"
	"regexp"
	"strings"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	datav3 "github.com/envoyproxy/go-control-plane/envoy/data/accesslog/v3"
	metadatav3 "github.com/envoyproxy/go-control-plane/envoy/type/metadata/v3"
	tracingv3 "github.com/envoyproxy/go-control-plane/envoy/type/tracing/v3"
	"google.golang.org/protobuf/types/known/structpb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/telemetry"
)

const (
	// reasonKey is in the metadata of routes, and in that of requests which fail authentication.
	reasonKey = "reason"
	// clientLimitDetails are the response code details of a request that exceeds a client's limits.
	clientLimitDetails = "client_limit"
	// tenantLimitDetails are those of a request whose reservation is refused.
	tenantLimitDetails = "tenant_limit"
	grpcStatusHeader   = "grpc-status"
)

// reasonsByStatus explains the responses of routes without a reason in their metadata. That saves memory
// for the routes that most hosts have.
var reasonsByStatus = map[uint32]string{
	http.StatusTemporaryRedirect:  layer7.ReasonSlashRedirect,
	http.StatusPermanentRedirect:  layer7.ReasonHTTPSRedirect,
	http.StatusBadRequest:         layer7.ReasonInvalidRequest,
	http.StatusNotFound:           layer7.ReasonNoRule,
	http.StatusRequestURITooLong:  layer7.ReasonPathTooLong,
	http.StatusServiceUnavailable: layer7.ReasonNoBackend,
}

// reasonsByDetails explains Envoy's response code details.
var reasonsByDetails = map[string]string{
	"rbac_access_denied_matched_policy[none]":    layer7.ReasonAllowList,
	"rbac_access_denied_matched_policy[sources]": layer7.ReasonDenyList,
	"rbac_access_denied_matched_policy[block]":   layer7.ReasonDenyList,

	"ext_authz_error":   layer7.ReasonAuthenticationBusy,
	"ext_authz_invalid": layer7.ReasonAuthenticatorFailed,
	"cors_response":     layer7.ReasonPreflight,
	"internal_redirect": layer7.ReasonErrorPage,
	"upgrade_failed":    layer7.ReasonInvalidRequest,
	"overload":          layer7.ReasonOverload,
	clientLimitDetails:  layer7.ReasonClientLimit,
	tenantLimitDetails:  layer7.ReasonTenantLimit,
}

func reasonFields(reason string) *structpb.Struct {
	return &structpb.Struct{Fields: map[string]*structpb.Value{reasonKey: structpb.NewStringValue(reason)}}
}

// reasonMetadata returns the metadata for a route that answers requests itself.
func reasonMetadata(reason string) *corev3.Metadata {
	return &corev3.Metadata{FilterMetadata: map[string]*structpb.Struct{metadataNamespace: reasonFields(reason)}}
}

// reasonTag copies reasonMetadata into a log entry.
func reasonTag() *tracingv3.CustomTag {
	return &tracingv3.CustomTag{Tag: reasonKey, Type: &tracingv3.CustomTag_Metadata_{Metadata: &tracingv3.CustomTag_Metadata{
		Kind: &metadatav3.MetadataKind{Kind: &metadatav3.MetadataKind_Route_{Route: &metadatav3.MetadataKind_Route{}}},
		MetadataKey: &metadatav3.MetadataKey{
			Key:  metadataNamespace,
			Path: []*metadatav3.MetadataKey_PathSegment{{Segment: &metadatav3.MetadataKey_PathSegment_Key{Key: reasonKey}}},
		},
	}}}
}

// statusesByGRPCCode reverses the translation that Envoy applies to its own responses for gRPC clients.
var statusesByGRPCCode = map[string]uint32{
	"4":  http.StatusGatewayTimeout,
	"7":  http.StatusForbidden,
	"8":  http.StatusTooManyRequests,
	"12": http.StatusNotFound,
	"13": http.StatusBadRequest,
	"14": http.StatusServiceUnavailable,
	"16": http.StatusUnauthorized,
}

// statusOf returns the value of telemetry.LogEntry.Status.
func statusOf(in *datav3.HTTPAccessLogEntry) uint32 {
	response := in.GetResponse()
	status := cmp.Or(response.GetResponseCode().GetValue(), telemetry.StatusClientLeft)
	if status != http.StatusOK || response.GetResponseCodeDetails() == "via_upstream" {
		return status
	}
	return cmp.Or(statusesByGRPCCode[response.GetResponseHeaders()[grpcStatusHeader]], status)
}

// reasonFor returns the explanation that live access logs show for a request that Envoy answered or ended
// itself, such as "denied by the allow list". It is empty if Envoy did neither.
func reasonFor(in *datav3.HTTPAccessLogEntry) string {
	common := in.GetCommonProperties()
	status := statusOf(in)
	details := in.GetResponse().GetResponseCodeDetails()
	failure := failureReason(common, details)

	switch {
	case status == http.StatusSwitchingProtocols && !common.GetResponseFlags().GetStreamIdleTimeout():
		return "" // A WebSocket normally ends when either side closes the connection.
	case details == "direct_response":
		return cmp.Or(common.GetCustomTags()[reasonKey], reasonsByStatus[status], layer7.ReasonOther)
	case details == refusalDetails:
		return refusalReason(in)
	case details == "ext_authz_denied":
		return common.GetMetadata().GetFilterMetadata()[authenticationNamespace].GetFields()[reasonKey].GetStringValue()
	case failure != "", details == "via_upstream":
		return failure
	case status == http.StatusRequestEntityTooLarge:
		return layer7.ReasonBodyTooLarge
	}
	return cmp.Or(reasonsByDetails[details], layer7.ReasonOther)
}

var validAuthorityRegexp = regexp.MustCompile("^" + validAuthority + "$")

// refusalReason returns the reason that live access logs show for a request that a fault filter has refused: a
// path that is too long, an invalid port in the Host header, or a hidden dot segment. Envoy reports all three
// alike, so it infers the cause from the status and the Host header.
func refusalReason(in *datav3.HTTPAccessLogEntry) string {
	authority := in.GetRequest().GetAuthority()
	switch {
	case statusOf(in) != http.StatusBadRequest:
		return layer7.ReasonPathTooLong
	case strings.Contains(authority, ":") && !validAuthorityRegexp.MatchString(authority):
		return layer7.ReasonInvalidRequest
	}
	return layer7.ReasonUnsafePath
}

// failureReason converts Envoy's response flags to the reason that live access logs show, or to "" if none applies.
func failureReason(common *datav3.AccessLogCommon, details string) string {
	flags := common.GetResponseFlags()
	switch {
	case flags.GetNoHealthyUpstream():
		return layer7.ReasonNoHealthyBackend
	case flags.GetNoClusterFound():
		return layer7.ReasonNoBackend
	case flags.GetUpstreamOverflow():
		return layer7.ReasonTenantLimit
	case flags.GetOverloadManager():
		return layer7.ReasonOverload
	case flags.GetUpstreamConnectionFailure():
		return connectReason(details + common.GetUpstreamTransportFailureReason())
	case flags.GetUpstreamRequestTimeout():
		return layer7.ReasonTimeout
	case flags.GetStreamIdleTimeout():
		return layer7.ReasonIdleTimeout
	case flags.GetUpstreamProtocolError():
		return layer7.ReasonInvalidResponse
	case flags.GetUpstreamConnectionTermination(), flags.GetUpstreamRemoteReset():
		return layer7.ReasonBackendClosed
	case flags.GetDownstreamProtocolError():
		return layer7.ReasonInvalidRequest
	case flags.GetDownstreamConnectionTermination(), flags.GetDownstreamRemoteReset():
		return layer7.ReasonClientLeft
	}
	return ""
}

// connectReason returns the reason that live access logs show for a failed connection to a backend. It searches
// Envoy's description of the failure, because Envoy has no code for the cause.
func connectReason(description string) string {
	switch {
	case strings.Contains(description, "refused"):
		return layer7.ReasonConnectionRefused
	case strings.Contains(description, "timeout"):
		return layer7.ReasonConnectTimeout
	case strings.Contains(description, "TLS"):
		return layer7.ReasonBackendTLS
	}
	return layer7.ReasonUnreachable
}
