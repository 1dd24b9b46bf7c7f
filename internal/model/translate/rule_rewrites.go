package translate

import (
	"errors"
	"fmt"
	"regexp"

	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/apimachinery/pkg/util/validation"
)

// maxGroupReferences bounds the result of a rewrite, because each reference can repeat the whole path.
const maxGroupReferences = 9

var (
	groupReference = regexp.MustCompile(`\$[1-9]`)
	portSuffix     = regexp.MustCompile(`:\d{1,5}$`)
)

// convertRewrites validates and converts the new path and hostname of a rule. They apply to the request that
// is forwarded, or to the location if the rule redirects. Only a forwarded request's hostname can have a
// port.
func (c *ruleConverter) convertRewrites() error {
	in := c.in
	if in.RewritePrefix != "" && (in.RewritePath != "" || c.out.PathType != lb.PathPrefix) {
		return errors.New("rewritePrefix needs a path of type Prefix, and excludes rewritePath; correct the rule")
	}
	hostname := in.RewriteHostname
	if in.Redirect == nil {
		hostname = portSuffix.ReplaceAllString(hostname, "")
	}
	if in.RewriteHostname != "" && len(validation.IsDNS1123Subdomain(hostname)) > 0 {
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
	if c.out.PathType == lb.PathRegex && len(groupReference.FindAllString(in.RewritePath, -1)) > maxGroupReferences {
		return fmt.Errorf("the rewritten path has more than %d references such as $1; remove some", maxGroupReferences)
	}

	c.out.RewritePath = in.RewritePath
	c.out.RewritePrefix = in.RewritePrefix
	c.out.RewriteHostname = in.RewriteHostname
	return nil
}
