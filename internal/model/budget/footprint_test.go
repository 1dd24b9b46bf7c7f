package budget

import (
	"cmp"
	"net/netip"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/regex"
)

var (
	bothPorts     = Ports{Plain: 1, TLS: 1}
	httpsListener = lb.ListenerID{Port: 443}
	oneShare      = []lb.Share{{Weight: 1}}
	oneRange      = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
)

// forwarding completes a rule with a backend, and with the prefix "/" if it has no path.
func forwarding(rule lb.Rule) *lb.Rule {
	rule.PathType = cmp.Or(rule.PathType, lb.PathPrefix)
	rule.Path = cmp.Or(rule.Path, "/")
	rule.Backend = lb.BackendID{Pool: "app"}
	return &rule
}

func regexPath(text string) lb.Match { return lb.Match{PathType: lb.PathRegex, Path: text} }

func routeWith(hosts ...lb.VirtualHost) *lb.Route { return &lb.Route{Hosts: hosts} }

// costAlone returns the cost of a tenant's only Route.
func costAlone(route *lb.Route, ports Ports) cost {
	result := newTracker().change(measure(route, ports), 1)
	return cost{result.bytes, result.time}
}

func costOfRule(rule lb.Rule) cost {
	return costAlone(routeWith(lb.VirtualHost{Name: "a.test", Rules: []*lb.Rule{forwarding(rule)}}), bothPorts)
}

func TestSettingsOfARuleCostMemory(t *testing.T) {
	removal := lb.HeaderChanges{Remove: []string{"a"}}
	for name, c := range map[string]struct{ cheap, costly lb.Rule }{
		"allow list":     {costly: lb.Rule{Sources: oneRange}},
		"deny list":      {costly: lb.Rule{DeniedSources: oneRange}},
		"authenticator":  {costly: lb.Rule{ExternalAuth: &lb.ExternalAuth{}}},
		"client limits":  {costly: lb.Rule{ClientLimits: &lb.ClientLimits{}}},
		"body limit":     {costly: lb.Rule{MaxBodyBytes: 1}},
		"gRPC-Web":       {costly: lb.Rule{GRPCWeb: true}},
		"mirror":         {costly: lb.Rule{Mirrors: oneShare}},
		"error pages":    {costly: lb.Rule{ErrorPages: &lb.ErrorPages{Statuses: []int{404}}}},
		"affinity":       {costly: lb.Rule{Affinity: &lb.Affinity{Header: "a"}}},
		"removed header": {costly: lb.Rule{ResponseHeaders: removal}},
		"CORS":           {costly: lb.Rule{CORS: &lb.CORS{AllowMethods: "GET"}}},
		"request header with aliases": {
			cheap:  lb.Rule{RequestHeaders: lb.HeaderChanges{Remove: []string{"abc"}}},
			costly: lb.Rule{RequestHeaders: lb.HeaderChanges{Remove: []string{"a-c"}}},
		},
		"longer realm": {
			cheap:  lb.Rule{BasicAuth: &lb.BasicAuth{Realm: "a"}},
			costly: lb.Rule{BasicAuth: &lb.BasicAuth{Realm: "ab"}},
		},
		"revocation list": {
			cheap:  lb.Rule{ClientAuth: &lb.ClientAuth{CABundle: "ca"}},
			costly: lb.Rule{ClientAuth: &lb.ClientAuth{CABundle: "ca", CRL: "list"}},
		},
		"longer cookie": {
			cheap:  lb.Rule{Affinity: &lb.Affinity{Cookie: &lb.AffinityCookie{Name: "a"}}},
			costly: lb.Rule{Affinity: &lb.Affinity{Cookie: &lb.AffinityCookie{Name: "ab"}}},
		},
		"retries that depend on the method": {
			cheap:  lb.Rule{Retry: &lb.Retry{}},
			costly: lb.Rule{Retry: &lb.Retry{IdempotentOnly: true}},
		},
		"headers of a weighted backend": {
			cheap:  lb.Rule{Split: oneShare},
			costly: lb.Rule{Split: []lb.Share{{Weight: 1, Headers: &lb.ShareHeaders{Request: removal}}}},
		},
		"wildcard origin": {
			cheap:  lb.Rule{CORS: &lb.CORS{AllowOrigins: []string{"https://a.test"}}},
			costly: lb.Rule{CORS: &lb.CORS{AllowOrigins: []string{"https://*.test"}}},
		},
		"variable in a header": {
			cheap:  lb.Rule{RequestHeaders: lb.HeaderChanges{Add: []lb.Header{{Value: "${uri}"}}}},
			costly: lb.Rule{RequestHeaders: lb.HeaderChanges{Add: []lb.Header{{Value: "${uri}", Template: true}}}},
		},
		"rewrite that keeps the rest of the path": {
			cheap:  lb.Rule{RewritePath: "/c"},
			costly: lb.Rule{RewritePrefix: "/c"},
		},
		"rewrite that keeps a group": {
			cheap:  lb.Rule{Match: regexPath("/(.*)"), RewritePath: "/bc"},
			costly: lb.Rule{Match: regexPath("/(.*)"), RewritePath: "/$1"},
		},
	} {
		if cheap, costly := costOfRule(c.cheap), costOfRule(c.costly); costly.bytes <= cheap.bytes {
			t.Errorf("%s: got %d bytes, want more than %d", name, costly.bytes, cheap.bytes)
		}
	}
}

