package access

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/regex"
)

const maxExpressions = 256

var (
	groupReference  = regexp.MustCompile(`\$[1-9]`)
	repeatedSlashes = regexp.MustCompile(`//+`)

	errNoRule         = errors.New("the tenant has no rule for the authenticator's host and path on this load balancer")
	errMatchingBudget = errors.New("the regular expressions of the authenticator's host take too long")
)

// route returns the backend of the tenant's rule that serves a request to an authenticator, and applies
// the rule's rewrites to the request.
func (c *check) route(request *http.Request) (lb.BackendID, error) {
	ctx, cancel := context.WithTimeout(request.Context(), maxBudgetWait)
	defer cancel()
	path := repeatedSlashes.ReplaceAllLiteralString(request.URL.EscapedPath(), "/")
	rule, groups, err := c.findRule(ctx, hostname(request.Host), path)
	if err != nil {
		return lb.BackendID{}, err
	}
	if c.refusedBy(rule) {
		return lb.BackendID{}, errors.New("the rule for the authenticator's host and path restricts access")
	}

	target, err := parseURI(rewritePath(rule, groups))
	if err != nil {
		return lb.BackendID{}, err
	}
	target.RawQuery = request.URL.RawQuery
	request.URL = target
	request.Host = cmp.Or(rule.RewriteHostname, request.Host)

	if len(rule.Split) > 0 {
		return slices.MaxFunc(rule.Split, func(a, b lb.Share) int { return cmp.Compare(a.Weight, b.Weight) }).Backend, nil
	}
	return rule.Backend, nil
}

// refusedBy reports whether the client could not simply have sent the request to rule itself.
func (c *check) refusedBy(rule *lb.Rule) bool {
	if contains(rule.DeniedSources, c.Client) || len(rule.Sources) > 0 && !contains(rule.Sources, c.Client) {
		return true
	}
	rest := *rule
	rest.Sources, rest.DeniedSources = nil, nil
	return rest.Restricted()
}

// findRule searches the request's own port, and then the other ports of its LoadBalancer. It skips the
// rules that select only some of the requests for a path, such as canaries. groups is from matchPath.
func (c *check) findRule(ctx context.Context, host, path string) (found *lb.Rule, groups []string, err error) {
	own := c.listener.ID
	for _, l := range slices.Concat([]*layer7.Listener{c.listener}, c.config.Listeners) {
		if l.ID.Tenant != own.Tenant || l.ID.LoadBalancer != own.LoadBalancer {
			continue
		}
		h := lb.FindHost(l.Hosts, host)
		// If the authenticator's host is missing, an application behind a wildcard must not answer for it.
		if h == nil || h.Name != host && host != hostname(c.Host) {
			continue
		}
		for _, rule := range h.Rules {
			if rule.Tenant != c.policy.Tenant {
				return nil, nil, errNoRule
			}
			if rule.Method != "" || len(rule.Headers)+len(rule.Query) > 0 || rule.Percent > 0 || rule.Canary {
				continue
			}
			groups, err = c.matchPath(ctx, rule, path)
			if groups != nil || err != nil {
				return rule, groups, err
			}
		}
	}
	return nil, nil, errNoRule
}

// matchPath returns the path and the groups of the rule's expression, or nil if the rule does not match.
func (c *check) matchPath(ctx context.Context, rule *lb.Rule, path string) ([]string, error) {
	var matches bool
	switch {
	case rule.PathType == lb.PathExact:
		matches = path == rule.Path
	case rule.PathType == lb.PathRegex:
		return c.tenant.matchExpression(ctx, rule.Path, path)
	case rule.Path == "/" || rule.StringPrefix:
		matches = strings.HasPrefix(path, rule.Path)
	default:
		matches = strings.HasPrefix(path+"/", rule.Path+"/")
	}
	if !matches {
		return nil, nil
	}
	return []string{path}, nil
}

// matchExpression needs a budget, because the tenant chooses both the expressions and the path.
func (t *tenant) matchExpression(ctx context.Context, text, path string) ([]string, error) {
	if !acquire(ctx, t.matching.turn) {
		return nil, errMatchingBudget
	}
	defer func() { <-t.matching.turn }()
	if !t.matching.wait(ctx) {
		return nil, errMatchingBudget
	}
	defer t.matching.charge(time.Now())

	expression, known := t.expressions.get(text)
	if !known {
		var err error
		expression, err = regex.CompileAccepted(text)
		if err != nil {
			return nil, err
		}
		t.expressions.put(text, expression, maxExpressions)
	}
	return expression.FindStringSubmatch(path), nil
}

// rewritePath takes a result of matchPath.
func rewritePath(rule *lb.Rule, groups []string) string {
	path := groups[0]
	switch {
	case rule.RewritePrefix != "":
		rest := strings.TrimPrefix(path, strings.TrimSuffix(rule.Path, "/"))
		return cmp.Or(strings.TrimSuffix(rule.RewritePrefix, "/")+rest, "/")
	case rule.RewritePath == "" || rule.PathType != lb.PathRegex:
		return cmp.Or(rule.RewritePath, path)
	}

	return groupReference.ReplaceAllStringFunc(rule.RewritePath, func(reference string) string {
		if i := int(reference[1] - '0'); i < len(groups) {
			return groups[i]
		}
		return ""
	})
}
