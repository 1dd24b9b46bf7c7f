package envoy

import (
	"encoding/json"
	"strings"
	"time"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	extprocv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_proc/v3"
	filterchainv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/filter_chain/v3"
	procv3 "github.com/envoyproxy/go-control-plane/envoy/service/ext_proc/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/model/lb"
)

// The proxy rewrites the headers. A Lua filter would take 100 KiB for each route and worker thread, and a
// format string cannot change several cookies.

// These name the values that Envoy sends to the proxy.
const (
	rewritesKey = "fairlead-rewrites"
	// A client or tenant chooses these values, so they are in the message. See maxMetadataBytes.
	schemeAttribute    = "request.headers['x-forwarded-proto']"
	hostAttribute      = "request.headers['x-forwarded-host']"
	attributeNamespace = "envoy.filters.http.ext_proc"
)

// rewritesProcessor names the entry in the list of responseRewritesFilter that asks the proxy.
const rewritesProcessor = "rewrites"

// responseRewritesFilter must follow sessionFilter, so that it does not see that filter's cookie.
var responseRewritesFilter = httpFilter{name: "response-rewrites", config: &filterchainv3.FilterChainConfig{}}

// applyResponseRewrites makes Envoy send a response's Location and Set-Cookie headers to the proxy, which rewrites
// them in rewriteResponse. If the proxy is down, the response passes unchanged.
func applyResponseRewrites(route *routev3.Route, rule *lb.Rule) {
	if len(rule.ResponseRewrites) == 0 || route.GetRoute() == nil {
		return
	}

	processor := &extprocv3.ExternalProcessor{
		GrpcService: &corev3.GrpcService{
			TargetSpecifier: proxyService(),
			InitialMetadata: []*corev3.HeaderValue{
				{Key: rewritesKey, Value: escapeFormat(toJSON(rule.ResponseRewrites))},
			},
		},
		ResponseAttributes: []string{schemeAttribute, hostAttribute},
		FailureModeAllow:   true,
		MessageTimeout:     durationpb.New(5 * time.Second),
		ProcessingMode: &extprocv3.ProcessingMode{
			RequestHeaderMode:  extprocv3.ProcessingMode_SKIP,
			ResponseHeaderMode: extprocv3.ProcessingMode_SEND,
		},
		ForwardRules: &extprocv3.HeaderForwardingRules{
			AllowedHeaders: &matcherv3.ListStringMatcher{Patterns: []*matcherv3.StringMatcher{exactMatcher("location"), exactMatcher("set-cookie")}},
		},
	}
	setResponseFilters(route, []*corev3.TypedExtensionConfig{{Name: rewritesProcessor, TypedConfig: pack(processor)}})
}

// rewriteResponse handles Envoy's call for one response of a rule with ResponseRewrites. It returns new Location and
// Set-Cookie headers, for example to replace a backend's internal name with the public one.
func rewriteResponse(stream procv3.ExternalProcessor_ProcessServer) error {
	var rewriter lb.ResponseRewriter
	settings := strings.Join(metadata.ValueFromIncomingContext(stream.Context(), rewritesKey), "")
	if err := json.Unmarshal([]byte(settings), &rewriter.Rewrites); err != nil {
		return err
	}
	request, err := stream.Recv()
	if err != nil {
		return err
	}

	attributes := request.GetAttributes()[attributeNamespace].GetFields()
	rewriter.Scheme = attributes[schemeAttribute].GetStringValue()
	rewriter.Host = attributes[hostAttribute].GetStringValue()

	answer := &procv3.HeadersResponse{}
	// Only a forwarded request has X-Forwarded-Host. A redirect to a sign-in page is not the backend's.
	if rewriter.Host != "" && max(len(rewriter.Host), len(rewriter.Scheme)) <= lb.MaxShortValueBytes {
		headers := request.GetResponseHeaders().GetHeaders().GetHeaders()
		answer.Response = &procv3.CommonResponse{HeaderMutation: rewriteHeaders(rewriter, headers)}
	}
	return stream.Send(&procv3.ProcessingResponse{Response: &procv3.ProcessingResponse_ResponseHeaders{ResponseHeaders: answer}})
}

// rewriteHeaders returns the change that replaces a response's Location and Set-Cookie headers with their rewritten
// values.
func rewriteHeaders(rewriter lb.ResponseRewriter, headers []*corev3.HeaderValue) *procv3.HeaderMutation {
	mutation := &procv3.HeaderMutation{RemoveHeaders: []string{"location", "set-cookie"}}
	for _, h := range headers {
		rewrite := rewriter.Cookie
		if h.Key == "location" {
			rewrite = rewriter.Location
		}
		mutation.SetHeaders = append(mutation.SetHeaders, &corev3.HeaderValueOption{
			Header: &corev3.HeaderValue{Key: h.Key, RawValue: []byte(rewrite(string(h.RawValue)))},
			Append: wrapperspb.Bool(true), //nolint:staticcheck // This filter does not read AppendAction.
		})
	}
	return mutation
}