func TestConditionsOfARuleCostTime(t *testing.T) {
	literal := []lb.HeaderMatch{{Name: "a", Value: "b"}}
	for name, c := range map[string]struct{ fast, slow lb.Rule }{
		"expression for the path": {slow: lb.Rule{Match: regexPath("/")}},
		"header":                  {slow: lb.Rule{Match: lb.Match{Headers: literal}}},
		"body limit":              {slow: lb.Rule{MaxBodyBytes: 1}},
		"client certificate":      {slow: lb.Rule{ClientAuth: &lb.ClientAuth{CABundle: "ca"}}},
		"expression for a header": {
			fast: lb.Rule{Match: lb.Match{Headers: literal}},
			slow: lb.Rule{Match: lb.Match{Headers: []lb.HeaderMatch{{Name: "a", Value: "b", Regex: true}}}},
		},
		"query instead of a header": {
			fast: lb.Rule{Match: lb.Match{Headers: literal}},
			slow: lb.Rule{Match: lb.Match{Query: literal}},
		},
		"subject of a certificate": {
			fast: lb.Rule{ClientAuth: &lb.ClientAuth{CABundle: "ca"}},
			slow: lb.Rule{ClientAuth: &lb.ClientAuth{CABundle: "ca", Subject: "CN=a"}},
		},
	} {
		if fast, slow := costOfRule(c.fast), costOfRule(c.slow); slow.time <= fast.time {
			t.Errorf("%s: got %v, want more than %v", name, slow.time, fast.time)
		}
	}
}

func TestPlainRulePaysForNoActions(t *testing.T) {
	if got := newMeasurer().rule(forwarding(lb.Rule{})).actionBytes; got != 0 {
		t.Errorf("got %d bytes, want none", got)
	}
}

func TestResponseRewritesShareOneFilter(t *testing.T) {
	bytes := func(count int) int64 {
		return costOfRule(lb.Rule{ResponseRewrites: make([]lb.ResponseRewrite, count)}).bytes
	}
	first, second := bytes(1)-bytes(0), bytes(2)-bytes(1)
	if second <= 0 || second >= first {
		t.Errorf("the second rewrite takes %d bytes, want some, but fewer than the %d of the first", second, first)
	}
}

func TestPathRewritesPayForAnExpression(t *testing.T) {
	for name, c := range map[string]struct {
		rule                  lb.Rule
		expression, takesTime bool
	}{
		"hostname":   {rule: lb.Rule{RewriteHostname: "a.test"}},
		"no rewrite": {rule: lb.Rule{Match: regexPath("/(a)")}},
		"whole path": {rule: lb.Rule{RewritePath: "/a"}, expression: true},
		"prefix":     {rule: lb.Rule{RewritePrefix: "/a"}, expression: true},
		"groups":     {rule: lb.Rule{Match: regexPath("/(a)"), RewritePath: "/$1"}, expression: true, takesTime: true},
	} {
		got := newMeasurer().rule(forwarding(c.rule))
		if (got.actionBytes >= expressionBytes) != c.expression {
			t.Errorf("%s: got %d bytes, want those of an expression: %t", name, got.actionBytes, c.expression)
		}
		if (got.rewrite > 0) != c.takesTime {
			t.Errorf("%s: the rewrite takes %v, want it to take time: %t", name, got.rewrite, c.takesTime)
		}
	}
}

