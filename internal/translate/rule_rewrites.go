package translate

import (
	"errors"
	"fmt"

	"fairlead.dev/fairlead/internal/lb"
	"k8s.io/apimachinery/pkg/util/validation"
)

func (c *ruleConverter) convertRewrites() error {
	in := c.in
	if in.RewritePrefix != "" && (in.RewritePath != "" || c.out.PathType != lb.PathPrefix) {
		return errors.New("rewritePrefix needs a path of type Prefix, and excludes rewritePath; correct the rule")
	}
	if in.RewriteHostname != "" && len(validation.IsDNS1123Subdomain(in.RewriteHostname)) > 0 {
		return fmt.Errorf("rewriteHostname %q is not a DNS name in lower case; correct it", in.RewriteHostname)
	}
	for _, path := range []string{in.RewritePath, in.RewritePrefix} {
		if path == "" {
			continue
		}
		if err := checkPath(path); err != nil {
			return err
		}
	}

	c.out.RewritePath = in.RewritePath
	c.out.RewritePrefix = in.RewritePrefix
	c.out.RewriteHostname = in.RewriteHostname
	return nil
}
