package translate

import "fairlead.dev/fairlead/internal/model/lb"

// convertLimits converts the limits for the size and duration of a request. The CRD validates them.
func (c *ruleConverter) convertLimits() error {
	c.out.MaxBodyBytes = c.in.MaxBodyBytes
	c.out.BufferBody = c.in.BufferBody && lb.CanBuffer(c.in.MaxBodyBytes)
	c.out.Timeout = firstDuration(0, c.in.Timeout)
	c.out.IdleTimeout = firstDuration(0, c.in.IdleTimeout)
	return nil
}
