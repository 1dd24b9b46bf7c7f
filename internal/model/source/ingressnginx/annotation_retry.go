package ingressnginx

import (
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// maxRetries is a limit of the Route schema.
const maxRetries = 10

var retryStatusPattern = regexp.MustCompile(`^http_(403|404|429|500|502|503|504)$`)

// parseRetry reads proxy-next-upstream, which says when to repeat a failed request. It sets a retry policy only to
// turn retries off, or to add statuses or non-idempotent requests. Otherwise, the default retries suffice, and those
// work with every data plane.
func (p *parser) parseRetry() {
	const annotation = "proxy-next-upstream"
	conditions := strings.Fields(p.take(annotation))
	tries := p.takeInt("proxy-next-upstream-tries", intRange{max: math.MaxInt32, fallback: 3})
	if slices.Contains(conditions, "off") {
		p.rule.Retry = &v1alpha1.Retry{}
		return
	}

	retry := &v1alpha1.Retry{IdempotentOnly: true}
	for _, condition := range slices.Compact(slices.Sorted(slices.Values(conditions))) {
		switch {
		case condition == "error" || condition == "timeout" || condition == "invalid_header":
		case condition == "non_idempotent":
			retry.IdempotentOnly = false
		case retryStatusPattern.MatchString(condition):
			status, _ := strconv.ParseInt(strings.TrimPrefix(condition, "http_"), 10, 32) // The pattern allows only numbers.
			retry.StatusCodes = append(retry.StatusCodes, int32(status))
		default:
			p.ignore(annotation, "conditions such as error, timeout and http_502, separated by spaces")
			return
		}
	}
	if retry.IdempotentOnly && len(retry.StatusCodes) == 0 {
		return
	}

	retry.Attempts = maxRetries
	if tries > 0 { // 0 means no limit.
		retry.Attempts = int32(min(tries-1, maxRetries))
	}
	p.rule.Retry = retry
}
