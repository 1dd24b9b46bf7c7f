//go:build e2e

package layer7test

import (
	"net/http"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
)

func testUnpublishedPaths(e *env) {
	hook := e.rule(lb.PathPrefix, "/webhook", "hook")
	e.apply(e.host("a.test", hook), e.host("*.w.test", hook), e.host("site.test", hook, e.all("site")))

	for host := range strings.FieldsSeq("a.test a.w.test site.test") {
		for _, path := range []string{
			"/webhook/..%2Fadmin", "/webhook/%2e%2e%2fadmin?a=b", "/webhook/..%5Cadmin", "/webhook/%2e%2e;/admin",
			"//webhook/..;/admin", "/webhook/..;?a", "/webhook/..;/admin?\xff",
		} {
			for kind, r := range map[string]result{
				"HTTP/1":  e.getRaw(host, path),
				"HTTP/2":  send(e.client(true), e.request(http.MethodGet, "https://"+host+path, nil)),
				"upgrade": e.sendRaw(http.MethodGet, path, "Host: "+host, "Connection: Upgrade", "Upgrade: other"),
			} {
				// nginx resolves some of these paths before it selects a rule.
				if got := r.String(); got != "400" && got != "404" && got != "site" {
					e.Errorf("%s %q on %s: got %s (%v), want a refusal", kind, path, host, got, r.err)
				}
			}
		}
		e.expectUnchanged(host, "/webhook/group%2Fname", "/webhook/a;b=c%2Fd", "/webhook/a..b?next=/..%2Fc&signature=%41%00")
	}
}

func testLimitSpellings(e *env) {
	limited := func(r *lb.Rule) { r.ClientLimits = &lb.ClientLimits{RequestsPerMinute: 100, BurstMultiplier: 1} }
	const burst = 10
	equally := func(r *lb.Rule) { r.ClientLimits = &lb.ClientLimits{RequestsPerMinute: 1, BurstMultiplier: burst} }
	e.apply(
		e.host("a.test", e.rule(lb.PathPrefix, "/login", "a", limited), e.all("a")),
		e.host("equal.test", e.rule(lb.PathPrefix, "/login", "login", equally), e.all("site", equally)))

	e.expectRefused("a.test", "/LOGIN", "/login;x", "/%2Flogin", "/a/..%2Flogin")
	e.expectUnchanged("a.test", "/login", "/logins", "/a%2Fb")

	e.expect("site", "https://equal.test/LOGIN")
	for range burst - 1 {
		e.expect("login", "http://equal.test/login")
	}
	for _, path := range []string{"/login", "/LOGIN", "/%4Cogin", "/login;x", "/%2Flogin", "/Login?a"} {
		e.equal(path+" after the burst", e.getRaw("EQUAL.test.:80", path), "503")
	}
	e.equal("invalid UTF-8", e.getRaw("equal.test", "/Login?\xff"), "400")
	e.expectUnchanged("equal.test", "/", "/Docs/README;v=1")
}

// expectHeaders sends each header with the value "client", and compares what the backend "a" gets.
func (e *env) expectHeaders(url string, want map[string]string, more ...string) {
	e.Helper()
	for name := range want {
		more = append(more, name, "client")
	}
	got := e.expect("a", url, more...).Header
	for name, value := range want {
		e.equal(name+" for "+url, strings.Join(got.Values("Got-"+name), ","), value)
	}
}

func testHeaderSpellings(e *env) {
	changes := lb.HeaderChanges{
		Remove: []string{"x-user-role"},
		Set: []lb.Header{
			{Name: "x-user", Value: "ann"},
			{Name: "x-empty"},
			{Name: "x-trace", Value: "${header.x-trace}!", Template: true},
		},
	}
	long := strings.Repeat("a-", 100) + "a"
	e.apply(e.host("a.test",
		e.rule(lb.PathPrefix, "/rule", "a", func(r *lb.Rule) { r.RequestHeaders = changes }),
		e.rule(lb.PathPrefix, "/share", "a", func(r *lb.Rule) {
			r.Split = []lb.Share{{Backend: r.Backend, Weight: 1, Headers: &lb.ShareHeaders{Request: changes}}}
			r.Backend = lb.BackendID{}
		}),
		e.rule(lb.PathPrefix, "/long", "a", func(r *lb.Rule) { r.RequestHeaders.Remove = []string{long} }),
		e.all("a")))

	want := map[string]string{
		"X-User":      "ann",
		"X_User":      "",
		"X.User":      "",
		"X-User-Role": "",
		"X-User_Role": "",
		"X_User.Role": "",
		"X-Empty":     "",
		"X-Trace":     "client!",
		"X_Trace":     "",
		"X_User_Name": "client",
	}
	for _, path := range []string{"/rule", "/share", "//rule"} {
		e.expectHeaders("http://a.test"+path, want)
		e.expectHeaders("https://a.test"+path, want, "Connection", "Upgrade", "Upgrade", "other")
	}
	e.expectHeaders("http://a.test/long", map[string]string{strings.Replace(long, "-", "_", 50): ""})
	e.expectHeaders("http://a.test//other", map[string]string{"X_User": "client"})
}

func testStrictHeaderNames(e *env) {
	e.plain.StrictHeaderNames = true
	e.secure.StrictHeaderNames = true
	e.apply(e.host("a.test", e.all("a")))

	for _, url := range []string{"http://a.test/", "https://a.test/"} {
		e.expectHeaders(url, map[string]string{"Api_Key": "", "Api.Key": "", "Api~Key": "", "Api^Key": "", "Api-Key": "client"})
	}
}

func testConnectionOptions(e *env) {
	e.apply(e.host("a.test", e.all("a")))

	// The backend ignores this protocol, and nginx does not offer it.
	got := e.expect("a", "http://a.test/", "Connection", "upgrade, x-user, x-real-ip", "Upgrade", "other").Header
	if value := strings.Join(got.Values("Got-Connection"), ","); value != "" && !strings.EqualFold(value, "upgrade") {
		e.Errorf("the backend got Connection: %s, want at most the upgrade", value)
	}
	e.equal("X-Real-IP", got.Get("Got-X-Real-IP"), "127.0.0.1")

	got = e.expect("a", "http://a.test/", "Connection", "keep-alive, x-user").Header
	e.equal("Connection without an upgrade", got.Get("Got-Connection"), "")
}
