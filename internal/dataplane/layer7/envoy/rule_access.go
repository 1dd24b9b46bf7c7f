package envoy

import (
	"encoding/json"
	"time"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	extauthzv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_authz/v3"
	extprocv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/ext_proc/v3"
	filterchainv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/filter_chain/v3"
	matcherv3 "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/dataplane/layer7/access"
	"fairlead.dev/fairlead/internal/model/lb"
)

// Envoy asks the proxy about the requests of the rules with authentication or client limits. Each question
// includes the rule's settings, so the answer is right even while the two have different configurations.

const (
	// authenticationNamespace holds the metadata that the proxy returns to authenticationFilter and passwordFilter.
	authenticationNamespace = "envoy.filters.http.ext_authz"
	// userFormat is the Envoy format string for the user of basic authentication.
	userFormat = "%DYNAMIC_METADATA(" + authenticationNamespace + ":" + userKey + ")%"
	userKey    = "user"

	// These name the values that Envoy sends to the proxy.
	policyKey = "policy"
	limitsKey = "fairlead-limits"
	clientKey = "fairlead-client"
)

// authenticationService returns the settings with which Envoy calls the proxy to authenticate a request. Its
// retries make requests wait while the proxy restarts. They end after about 90 seconds, which covers a slow
// replacement of the proxy's Pod. Each pause is random, and lasts half of its limit on average.
func authenticationService(retryOn string) *corev3.GrpcService {
	return &corev3.GrpcService{
		TargetSpecifier: proxyService(),
		Timeout:         durationpb.New(access.Timeout + 95*time.Second),
		// Envoy would otherwise use MaxInterval as the timeout of each attempt.
		InitialMetadata: []*corev3.HeaderValue{{Key: "x-envoy-upstream-rq-per-try-timeout-ms", Value: "0"}},
		RetryPolicy: &corev3.RetryPolicy{
			RetryOn:    retryOn,
			NumRetries: wrapperspb.UInt32(184),
			RetryBackOff: &corev3.BackoffStrategy{
				BaseInterval: durationpb.New(100 * time.Millisecond),
				MaxInterval:  durationpb.New(time.Second),
			},
		},
	}
}

// newAuthentication returns a filter that answers with status 503 if it gets no answer from the proxy.
func newAuthentication(retryOn string) *extauthzv3.ExtAuthz {
	return &extauthzv3.ExtAuthz{
		Services:            &extauthzv3.ExtAuthz_GrpcService{GrpcService: authenticationService(retryOn)},
		TransportApiVersion: corev3.ApiVersion_V3,
		StatusOnError:       &typev3.HttpStatus{Code: typev3.StatusCode_ServiceUnavailable},
		EncodeRawHeaders:    true,
		ValidateMutations:   true,
	}
}

// authenticationFilter is for the rules with an authenticator, which may need any part of a request.
var authenticationFilter = func() httpFilter {
	config := newAuthentication(notReceived)
	// A route replaces or disables this, but Envoy always takes PackAsBytes from here.
	config.WithRequestBody = &extauthzv3.BufferSettings{MaxRequestBytes: 1, AllowPartialMessage: true, PackAsBytes: true}
	return httpFilter{name: "authentication", config: config}
}()

// passwordFilter is for the other rules. It is a filter of its own, because a route cannot choose the headers that Envoy
// sends. Its checks reach no authenticator, so Envoy can repeat them if the proxy crashes.
var passwordFilter = func() httpFilter {
	config := newAuthentication(notReceived + ",reset")
	config.AllowedHeaders = &matcherv3.ListStringMatcher{Patterns: []*matcherv3.StringMatcher{exactMatcher("authorization")}}
	return httpFilter{name: "password", config: config}
}()

// clientLimitsFilter runs a filter that the route supplies, which is too large for every TLS host to have.
var clientLimitsFilter = httpFilter{name: "client-limits", config: &filterchainv3.FilterChainConfig{}}

func proxyService() *corev3.GrpcService_EnvoyGrpc_ {
	return &corev3.GrpcService_EnvoyGrpc_{EnvoyGrpc: &corev3.GrpcService_EnvoyGrpc{ClusterName: "fairlead.xds", SkipEnvoyHeaders: true}}
}

