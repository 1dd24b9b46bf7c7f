package translate

import (
	"errors"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// convertErrorPages converts the setting that replaces error responses with pages from another backend. It ignores
// the setting if that backend is unavailable. The CRD validates the statuses.
func (c *ruleConverter) convertErrorPages() error {
	in := c.in.ErrorPages
	if in == nil || len(in.StatusCodes) == 0 {
		return nil
	}
	// The data plane routes the request for a page by its Host header, which could then name another host.
	if c.in.RewriteHostname != "" {
		return errors.New("the rule has both error pages and a rewritten hostname; remove one of them")
	}
	headers, err := requestHeaderChanges(&v1alpha1.HeaderChanges{Set: in.SetHeaders})
	if err != nil {
		return err
	}

	backend := c.backend(".errorPages", in.Backend)
	if backend == (lb.BackendID{}) {
		return nil
	}
	c.out.ErrorPages = &lb.ErrorPages{
		Backend:         backend,
		ProxyErrorsOnly: in.ProxyErrorsOnly,
		IncludeRefusals: in.IncludeRefusals,
		SetHeaders:      headers.Set,
	}
	for _, status := range in.StatusCodes {
		c.out.ErrorPages.Statuses = append(c.out.ErrorPages.Statuses, int(status))
	}
	return nil
}
