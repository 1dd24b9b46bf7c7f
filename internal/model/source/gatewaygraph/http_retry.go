package gatewaygraph

import (
	"fmt"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// These are the limits of a Retry in the hub.
const (
	maxRetryAttempts = 10
	maxRetryCodes    = 32
)

// setRetryAndTimeouts converts the retry and timeouts of a rule. With retries, timeouts.request limits all
// attempts together, and timeouts.backendRequest each of them.
func setRetryAndTimeouts(rule *v1alpha1.RouteRule, in gwv1.HTTPRouteRule) error {
	if in.Retry == nil {
		return setTimeout(rule, in.Timeouts)
	}

	// Gateway API defines the attempts as a maximum, so a lower limit still satisfies the rule.
	attempts := min(ptr.Deref(in.Retry.Attempts, 1), maxRetryAttempts)
	if len(in.Retry.Codes) > maxRetryCodes {
		return fmt.Errorf("retry.codes can have at most %d entries; remove some", maxRetryCodes)
	}
	retry := &v1alpha1.Retry{Attempts: int32(max(0, attempts))}
	for _, code := range in.Retry.Codes {
		if code < 400 || code > 599 {
			return fmt.Errorf("retry.codes has %d, which is not between 400 and 599; remove it", code)
		}
		retry.StatusCodes = append(retry.StatusCodes, int32(code))
	}

	timeouts := ptr.Deref(in.Timeouts, gwv1.HTTPRouteTimeouts{})
	var backoffErr, attemptErr, requestErr error
	retry.Backoff, backoffErr = optionalDuration(in.Retry.Backoff)
	retry.AttemptTimeout, attemptErr = optionalDuration(timeouts.BackendRequest)
	rule.Timeout, requestErr = optionalDuration(timeouts.Request)
	rule.Retry = retry
	return firstError(backoffErr, attemptErr, requestErr)
}

// optionalDuration returns nil if text is nil or 0s, and at most maxTimeout.
func optionalDuration(text *gwv1.Duration) (*metav1.Duration, error) {
	duration, err := time.ParseDuration(string(ptr.Deref(text, "0s")))
	if err != nil || duration <= 0 {
		return nil, err
	}
	return &metav1.Duration{Duration: min(duration, maxTimeout)}, nil
}
