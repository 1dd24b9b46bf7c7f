package access

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/regex"
)

// These bound the caches of a tenant.
const (
	maxExpressions = 256
	maxHosts       = 256
)

var (
	groupReference  = regexp.MustCompile(`\$[1-9]`)
	repeatedSlashes = regexp.MustCompile(`//+`)

	errNoRule         = errors.New("the tenant has no rule for the authenticator's host and path on this load balancer")
	errRestricted     = errors.New("the rule for the authenticator's host and path restricts access")
	errAmbiguousPath  = errors.New("the authenticator's path hides a dot segment, or is another spelling of a restricted path")
	errMatchingBudget = errors.New("the regular expressions of the authenticator's host take too long")
)

// route finds the backend of an authenticator that the rule names by URL. The proxy does not resolve that URL. It
// looks for the tenant's own rule that would serve it, and applies that rule's header changes and rewrites to the
// request. If the rule splits traffic, the backend with the highest weight is used.
func (c *check) route(request *http.Request) (lb.BackendID, error) {
	ctx, cancel := context.WithTimeout(request.Context(), maxBudgetWait)
	defer cancel()
	rule, groups, err := c.findRule(ctx, request)
	if err != nil {
		return lb.BackendID{}, err
	}

	share := lb.Share{Backend: rule.Backend}
	if len(rule.Split) > 0 {
		share = slices.MaxFunc(rule.Split, func(a, b lb.Share) int { return cmp.Compare(a.Weight, b.Weight) })
	}
	err = c.changeHeaders(request, rule.RequestHeaders)
	if err == nil && share.Headers != nil {
		err = c.changeHeaders(request, share.Headers.Request)
	}
	if err != nil {
		return lb.BackendID{}, err
	}

	target, err := parseURI(rewritePath(rule, groups))
	if err != nil {
		return lb.BackendID{}, err
	}
	target.RawQuery = request.URL.RawQuery
	request.URL = target
	request.Host = cmp.Or(rule.RewriteHostname, request.Host)
	return share.Backend, nil
}

// changeHeaders applies a rule's header changes to a request to an authenticator that the tenant serves with
// that rule. The proxy sends the request straight to the rule's backend, so Envoy cannot apply them. Their
// templates read that request instead of the client's.
func (c *check) changeHeaders(request *http.Request, changes lb.HeaderChanges) error {
	if changes.Empty() {
		return nil
	}
	question := *c
	question.Method = request.Method
	question.Host = request.Host
	question.URI = request.URL.RequestURI()
	question.Header = request.Header.Clone()

	for _, name := range forgedHeaders(request.Header, changes.Replaced(), nil) {
		delete(request.Header, name)
	}
	for _, h := range slices.Concat(changes.Set, changes.Add) {
		value, err := question.headerValue(h)
		if err != nil {
			return err
		}
		if value != "" {
			request.Header.Add(h.Name, value)
		}
	}
	c.expanded = question.expanded
	return nil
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

// findRule returns the tenant's rule that serves a request to an authenticator. It searches the port at which the
// client arrived, and then the other ports of that LoadBalancer. groups holds the path and the groups of the rule's
// regular expression, for rewritePath.
func (c *check) findRule(ctx context.Context, request *http.Request) (found *lb.Rule, groups []string, err error) {
	host := hostname(request.Host)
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
		if slices.ContainsFunc(h.Rules, func(r *lb.Rule) bool { return r.Tenant != c.policy.Tenant }) {
			break
		}
		found, groups, err = c.findRuleOfHost(ctx, h, request)
		if found != nil && found.LastResort {
			continue // A default page with status 200 must not admit clients.
		}
		if found != nil || err != nil {
			return found, groups, err
		}
	}
	return nil, nil, errNoRule
}

// findRuleOfHost returns the rule of h that serves a request to an authenticator, or nil if none matches. It returns
// an error if h would refuse that request from the client, who must not reach a restricted path this way. A rule that
// matches on the method, headers or query can refuse the request but never serves it, because clients could then
// choose their authenticator.
func (c *check) findRuleOfHost(ctx context.Context, h *lb.Host, request *http.Request) (*lb.Rule, []string, error) {
	steps, err := c.tenant.stepsOf(ctx, h)
	if err != nil {
		return nil, nil, err
	}

	path := lb.DecodeAlphanumerics(repeatedSlashes.ReplaceAllLiteralString(request.URL.EscapedPath(), "/"))
	for _, step := range steps {
		if step.Canary || step.Percent > 0 {
			continue
		}
		groups, err := c.matchStep(ctx, step, request, path)
		switch {
		case err != nil:
			return nil, nil, err
		case groups == nil:
		case step.Guard != lb.NoGuard:
			return nil, nil, errAmbiguousPath
		case c.refusedBy(step.Rule):
			return nil, nil, errRestricted
		case step.Method == "" && len(step.Headers)+len(step.Query) == 0:
			return step.Rule, groups, nil
		}
	}
	return nil, nil, nil
}

