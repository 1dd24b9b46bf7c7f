package lb_test

import (
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func pathRule(route string, pathType lb.PathType, path string, sources ...string) *lb.Rule {
	rule := openRule(route, path)
	rule.PathType = pathType
	for _, source := range sources {
		rule.Sources = append(rule.Sources, netip.MustParsePrefix(source))
	}
	return rule
}

// firstMatch returns the Route or the status of the first step that matches a normalized path.
func firstMatch(steps []lb.Step, method, path string) string {
	for _, step := range steps {
		expression := regexp.QuoteMeta(step.Path)
		switch step.PathType {
		case lb.PathRegex:
			expression = step.Path
		case lb.PathPrefix:
			expression = strings.TrimSuffix(expression, "/") + "(/.*)?"
		}
		if step.Method != "" && step.Method != method || !regexp.MustCompile("^(?:"+expression+")$").MatchString(path) {
			continue
		}
		if step.Guard != lb.NoGuard {
			return strconv.Itoa(step.Guard.Status())
		}
		return step.Route
	}
	return "404"
}

func TestGuardsRefuseOtherSpellings(t *testing.T) {
	const office = "192.0.2.0/24"
	open := openRule("open", "/")
	long := strings.Repeat("/a-b", 250)
	rewrite := func(expression, target string) *lb.Rule {
		rule := pathRule("rewrite", lb.PathRegex, expression)
		rule.RewritePath = target
		return rule
	}

	for name, c := range map[string]struct {
		form  lb.PathForm
		rules []*lb.Rule
		want  map[string][]string
	}{
		"prefix": {
			rules: []*lb.Rule{openRule("public", "/a/admin/public"), pathRule("admin", lb.PathPrefix, "/a/admin", office), open},
			want: map[string][]string{
				"400":    {"/x/..%2Fa/admin", "/x%5c%2e%2E%5ca", "/x/..;/a", "/.%2Fa", "/a/admin/public/..%2F", "/a%00", "/%61/admin"},
				"403":    {"/a%2Fadmin", "/a%5Cadmin/x", "/a;x/admin;y", "/;/a/admin", "/%2Fa/admin", "/A/Admin", "/a;%2Fx/admin"},
				"admin":  {"/a/admin", "/a/admin/b%2Fc"},
				"public": {"/a/admin/public/b%2Fc"},
				"open":   {"/projects/group%2Fname", "/a/administrator", "/.well-known/x", "/a...b", "/x;y"},
			},
		},
		"encoded twice": {
			rules: []*lb.Rule{openRule("health", "/health"), pathRule("site", lb.PathPrefix, "/", office)},
			want: map[string][]string{
				"400":    {"/health/%252e%252E/x", "/health/..%252Fx", "/health/a%255c.%252e", "/health/..%253B/x"},
				"health": {"/health/a%252Fb", "/health/%252ea", "/health/100%25"},
			},
		},
		"decoded prefix": {
			form:  lb.DecodedPaths,
			rules: []*lb.Rule{pathRule("admin", lb.PathPrefix, "/a%20b/admin", office), open},
			want: map[string][]string{
				"400":  {`/x\..\a b/admin`, "/x/..;/a b", "/x/%2e%2E/a b", "/x/..%2Fa b"},
				"403":  {`/a b\admin`, "/A B;x/admin/y"},
				"open": {"/a b/administrator", "/.well-known"},
			},
		},
		"exact": {
			rules: []*lb.Rule{pathRule("admin", lb.PathExact, "/caf%C3%A9:1/", office), open},
			want: map[string][]string{
				"403":  {"/caf%C3%A9:1", "/caf%c3%a9%3A1/", "/CAF%C3%89:1;x"},
				"open": {"/caf%C3%A9:1/x", "/cafe:1/"},
			},
		},
		"long path": {
			rules: []*lb.Rule{pathRule("admin", lb.PathPrefix, long, office), open},
			want:  map[string][]string{"admin": {long}, "403": {strings.ToUpper(long)}, "open": {"/a-b/a-b"}},
		},
		"rule without a destination": {
			rules: []*lb.Rule{openRule("denied", "/admin").Denied(), open},
			want:  map[string][]string{"denied": {"/admin"}, "403": {"/Admin"}},
		},
		"same restriction later": {
			rules: []*lb.Rule{
				pathRule("exact", lb.PathExact, "/admin", office),
				pathRule("health", lb.PathExact, "/health"),
				pathRule("prefix", lb.PathPrefix, "/admin", "192.0.2.0/25"),
				open,
			},
			want: map[string][]string{"prefix": {"/admin/"}, "403": {"/ADMIN"}},
		},
		"expressions": {
			rules: []*lb.Rule{
				pathRule("styles", lb.PathRegex, `(?i)(?:/v1/.*\.css).*`),
				pathRule("admin", lb.PathRegex, `/v\d{1,2}/[a-z-]+/(admin|keys)(/|$).*`, office),
				open,
			},
			want: map[string][]string{
				"styles": {"/v1/a/admin/x.css", "/v1/x.css;jsessionid=1"},
				"admin":  {"/v1/a/admin/secret;.css"},
				"403":    {"/V2/a/KEYS", "/v1%2Fa%2Db%2Fadmin", "/v1;x/a;y/admin;z"},
				"open":   {"/v1/a/administrator", "/v123/a/admin", "/v1/a%2Fb"},
			},
		},
		"captures": {
			rules: []*lb.Rule{rewrite(`(?i)(?:/assets(.*)).*`, "/public/$1"), rewrite(`/u/([^/]+)-profile(/.*)?`, "/users/$1/$2"), open},
			want: map[string][]string{
				"400":     {"/assets../secret", "/assets..%2Fsecret", "/assets.%2e;/secret", "/assets/..%2Fsecret", "/u/..-profile"},
				"rewrite": {"/assets/.hidden", "/assets/a..b", "/assets/a%2Fb", "/u/a-profile"},
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			steps := (&lb.Host{Rules: c.rules}).Steps(c.form)
			for want, paths := range c.want {
				for _, path := range paths {
					if got := firstMatch(steps, http.MethodGet, path); got != want {
						t.Errorf("%.60s: got %s, want %s", path, got, want)
					}
				}
			}
		})
	}
}

func TestGuardsTreatHeadLikeGet(t *testing.T) {
	report := pathRule("report", lb.PathExact, "/report", "192.0.2.0/24")
	report.Method = http.MethodGet
	steps := (&lb.Host{Rules: []*lb.Rule{report, openRule("open", "/")}}).Steps(lb.EscapedPaths)
	for method, want := range map[string]string{http.MethodGet: "report", http.MethodHead: "403", http.MethodPost: "open"} {
		if got := firstMatch(steps, method, "/report"); got != want {
			t.Errorf("%s: got %s, want %s", method, got, want)
		}
	}
}

func TestHostsWithOneRestrictionHaveAtMostOneGuard(t *testing.T) {
	restricted := func(path string) *lb.Rule { return pathRule("a", lb.PathPrefix, path, "192.0.2.0/24") }
	for name, c := range map[string]struct {
		rules  []*lb.Rule
		guards int
	}{
		"no rules":         {nil, 0},
		"all paths":        {[]*lb.Rule{openRule("a", "/")}, 0},
		"all restricted":   {[]*lb.Rule{restricted("/")}, 0},
		"exact path":       {[]*lb.Rule{pathRule("a", lb.PathExact, "/a")}, 0},
		"refused":          {[]*lb.Rule{lb.DenyHost("", "a"), openRule("b", "/b")}, 0},
		"open":             {[]*lb.Rule{openRule("a", "/a"), openRule("b", "/")}, 1},
		"restricted alike": {[]*lb.Rule{restricted("/a"), restricted("/b")}, 1},
	} {
		if got := len((&lb.Host{Rules: c.rules}).Steps(lb.EscapedPaths)) - len(c.rules); got != c.guards {
			t.Errorf("%s: got %d guards, want %d", name, got, c.guards)
		}
	}
}

func TestHidesDotSegmentAgreesWithTheGuard(t *testing.T) {
	guard := regexp.MustCompile("^(?:" + lb.EscapedPaths.HiddenDotSegments() + ")$")
	for _, before := range []string{"", "/", `\`, "%2F", ";"} {
		for _, segment := range []string{".", "..", "%2e.", "..;", "...", "%00", "b"} {
			path := "/a" + before + segment
			if got, want := lb.HidesDotSegment(path), guard.MatchString(path); got != want {
				t.Errorf("%s: got %t, want %t", path, got, want)
			}
		}
	}
}

func TestDecodeAlphanumericsKeepsOtherEscapes(t *testing.T) {
	if got, want := lb.DecodeAlphanumerics("/%61%2F%2561%zz%5A"), "/a%2F%2561%zzZ"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestHeaderAliasesMixHyphensAndUnderscores(t *testing.T) {
	got := lb.ProxyHeader{Name: "x-real-ip"}.Aliases("_")
	if want := []string{"x-real_ip", "x_real-ip", "x_real_ip"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