func TestRouteForRepeatedSlashesDependsOnThePaths(t *testing.T) {
	const none, simple, withExpression = 0, slashRouteBytes, 2 * slashRouteBytes
	for name, c := range map[string]struct {
		rule lb.Rule
		want int64
	}{
		"all paths":        {lb.Rule{}, none},
		"only the root":    {lb.Rule{Match: lb.Match{PathType: lb.PathExact}}, simple},
		"one segment":      {lb.Rule{Match: lb.Match{Path: "/a"}}, simple},
		"two segments":     {lb.Rule{Match: lb.Match{Path: "/a/b"}}, withExpression},
		"expression":       {lb.Rule{Match: regexPath("/a")}, withExpression},
		"rewritten prefix": {lb.Rule{RewritePrefix: "/a"}, withExpression},
	} {
		if got := repeatedSlashesBytes([]*lb.Rule{forwarding(c.rule)}); got != c.want {
			t.Errorf("%s: got %d bytes, want %d", name, got, c.want)
		}
	}
}

func TestPartsOfARouteCostMemory(t *testing.T) {
	backend := func(b lb.Backend) *lb.Route { return &lb.Route{Backends: map[lb.PoolID]lb.Backend{"app": b}} }
	verified := lb.Backend{TLS: true, Verify: &lb.BackendTLS{CABundle: "ca"}}
	for name, c := range map[string]struct{ cheap, costly *lb.Route }{
		"backend":          {routeWith(), backend(lb.Backend{})},
		"TLS to a backend": {backend(lb.Backend{}), backend(lb.Backend{TLS: true})},
		"verified backend": {backend(lb.Backend{TLS: true}), backend(verified)},
		"reserved name":    {routeWith(), &lb.Route{Reserved: []string{"a.test"}}},
		"unserved host":    {routeWith(), &lb.Route{Unserved: onHost("a.test", denials(1))}},
	} {
		if cheap, costly := costAlone(c.cheap, bothPorts), costAlone(c.costly, bothPorts); costly.bytes <= cheap.bytes {
			t.Errorf("%s: got %d bytes, want more than %d", name, costly.bytes, cheap.bytes)
		}
	}
}

func TestHostPaysOnlyForTheSocketsThatServeIt(t *testing.T) {
	for name, c := range map[string]struct {
		listener  lb.ListenerID
		ports     Ports
		costsMore bool
	}{
		"more ports":                   {lb.ListenerID{}, Ports{Plain: 2, TLS: 1}, true},
		"more addresses":               {lb.ListenerID{}, Ports{Plain: 1, TLS: 1, Addresses: 2}, true},
		"more ports beside a listener": {httpsListener, Ports{Plain: 2, TLS: 2}, false},
		"more addresses of a listener": {httpsListener, Ports{Plain: 1, TLS: 1, Addresses: 2}, true},
	} {
		route := routeWith(lb.VirtualHost{Listener: c.listener, Name: "a.test", Rules: prefixes(1)})
		before, after := costAlone(route, bothPorts), costAlone(route, c.ports)
		if (after.bytes > before.bytes) != c.costsMore || after.time != before.time {
			t.Errorf("%s: got %+v after %+v, want the same time, and more memory: %t", name, after, before, c.costsMore)
		}
	}
}

func TestHostPaysForTLSUnlessItUsesTheChainOfItsListener(t *testing.T) {
	const nothing, entry, entryAndChain = 0, tlsHostBytes, tlsHostBytes + TLSChainBytes
	for name, c := range map[string]struct {
		host lb.VirtualHost
		want int64
	}{
		"HTTPS":                     {lb.VirtualHost{}, entryAndChain},
		"passthrough":               {lb.VirtualHost{Passthrough: oneShare}, PassthroughChainBytes},
		"HTTPS on a listener":       {lb.VirtualHost{Listener: httpsListener}, nothing},
		"passthrough on a listener": {lb.VirtualHost{Listener: httpsListener, Passthrough: oneShare}, PassthroughChainBytes},
	} {
		route := routeWith(c.host)
		if got := costAlone(route, Ports{TLS: 1}).bytes - costAlone(route, Ports{Plain: 1}).bytes; got != c.want {
			t.Errorf("%s: TLS adds %d bytes, want %d", name, got, c.want)
		}
	}
}

