package budget

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func allowListed(list []*lb.Rule) []*lb.Rule {
	for _, rule := range list {
		rule.Sources = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	}
	return list
}

func rewritten(list []*lb.Rule) []*lb.Rule {
	for _, rule := range list {
		rule.RewritePath = "/$2"
	}
	return list
}

func TestGuardsCountWhereTheyAreNeeded(t *testing.T) {
	const expression = `(?i)(?:/api%d(/|$)(.*)).*`
	const deep = "/a/b/c/d/e/f/g/%d"
	open := prefixes(1)
	open[0].Path = "/"

	for name, c := range map[string]struct {
		rules    []*lb.Rule
		rejected bool
	}{
		"allow lists":                  {rules: slices.Concat(allowListed(rules(30, lb.PathPrefix, "/api/v1/admin%d")), open)},
		"rewrites":                     {rules: rewritten(rules(30, lb.PathRegex, expression))},
		"rewrites with allow lists":    {rules: slices.Concat(allowListed(rewritten(rules(30, lb.PathRegex, expression))), open)},
		"one allow list on every path": {rules: allowListed(rules(256, lb.PathPrefix, deep))},
		"slow guards":                  {rules: slices.Concat(allowListed(rules(30, lb.PathPrefix, deep)), open), rejected: true},
		"many guards":                  {rules: slices.Concat(allowListed(prefixes(1000)), open), rejected: true},
	} {
		t.Run(name, func(t *testing.T) {
			alias := lb.VirtualHost{Name: "a.lb.test", AliasOf: new("a.test"), Rules: c.rules}
			a := decide(DefaultBytes, candidate("web", 1, append(onHost("a.test", c.rules), alias)))
			if got := a.Result("web").Rejection; (got != "") != c.rejected {
				t.Errorf("got the rejection %q, want one: %t", got, c.rejected)
			}
		})
	}
}

func pick[T any](random *rand.Rand, options ...T) T { return options[random.IntN(len(options))] }

func randomRule(random *rand.Rand) *lb.Rule {
	rule := &lb.Rule{Backend: lb.BackendID{Pool: "app"}, MaxBodyBytes: pick[int64](random, 0, 0, 1024)}
	rule.Match = pick(random,
		lb.Match{PathType: lb.PathPrefix, Path: "/"},
		lb.Match{PathType: lb.PathPrefix, Path: "/a", Rank: 2},
		lb.Match{PathType: lb.PathExact, Path: "/a/b", Method: "GET"},
		lb.Match{PathType: lb.PathRegex, Path: `/(a)(.*)\.css`, Rank: 3})

	if rule.PathType == lb.PathRegex {
		rule.RewritePath = pick(random, "", "/$2")
	}
	switch random.IntN(4) {
	case 0:
		return rule.Denied()
	case 1:
		allowListed([]*lb.Rule{rule})
	case 2:
		rule.ClientLimits = pick[*lb.ClientLimits](random, nil, &lb.ClientLimits{RequestsPerMinute: 1})
	}
	return rule
}

func randomRoute(random *rand.Rand, name string) *lb.Route {
	names := []string{"a.example.com", "b.example.com", "*.example.com", "*.com", ""}
	route := &lb.Route{Name: name}
	for range 3 {
		host := lb.VirtualHost{
			Name:  pick(random, names...),
			Depth: pick(random, lb.OneLabel, lb.AnyLabels),
			Owner: pick(random, "", "", "shop"),
		}
		for range random.IntN(5) {
			host.Rules = append(host.Rules, randomRule(random))
		}

		switch random.IntN(4) {
		case 0:
			route.Unserved = append(route.Unserved, host.Denials())
			continue
		case 1:
			host.AliasOf = new(pick(random, names...))
			host.Name = pick(random, "x.lb.test", "y.lb.test")
		}
		route.Hosts = append(route.Hosts, host)
	}
	return route
}

// leastCost returns a lower bound for the cost of the steps of a merged host.
func leastCost(h *lb.Host) (total cost) {
	for _, step := range h.Steps(lb.EscapedPaths) {
		c := cost{ruleBytes, ruleTime}
		if step.PathType == lb.PathRegex {
			c = c.plus(cost{expressionBytes, lb.MaxPathBytes * dfaStepTime})
		}
		if step.Guard == lb.GuardDotSegments {
			c.bytes = dotGuardBytes
		}
		total = total.plus(c)
	}
	return total
}

func TestTrackerBoundsTheStepsOfRandomRoutes(t *testing.T) {
	port := lb.HTTPPort{HasCertificate: func(lb.CertificateID) bool { return false }}
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		tr := newTracker()
		var attachments []lb.Attachment
		var footprints []*footprint
		for i := range 3 {
			route := randomRoute(random, fmt.Sprint(i))
			attachments = append(attachments, lb.Attachment{Route: route})
			footprints = append(footprints, measure(route, Ports{Plain: 1}))
			tr.change(footprints[i], 1)
		}

		for _, h := range lb.MergeHosts(attachments, port) {
			got, least := tr.merged[keyOf(attachments[0].Route, h.Name)], leastCost(h)
			if got.bytes < least.bytes || got.time < least.time {
				t.Errorf("seed %d, host %q: got %+v, want at least %+v", seed, h.Name, got, least)
			}
		}

		for _, f := range footprints {
			tr.remove(f)
		}
		if left := len(tr.merged) + len(tr.audiences) + len(tr.ownDenials); tr.totalBytes() != 0 || left > 0 {
			t.Errorf("seed %d: an empty tracker has %d bytes and %d entries", seed, tr.totalBytes(), left)
		}
	}
}