// onlyRedirectsToHTTPS is true for the routes on which clients must not be asked for credentials.
func onlyRedirectsToHTTPS(route *routev3.Route, rule *lb.Rule) bool {
	return rule.RedirectToHTTPS && route.GetRedirect() != nil
}

// applyPassword also covers a rule that admits only the clients in its source ranges, with SatisfyAny.
func applyPassword(route *routev3.Route, rule *lb.Rule) {
	if rule.Authenticates() && rule.ExternalAuth == nil && !onlyRedirectsToHTTPS(route, rule) {
		passwordFilter.enable(route, authenticationSettings(rule, nil))
	}
}

// applyAuthentication makes Envoy ask the proxy about each request to a rule with an external authenticator. If the
// authenticator wants the request's body, Envoy buffers and sends it too.
func applyAuthentication(route *routev3.Route, rule *lb.Rule) {
	auth := rule.ExternalAuth
	if auth == nil || onlyRedirectsToHTTPS(route, rule) {
		return
	}

	var body *extauthzv3.BufferSettings
	if auth.MaxBodyBytes > 0 {
		// Envoy must ask early only if the proxy can see that the body is too large. It counts the bytes that a
		// previous filter has buffered twice. Without AllowPartialMessage, large requests would stall there.
		body = &extauthzv3.BufferSettings{MaxRequestBytes: 2 * (uint32(auth.MaxBodyBytes) + 1), AllowPartialMessage: true}
	}
	authenticationFilter.enable(route, authenticationSettings(rule, body))
}

// authenticationSettings takes nil if the proxy needs no body.
func authenticationSettings(rule *lb.Rule, body *extauthzv3.BufferSettings) *extauthzv3.ExtAuthzPerRoute {
	settings := &extauthzv3.CheckSettings{
		ContextExtensions:           map[string]string{policyKey: toJSON(access.PolicyOf(rule))},
		WithRequestBody:             body,
		DisableRequestBodyBuffering: body == nil,
	}
	return &extauthzv3.ExtAuthzPerRoute{Override: &extauthzv3.ExtAuthzPerRoute_CheckSettings{CheckSettings: settings}}
}

// applyClientLimits makes Envoy ask the proxy whether a request is within the rule's rate and concurrency limits for
// its client. The limits travel as metadata of the call. If the proxy is down, Envoy serves the request.
func applyClientLimits(route *routev3.Route, rule *lb.Rule) {
	if rule.ClientLimits == nil || onlyRedirectsToHTTPS(route, rule) {
		return
	}

	limits := access.LimitsOf(rule)
	processor := &extprocv3.ExternalProcessor{
		GrpcService: &corev3.GrpcService{
			TargetSpecifier: proxyService(),
			InitialMetadata: []*corev3.HeaderValue{
				{Key: limitsKey, Value: escapeFormat(toJSON(limits))},
				{Key: clientKey, Value: "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%"},
				{Key: listenerKey, Value: "%DOWNSTREAM_DIRECT_LOCAL_ADDRESS%"},
			},
		},
		// Otherwise a restart of the proxy would end the requests and WebSockets in progress.
		FailureModeAllow: true,
		MessageTimeout:   durationpb.New(5 * time.Second),
		ProcessingMode:   &extprocv3.ProcessingMode{ResponseHeaderMode: extprocv3.ProcessingMode_SKIP},
		ForwardRules: &extprocv3.HeaderForwardingRules{
			AllowedHeaders: &matcherv3.ListStringMatcher{Patterns: []*matcherv3.StringMatcher{
				exactMatcher(":method"), exactMatcher(":authority"), exactMatcher(":path"),
			}},
		},
	}
	if limits.ConcurrentRequests > 0 {
		// Waiting for trailers keeps the stream to the proxy open until the response ends.
		processor.ProcessingMode.ResponseTrailerMode = extprocv3.ProcessingMode_SEND
	}
	clientLimitsFilter.enable(route, &filterchainv3.FilterChainConfigPerRoute{FilterChain: &filterchainv3.FilterChain{
		Filters: []*corev3.TypedExtensionConfig{{Name: "limits", TypedConfig: pack(processor)}},
	}})
}

func toJSON(settings any) string {
	text, _ := json.Marshal(settings) // The settings have only strings, numbers and prefixes.
	return string(text)
}
