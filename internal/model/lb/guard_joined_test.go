package lb_test

import (
	"net/http"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestRewriteCannotJoinDotsToLeaveItsDirectory(t *testing.T) {
	for _, target := range []string{"/public/$1.$2", "/public/$1$2"} {
		rule := pathRule("rewrite", lb.PathRegex, `/img/(.*)_(.*)`)
		rule.RewritePath = target
		steps := (&lb.Host{Rules: []*lb.Rule{rule}}).Steps(lb.EscapedPaths)

		for path, want := range map[string]string{
			"/img/_./secret":      "400",
			"/img/._/secret":      "400",
			"/img/._./secret":     "400",
			"/img/%2e_.%2Fsecret": "400",
			"/img/logo_png":       "rewrite",
			"/img/.hidden_.png":   "rewrite",
		} {
			if got := firstMatch(steps, http.MethodGet, path); got != want {
				t.Errorf("%s rewritten to %s: got %s, want %s", path, target, got, want)
			}
		}
	}
}

func TestRewriteCannotCompleteAnEscape(t *testing.T) {
	for _, test := range []struct{ target, path, want string }{
		{"/public/$1$2", "/img/%2_e%2e/secret", "400"},
		{"/public/$1$2", "/img/%2e%_2e/secret", "400"},
		{"/public/$1$2", "/img/..%2_fsecret", "400"},
		{"/public/$2$1", "/img/e%2e/secret_%2", "400"},
		{"/public/$1e/$2", "/img/.%2_secret", "400"},
		{"/public/$1$2", "/img/a%20b_%C3%A9%25", "rewrite"},
		{"/$1$2", "/img/logo_.png", "rewrite"},
		{"/$2", "/img/100%_a", "rewrite"},
		{"/api/$1", "/img/100%_a", "rewrite"},
		{"/$1/$2", "/img/100%_a", "rewrite"},
	} {
		rule := pathRule("rewrite", lb.PathRegex, `/img/(.*)_(.*)`)
		rule.RewritePath = test.target
		steps := (&lb.Host{Rules: []*lb.Rule{rule}}).Steps(lb.EscapedPaths)

		if got := firstMatch(steps, http.MethodGet, test.path); got != test.want {
			t.Errorf("%s rewritten to %s: got %s, want %s", test.path, test.target, got, test.want)
		}
	}
}

func TestRewriteKeepsGroupThatIsOneDot(t *testing.T) {
	rule := pathRule("rewrite", lb.PathRegex, `/(\w+)(\.)(\w+)`)
	rule.RewritePath = "/public/$1$2$3"
	steps := (&lb.Host{Rules: []*lb.Rule{rule}}).Steps(lb.EscapedPaths)

	if got := firstMatch(steps, http.MethodGet, "/logo.png"); got != "rewrite" {
		t.Errorf("got %s, want rewrite", got)
	}
}

func TestGuardsRefuseCombinedSpellings(t *testing.T) {
	const office = "192.0.2.0/24"
	rules := []*lb.Rule{
		pathRule("keys", lb.PathPrefix, "/api-v1/keys", office),
		pathRule("partners", lb.PathPrefix, "/", "192.0.0.0/16"),
	}
	steps := (&lb.Host{Rules: rules}).Steps(lb.EscapedPaths)

	for path, want := range map[string]string{
		"/API%2Dv1;a=b%5C%2FKeys;c": "403",
		"/;a/;b/api-v1/;c/keys":     "403",
		`/api-v1\keys\`:             "403",
		"/api-v1%3Bx/keys":          "403",
		"/x/%2e.%3B/api-v1/keys":    "400",
		"/api-v1/.;x/keys":          "400",
		"/api-v1/keys%00.png":       "400",
		"/api-v1/keystore":          "partners",
	} {
		if got := firstMatch(steps, http.MethodGet, path); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}