func TestHostPaysForGuardsIfItsRulesHaveSeveralAudiences(t *testing.T) {
	// The guard for this path is larger than everything else on a host.
	deep := lb.Match{PathType: lb.PathPrefix, Path: "/a/b/c/d/e/f/g/h"}
	private := forwarding(lb.Rule{Match: deep, Sources: oneRange})
	asksOwnHost := forwarding(lb.Rule{Match: deep, ExternalAuth: &lb.ExternalAuth{}})
	limited := forwarding(lb.Rule{Match: deep, ClientLimits: &lb.ClientLimits{RequestsPerMinute: 1}})
	open := forwarding(lb.Rule{})
	host := func(name string, rule *lb.Rule) lb.VirtualHost {
		return lb.VirtualHost{Name: name, Rules: []*lb.Rule{rule}}
	}
	listenerDefault := lb.VirtualHost{Listener: httpsListener, Rules: []*lb.Rule{open}}
	openAlias := lb.VirtualHost{Name: "a.net", AliasOf: new("a.test"), Rules: []*lb.Rule{open}}
	unrelated := host("b.net", open)

	for name, c := range map[string]struct {
		host, other lb.VirtualHost
		want        bool
	}{
		"same allow list":                  {host("a.test", private), host("*.test", private), false},
		"allow list and open rule":         {host("a.test", private), host("a.test", open), true},
		"same limits":                      {host("a.test", limited), host("*.test", limited), false},
		"limits and open rule":             {host("a.test", limited), host("a.test", open), true},
		"denial and open rule":             {host("a.test", private.Denied()), host("a.test", open), true},
		"open wildcard":                    {host("a.test", private), host("*.test", open), true},
		"open default of a listener":       {host("a.test", private), listenerDefault, true},
		"open unlisted hosts":              {host("a.test", private), host("", open), false},
		"wildcard and open unlisted hosts": {host("*.test", private), host("", open), true},
		"open alias of a restricted host":  {openAlias, host("a.test", private), true},
		"authenticator on a host":          {host("a.test", asksOwnHost), unrelated, false},
		"authenticator on a wildcard":      {host("*.test", asksOwnHost), unrelated, true},
		"authenticator on unlisted hosts":  {host("", asksOwnHost), unrelated, false},
	} {
		if got := mergedBytes(c.host, c.other) > dfaCacheBytes; got != c.want {
			t.Errorf("%s: the host pays for guards: %t, want %t", name, got, c.want)
		}
	}
}

func TestHostPaysForTheDotGuardIfItsRulesDependOnThePath(t *testing.T) {
	for path, want := range map[string]int64{"/": 0, "/a": slashRouteBytes + dotGuardBytes} {
		rule := forwarding(lb.Rule{Match: lb.Match{Path: path}})
		m := newMeasurer()
		own, _ := m.loads(&lb.VirtualHost{Rules: []*lb.Rule{rule}})
		if got := own.base.bytes - m.rule(rule).match.bytes; got != want {
			t.Errorf("%s: got %d bytes besides the rule, want %d", path, got, want)
		}
	}
}

func TestSearchForAudiencesEndsAtTheSecond(t *testing.T) {
	three := slices.Concat(prefixes(1), denials(1), allowListed(prefixes(1)))
	tr := trackerWith(routeWith(lb.VirtualHost{Name: "a.test", Rules: three}))

	found := map[audience]bool{}
	tr.collectAudiences(found, keyFor("a.test"), keyFor("a.test"))
	if len(found) != 2 {
		t.Errorf("got %v, want two audiences", found)
	}
}

func TestDenialsNeedTheSameGuardsAsTheirRules(t *testing.T) {
	for name, list := range map[string][]*lb.Rule{"open": prefixes(2), "restricted": allowListed(prefixes(2))} {
		own, copied := newMeasurer().loads(&lb.VirtualHost{Rules: list})
		if own.guards != copied.guards {
			t.Errorf("%s: got %+v for the rules, and %+v for their denials", name, own.guards, copied.guards)
		}
	}
}

func TestGuardWithALargeDFAPaysForTheWholeCache(t *testing.T) {
	for text, large := range map[string]bool{"/admin": false, "/[ab]*a[ab]{16}c": true, "(invalid": true} {
		for kind, got := range map[string]expression{
			"capture":  newMeasurer().guardExpression(text),
			"spelling": newMeasurer().spellingExpression(text),
		} {
			if (got.bytes == dfaCacheBytes) != large || (got.match > dfaStepTime) != large {
				t.Errorf("%s guard %s: got %+v, want it to be large and slow: %t", kind, text, got, large)
			}
		}
	}
}
