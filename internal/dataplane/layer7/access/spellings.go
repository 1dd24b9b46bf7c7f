package access

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// If the Routes for /login and / have equal limits, the second one serves /LOGIN. A backend may take that
// for either path, so the request counts toward both limits.

const (
	// maxSpellingWait is far below the time after which a data plane serves a request without an answer.
	maxSpellingWait = 100 * time.Millisecond
	// maxFreeSearchBytes is the length of a path times the number of rules above which a search needs the budget.
	maxFreeSearchBytes = 512 << 10
	// maxOtherLimits bounds the entries that one request adds to a clientTable.
	maxOtherLimits = 32
)

// limitedPaths holds the hosts whose limited rules do not all count together. It is immutable.
type limitedPaths map[*lb.Host][]*lb.LimitedPath

// updated returns the rate-limited paths of each host in config whose rules have separate counters. Only on such
// hosts could a client get a second allowance by spelling a path differently. It reuses the entries of unchanged
// hosts.
func (old limitedPaths) updated(config *layer7.Config) limitedPaths {
	next := limitedPaths{}
	for _, l := range config.Listeners {
		for _, h := range l.Hosts {
			if paths, known := old[h]; known {
				next[h] = paths
			} else if countsSeparately(h.Rules) {
				next[h] = limitedPathsOf(h.Rules)
			}
		}
	}
	return next
}

func countsSeparately(rules []*lb.Rule) bool {
	first := slices.IndexFunc(rules, func(r *lb.Rule) bool { return r.ClientLimits != nil })
	return first >= 0 && slices.ContainsFunc(rules, func(r *lb.Rule) bool {
		return r.ClientLimits != nil && !LimitsOf(r).countsWith(LimitsOf(rules[first]))
	})
}

func limitedPathsOf(rules []*lb.Rule) (paths []*lb.LimitedPath) {
	for _, rule := range rules {
		if p := rule.LimitedPath(); p != nil {
			paths = append(paths, p)
		}
	}
	return paths
}

func (l Limits) countsWith(other Limits) bool {
	return l.keyOf(netip.Addr{}) == other.keyOf(netip.Addr{})
}

// limitedPathsFor returns the paths of the request's host, if that belongs to the tenant.
func (s *snapshot) limitedPathsFor(id lb.TenantID, r Request) []*lb.LimitedPath {
	if len(s.limited) == 0 {
		return nil
	}
	name := hostname(r.Host)
	name = name[max(0, len(name)-lb.MaxShortValueBytes):] // The end of a longer name selects the same wildcard.
	h := lb.FindHost(listenerAt(s.Config, r.Local).Hosts, name)
	if h == nil || h.Tenant != id {
		return nil
	}
	return s.limited[h]
}

// otherLimits returns the limits that a request must count toward besides own, those of its rule. They belong to the
// paths that a backend might take the request for, such as /login for /LOGIN. ok is false if the search takes too
// much work, and the request is then refused.
func (t *tenant) otherLimits(ctx context.Context, paths []*lb.LimitedPath, own Limits, r Request) (others []Limits, ok bool) {
	if len(paths) == 0 {
		return nil, true
	}
	ctx, cancel := context.WithTimeout(withUser(ctx, own.Route, r.Client), maxSpellingWait)
	defer cancel()

	path, _, _ := strings.Cut(r.URI, "?")
	similar, err := t.similarPaths(ctx, paths, own, r.Method, path)
	if err != nil {
		return nil, false
	}

	// An expression such as /admin/.*\.css takes /admin/login;.css from a rule that matches it too.
	maybeDiverted := strings.Contains(path, ";") && slices.ContainsFunc(paths, func(p *lb.LimitedPath) bool {
		return p.PathType == lb.PathRegex && LimitsOf(p.Rule).countsWith(own)
	})
	for _, p := range similar {
		limits := LimitsOf(p.Rule)
		if limits.countsWith(own) || slices.ContainsFunc(others, limits.countsWith) || contains(limits.Exempt, r.Client) {
			continue
		}
		// If the rule matches, it has lost the request because of its order or conditions, and not the spelling.
		if !maybeDiverted && p.MatchesMethod(r.Method) && t.certainlyMatches(ctx, p.Rule, path) {
			continue
		}
		if t.mayMatch(ctx, p.Spellings, path) {
			others = append(others, limits)
		}
		if len(others) > maxOtherLimits {
			return nil, false
		}
	}
	return others, true
}

// similarPaths returns the limited paths of which path may be another spelling, as candidates for otherLimits. A
// large search counts toward the tenant's processor time.
func (t *tenant) similarPaths(
	ctx context.Context, paths []*lb.LimitedPath, own Limits, method, path string,
) ([]*lb.LimitedPath, error) {
	if len(paths)*len(path) > maxFreeSearchBytes {
		done, err := t.startMatching(ctx)
		if err != nil {
			return nil, err
		}
		defer done()
	}
	return lb.SimilarPaths(paths, &own.ClientLimits, method, path), nil
}

func (t *tenant) certainlyMatches(ctx context.Context, rule *lb.Rule, path string) bool {
	groups, err := t.matchPath(ctx, rule, path)
	return err == nil && groups != nil
}

// mayMatch is true while the budget is used up, so that a client gains nothing by exhausting it.
func (t *tenant) mayMatch(ctx context.Context, expression, path string) bool {
	groups, err := t.matchExpression(ctx, expression, path)
	return err != nil || groups != nil
}
