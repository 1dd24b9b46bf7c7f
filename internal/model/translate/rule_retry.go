package translate

import "fairlead.dev/fairlead/internal/model/lb"

// convertRetry converts the settings for repeating a failed request. The CRD validates the attempts and statuses.
func (c *ruleConverter) convertRetry() error {
	in := c.in.Retry
	if in == nil {
		return nil
	}
	c.out.Retry = &lb.Retry{
		Attempts:       int(in.Attempts),
		IdempotentOnly: in.IdempotentOnly,
		Backoff:        firstDuration(0, in.Backoff),
		AttemptTimeout: firstDuration(0, in.AttemptTimeout),
	}
	for _, status := range in.StatusCodes {
		c.out.Retry.Statuses = append(c.out.Retry.Statuses, int(status))
	}
	return nil
}