// stepsOf returns a host's rules and guards in the order of evaluation. Deriving the guards can be slow, so the
// result is cached, and the work counts toward the tenant's processor time.
func (t *tenant) stepsOf(ctx context.Context, h *lb.Host) ([]lb.Step, error) {
	if steps, known := t.steps.get(h); known {
		return steps, nil
	}
	done, err := t.startMatching(ctx)
	if err != nil {
		return nil, err
	}
	defer done()

	steps := h.Steps(lb.EscapedPaths)
	t.steps.put(h, steps, maxHosts)
	return steps, nil
}

// matchStep matches a request to an authenticator against the method, headers, query and path of a rule or guard. It
// returns the path and the groups of its regular expression, or nil if the step does not match.
func (c *check) matchStep(ctx context.Context, step lb.Step, request *http.Request, path string) ([]string, error) {
	if step.Guard == lb.GuardDotSegments && !lb.HidesDotSegment(path) {
		return nil, nil // Most hosts have no other expression, and so never wait for the budget.
	}
	if step.Method != "" && !strings.EqualFold(step.Method, request.Method) {
		return nil, nil
	}
	for _, header := range step.Headers {
		if ok, err := c.matchesAny(ctx, header, headerValues(request, header.Name)); !ok {
			return nil, err
		}
	}
	for _, parameter := range step.Query {
		if ok, err := c.matchesAny(ctx, parameter, parameterValues(request, parameter.Name)); !ok {
			return nil, err
		}
	}
	return c.tenant.matchPath(ctx, step.Rule, path)
}

// matchesAny reports whether any value of a header or query parameter meets a rule's condition.
func (c *check) matchesAny(ctx context.Context, condition lb.HeaderMatch, values []string) (bool, error) {
	if !condition.Regex {
		return slices.Contains(values, condition.Value), nil
	}
	for _, value := range values {
		groups, err := c.tenant.matchExpression(ctx, condition.Value, value)
		if groups != nil || err != nil {
			return groups != nil, err
		}
	}
	return false, nil
}

// headerValues returns each value of a header, and also their list if there are several.
func headerValues(request *http.Request, name string) []string {
	if name == "host" {
		return []string{request.Host}
	}
	values := request.Header.Values(name)
	if len(values) > 1 {
		return append(slices.Clip(values), strings.Join(values, ","))
	}
	return values
}

// parameterValues returns the first value of a query parameter with and without its escapes.
func parameterValues(request *http.Request, name string) []string {
	for pair := range strings.SplitSeq(request.URL.RawQuery, "&") {
		if key, value, _ := strings.Cut(pair, "="); key == name {
			decoded, _ := url.QueryUnescape(value) // It is empty after an error.
			return []string{value, cmp.Or(decoded, value)}
		}
	}
	return nil
}

// matchPath matches a path against a rule inside the proxy, to find the rule for an authenticator's URL or the
// limits for a spelling of a path. It returns the path and the groups of the rule's expression, or nil if the
// rule does not match.
func (t *tenant) matchPath(ctx context.Context, rule *lb.Rule, path string) ([]string, error) {
	var matches bool
	switch {
	case rule.PathType == lb.PathExact:
		matches = path == rule.Path
	case rule.PathType == lb.PathRegex:
		return t.matchExpression(ctx, rule.Path, path)
	case rule.Path == "/":
		matches = true
	default:
		matches = strings.HasPrefix(path+"/", rule.Path+"/")
	}
	if !matches {
		return nil, nil
	}
	return []string{path}, nil
}

// startMatching waits until the tenant may spend more processor time on matching paths, so that its regular
// expressions cannot slow down other tenants. Unless it fails, call done after the work, which charges the elapsed
// time.
func (t *tenant) startMatching(ctx context.Context) (done func(), err error) {
	if ctx.Err() != nil {
		return nil, errMatchingBudget
	}
	release, ok := t.matching.takeTurn(ctx)
	if !ok {
		return nil, errMatchingBudget
	}
	if !t.matching.wait(ctx) {
		release()
		return nil, errMatchingBudget
	}

	start := time.Now()
	return func() {
		t.matching.charge(start)
		release()
	}, nil
}

// matchExpression matches path against the regular expression text, and returns the match and its groups, or nil. The
// work counts toward the tenant's processor time, because the tenant chooses both the expression and the path.
func (t *tenant) matchExpression(ctx context.Context, text, path string) ([]string, error) {
	done, err := t.startMatching(ctx)
	if err != nil {
		return nil, err
	}
	defer done()

	expression, known := t.expressions.get(text)
	if !known {
		expression, err = regex.CompileAccepted(text)
		if err != nil {
			return nil, err
		}
		t.expressions.put(text, expression, maxExpressions)
	}
	return expression.FindStringSubmatch(path), nil
}

// rewritePath returns the path that a rule sends to its backend, after its prefix or path rewrite. groups is the
// result of matchPath: the original path, and then the values for $1 to $9.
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