func TestOnlyWildcardsPayForCountingLabels(t *testing.T) {
	for name, pays := range map[string]bool{"*.test": true, "a.test": false} {
		costAt := func(depth lb.WildcardDepth, count int) cost {
			return costAlone(routeWith(lb.VirtualHost{Name: name, Depth: depth, Rules: prefixes(count)}), bothPorts)
		}
		if got := costAt(lb.OneLabel, 0).bytes > costAt(lb.AnyLabels, 0).bytes; got != pays {
			t.Errorf("%s: the host needs more memory: %t, want %t", name, got, pays)
		}
		if got := costAt(lb.OneLabel, 1).time > costAt(lb.AnyLabels, 1).time; got != pays {
			t.Errorf("%s: a rule needs more time: %t, want %t", name, got, pays)
		}
	}
}

func TestRequestMeetsTheRulesOfOneListener(t *testing.T) {
	secure := lb.VirtualHost{Listener: httpsListener, Name: "a.test", Rules: prefixes(2)}
	plain := lb.VirtualHost{Listener: lb.ListenerID{Port: 80}, Name: "a.test", Rules: prefixes(1)}
	alone := costAlone(routeWith(secure), bothPorts).time

	if got := costAlone(routeWith(secure, plain), bothPorts).time; got != alone {
		t.Errorf("got %v with rules on another listener, want %v", got, alone)
	}
	if got := costAlone(routeWith(secure, secure), bothPorts).time; got <= alone {
		t.Errorf("got %v with more rules on the same listener, want more than %v", got, alone)
	}
}

func TestCostDoesNotDependOnTheOrderOfRules(t *testing.T) {
	plain := forwarding(lb.Rule{})
	for name, rule := range map[string]*lb.Rule{
		"allow list": forwarding(lb.Rule{Sources: oneRange}),
		"rewrite":    forwarding(lb.Rule{RewritePrefix: "/a"}),
	} {
		first := costAlone(routeWith(lb.VirtualHost{Rules: []*lb.Rule{rule, plain}}), bothPorts)
		last := costAlone(routeWith(lb.VirtualHost{Rules: []*lb.Rule{plain, rule}}), bothPorts)
		if first != last {
			t.Errorf("%s: got %+v as the first rule, and %+v as the last", name, first, last)
		}
	}
}

func TestSharedRulesAndExpressionsAreAnalyzedOnce(t *testing.T) {
	m := newMeasurer()
	rule := forwarding(lb.Rule{Match: regexPath("/a.*"), Sources: oneRange})
	m.rule(rule)
	steps, bytes := m.guardSteps, m.analyzedBytes

	m.rule(rule)
	m.expression(rule.Path)
	if m.guardSteps != steps || m.analyzedBytes != bytes {
		t.Errorf("got %d steps and %d bytes, want still %d and %d", m.guardSteps, m.analyzedBytes, steps, bytes)
	}
}

func TestExhaustedAnalysisAssumesTheWorst(t *testing.T) {
	for name, costOf := range map[string]func(*measurer, string) expression{
		"expression": (*measurer).expression,
		"guard":      (*measurer).guardExpression,
	} {
		m := newMeasurer()
		m.analyzedBytes = maxAnalyzedBytes
		m.guardSteps = maxAnalyzedBytes

		if got := costOf(m, "/last"); got.match != dfaStepTime {
			t.Errorf("got %+v for the last %s within the limit, want linear time", got, name)
		}
		if got := costOf(m, "/next"); got != largeExpression(regex.MaxProgramSize) {
			t.Errorf("got %+v for the next %s, want the highest cost", got, name)
		}
	}
}

func TestSlowRewriteIsRejected(t *testing.T) {
	for groups, want := range map[int]bool{5: false, 20: true} {
		rule := forwarding(lb.Rule{Match: regexPath("/" + strings.Repeat("(.*)", groups)), RewritePath: "/a"})
		got := decide(DefaultBytes, candidate("web", 1, onHost("a.test", []*lb.Rule{rule}))).Result("web").Rejection
		if strings.Contains(got, "rewriting one path") != want {
			t.Errorf("%d groups: got the rejection %q, want one for the rewrite: %t", groups, got, want)
		}
	}
}
