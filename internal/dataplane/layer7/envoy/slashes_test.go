package envoy

import (
	"regexp"
	"strings"
	"testing"

	routev3 "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	"google.golang.org/protobuf/proto"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

func TestCheckMergesOnlyTheSlashesOfThePath(t *testing.T) {
	for uri, want := range map[string]string{
		"//admin///users":       "/admin/users",
		"/a//b?next=http://c//": "/a/b?next=http://c//",
		"//a%2F%2Fb":            "/a%2F%2Fb",
	} {
		answer, err := accessServiceWith(nil).Check(t.Context(), checkQuestion(map[string]string{mergeKey: "true"}, ":path", uri))
		must(t, err)
		expectEqual(t, uri, headerLines(answer.GetOkResponse().GetHeaders()), []string{":path: " + want})
	}
}

func TestCheckPassesARequestThatContinuesOnAnOpenRoute(t *testing.T) {
	answer, err := accessServiceWith(nil).Check(t.Context(), checkQuestion(nil, ":path", "/a"))
	must(t, err)
	if ok := answer.GetOkResponse(); ok == nil || len(ok.GetHeaders()) > 0 {
		t.Errorf("got %v, want an approval without changes", answer)
	}
}

// slashRouteFor returns the result of mergeSlashes for a host with the rule and an open default.
func slashRouteFor(t *testing.T, rule lb.Rule) *routev3.Route {
	t.Helper()
	rule.Backend = lb.BackendID{Tenant: "blue", Pool: "web"}
	open := &lb.Rule{Match: lb.Match{PathType: lb.PathPrefix, Path: "/"}, Backend: rule.Backend}
	h := &lb.Host{Name: "a.test", Rules: []*lb.Rule{&rule, open}}

	var message routev3.VirtualHost
	must(t, proto.Unmarshal(mergeSlashes(h, routeParts(&layer7.Listener{}, h)), &message))
	if len(message.Routes) != 1 {
		t.Fatalf("got %d routes, want 1", len(message.Routes))
	}
	return message.Routes[0]
}

func TestSlashesAreMergedWhereTheyCouldSelectAnotherRule(t *testing.T) {
	for _, c := range []struct {
		pathType     lb.PathType
		path         string
		merged, kept string
	}{
		{lb.PathPrefix, "/a", "//a", "/a//b"},
		{lb.PathPrefix, "/a/b", "/a//b", "/a/b//c"},
		{lb.PathExact, "/", "//", "/a//"},
		{lb.PathRegex, "/a.*", strings.Repeat("/a", 20) + "//b", "/a/b"},
	} {
		match := slashRouteFor(t, lb.Rule{Match: lb.Match{PathType: c.pathType, Path: c.path}}).GetMatch()
		expression := match.GetSafeRegex().GetRegex()
		if expression == "" {
			expression = regexp.QuoteMeta(match.GetPrefix()) + ".*"
		}

		merges := regexp.MustCompile("^(?:" + expression + ")$").MatchString
		expectEqual(t, c.path+" merges "+c.merged, merges(c.merged), true)
		expectEqual(t, c.path+" merges "+c.kept, merges(c.kept), false)
	}
}

func TestMergedRequestSkipsNoRestriction(t *testing.T) {
	for filter, c := range map[string]struct {
		rule lb.Rule
		// continues is false if the client is redirected instead.
		continues bool
	}{
		ruleSourcesFilter.name:   {lb.Rule{Sources: peerRange}, true},
		deniedSourcesFilter.name: {lb.Rule{DeniedSources: peerRange}, true},
		passwordFilter.name:      {*passwordRule(), true},
		headerAliasesFilter.name: {lb.Rule{RequestHeaders: lb.HeaderChanges{Remove: []string{"x-role"}}}, true},
		clientLimitsFilter.name:  {lb.Rule{ClientLimits: &lb.ClientLimits{ConcurrentRequests: 1}}, false},
	} {
		c.rule.Match = lb.Match{PathType: lb.PathPrefix, Path: "/admin"}
		enabled := slashRouteFor(t, c.rule).GetTypedPerFilterConfig()
		expectEqual(t, filter+": the request continues", enabled[mergeFilter.name] != nil, c.continues)
		expectEqual(t, filter+": the filter runs", enabled[filter] != nil, c.continues)
	}
}
