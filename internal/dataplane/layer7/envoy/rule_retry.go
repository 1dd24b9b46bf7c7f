package envoy

import (
	"time"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"fairlead.dev/fairlead/internal/model/lb"
)

// idempotentRetries is the format string for the conditions that extend the default policy.
const idempotentRetries = "%CEL(request.method in ['POST', 'PATCH', 'LOCK'] ? '' : 'reset,retriable-status-codes')%"

// applyRetry makes Envoy repeat a route's failed requests according to the rule's attempts, statuses and
// timeouts. It relies on applyDestination to select clusters without a retry policy, which would replace the
// route's.
func applyRetry(route *routev3.Route, rule *lb.Rule) {
	action := route.GetRoute()
	if action == nil || rule.Retry == nil {
		return
	}

	policy := retryPolicy()
	if rule.Retry.IdempotentOnly {
		route.RequestHeadersToAdd = append(route.RequestHeadersToAdd, setHeader("x-envoy-retry-on", idempotentRetries))
	} else {
		policy.RetryOn = "connect-failure,refused-stream,reset,retriable-status-codes"
	}
	policy.NumRetries = wrapperspb.UInt32(uint32(rule.Retry.Attempts))
	for _, status := range rule.Retry.Statuses {
		policy.RetriableStatusCodes = append(policy.RetriableStatusCodes, uint32(status))
	}
	if rule.Retry.Backoff > 0 {
		policy.RetryBackOff = &routev3.RetryPolicy_RetryBackOff{BaseInterval: durationpb.New(max(rule.Retry.Backoff, time.Millisecond))}
	}
	if rule.Retry.AttemptTimeout > 0 {
		policy.PerTryTimeout = durationpb.New(rule.Retry.AttemptTimeout)
	}
	action.RetryPolicy = policy
}
