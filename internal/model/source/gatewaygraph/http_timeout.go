package gatewaygraph

import (
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// maxTimeout is the longest timeout that the hub accepts.
const maxTimeout = 720 * time.Hour

// setTimeout applies the shorter of the two timeouts, where 0s means none. Without retries,
// both limit the same time. in may be nil.
func setTimeout(rule *v1alpha1.RouteRule, in *gwv1.HTTPRouteTimeouts) error {
	if in == nil {
		return nil
	}
	for _, text := range []*gwv1.Duration{in.Request, in.BackendRequest} {
		limit, err := time.ParseDuration(string(ptr.Deref(text, "0s")))
		if err != nil {
			return err
		}
		if limit > 0 && (rule.Timeout == nil || limit < rule.Timeout.Duration) {
			rule.Timeout = &metav1.Duration{Duration: min(limit, maxTimeout)}
		}
	}
	return nil
}
