package lb_test

import (
	"net/http"
	"net/netip"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

// expectMatches takes the result of firstMatch for each path.
func expectMatches(t *testing.T, rules []*lb.Rule, want map[string]string) {
	t.Helper()
	steps := (&lb.Host{Rules: rules}).Steps(lb.EscapedPaths)
	for path, result := range want {
		if got := firstMatch(steps, http.MethodGet, path); got != result {
			t.Errorf("%s: got %s, want %s", path, got, result)
		}
	}
}

func TestClientCannotLeaveAPublishedPath(t *testing.T) {
	for name, rules := range map[string][]*lb.Rule{
		"only path":              {openRule("hook", "/webhook")},
		"beside another backend": {openRule("hook", "/webhook"), openRule("site", "/")},
		"with an allow list":     {pathRule("hook", lb.PathPrefix, "/webhook", "192.0.2.0/24")},
		"expression":             {pathRule("hook", lb.PathRegex, "/webhook/.*")},
	} {
		t.Run(name, func(t *testing.T) {
			expectMatches(t, rules, map[string]string{
				"/webhook/..%2Fadmin":     "400",
				"/webhook/%2e%2e%5cadmin": "400",
				"/webhook/%2e%2e;/admin":  "400",
				"/webhook/group%2Fname":   "hook",
				"/webhook/a//b..c;d":      "hook",
			})
		})
	}
}

func TestParameterCannotPublishAPath(t *testing.T) {
	styles := pathRule("styles", lb.PathRegex, `/.*\.css`)
	expectMatches(t, []*lb.Rule{styles}, map[string]string{"/a/b.css": "styles", "/admin;.css": "404"})
}

func TestClientLimitsCoverOtherSpellings(t *testing.T) {
	strict := lb.ClientLimits{RequestsPerSecond: 2, RequestsPerMinute: 2, ConcurrentRequests: 2, BurstMultiplier: 2}
	with := func(change func(*lb.ClientLimits)) *lb.ClientLimits {
		limits := strict
		change(&limits)
		return &limits
	}
	office := []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}

	for name, c := range map[string]struct {
		site *lb.ClientLimits
		want string
	}{
		"no limits":        {nil, "403"},
		"more per second":  {with(func(l *lb.ClientLimits) { l.RequestsPerSecond = 3 }), "403"},
		"any per minute":   {with(func(l *lb.ClientLimits) { l.RequestsPerMinute = 0 }), "403"},
		"more at once":     {with(func(l *lb.ClientLimits) { l.ConcurrentRequests = 3 }), "403"},
		"larger burst":     {with(func(l *lb.ClientLimits) { l.BurstMultiplier = 3 }), "403"},
		"exempt clients":   {with(func(l *lb.ClientLimits) { l.Exempt = office }), "403"},
		"same limits":      {&strict, "site"},
		"fewer per second": {with(func(l *lb.ClientLimits) { l.RequestsPerSecond = 1 }), "site"},
	} {
		t.Run(name, func(t *testing.T) {
			login, site := openRule("login", "/login"), openRule("site", "/")
			login.ClientLimits = &strict
			site.ClientLimits = c.site
			expectMatches(t, []*lb.Rule{login, site}, map[string]string{
				"/LOGIN":        c.want,
				"/login;x":      c.want,
				"/%2Flogin":     c.want,
				"/a/..%2Flogin": "400",
				"/login":        "login",
				"/logins":       "site",
			})
		})
	}
}
