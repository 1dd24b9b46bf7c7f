package envoy

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"

	"fairlead.dev/fairlead/internal/model/lb"
)

// A backend can close an idle connection just as a request arrives. Only an idempotent request may be
// repeated then, but a retry policy that depends on the method would also stop retrying the failed
// connections of a POST. A filter would slow down every request, and a second route for each rule would
// double the tables. Instead, each request gets a list of further retry conditions that starts with its
// method. Copies of the list are truncated so that they end with "reset" only if the method has the length
// of GET, PUT, DELETE or OPTIONS. HEAD is as long as POST. Envoy skips the conditions that it does not know.
// The policy of a rule already includes "reset", and keeps its number of attempts.

// retryCopyHeader holds the list before it is truncated.
const retryCopyHeader = "x-fairlead-retry"

// listRetryConditions returns the extension that sets retryCopyHeader. The hyphens keep a method from
// naming a condition, and disable "reset" unless the list is truncated directly after it.
func listRetryConditions() *corev3.TypedExtensionConfig {
	return earlyMutation("retries", headerMutation(setHeader(retryCopyHeader, "-%REQ(:METHOD)%,reset-")))
}

// retryAfterReset returns the header that extends the retry policy. Envoy does not forward it.
func retryAfterReset() *corev3.HeaderValueOption {
	var copies []string
	for _, method := range []string{http.MethodGet, http.MethodDelete, http.MethodOptions} {
		copies = append(copies, fmt.Sprintf("%%REQ(%s):%d%%", retryCopyHeader, len("-"+method+",reset")))
	}
	return setHeader("x-envoy-retry-on", strings.Join(copies, ","))
}

// refuseMethodSpellings returns a VirtualHost message. Some backends take "delete" for DELETE, which
// would avoid a rule for that method. The message is empty if no rule of the host has a method.
func refuseMethodSpellings(h *lb.Host) []byte {
	if !slices.ContainsFunc(h.Rules, func(r *lb.Rule) bool { return r.Method != "" }) {
		return nil
	}
	hasLowerCase := headerMatcher(":method", regexMatcher(".*[a-z].*"))
	return respondAs(primaryRouteName(h), http.StatusBadRequest, append(hostConditions(h), hasLowerCase)...)
}
