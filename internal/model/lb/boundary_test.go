package lb_test

import (
	"net/http"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestEscapesDoNotHideWordBoundaries(t *testing.T) {
	for _, c := range []struct{ expression, path, want string }{
		{`.*\badmin\b.*`, "/x%2Fadmin", "403"},
		{`.*\badmin\b.*`, "/sysadmin", "open"},
		{`.*\b_admin`, "/%5Fadmin", "403"},
		{`/x-\badmin`, "/x%2Dadmin", "403"},
		{`/x/.*\badmin`, "/x%2Fadmin", "403"},
		{`/admins?\b.*`, "/Admin%2Fx", "403"},
		{`/admins?\b.*`, "/administrator", "open"},
	} {
		host := &lb.Host{Rules: []*lb.Rule{pathRule("admin", lb.PathRegex, c.expression, "192.0.2.0/24"), openRule("open", "/")}}
		if got := firstMatch(host.Steps(lb.EscapedPaths), http.MethodGet, c.path); got != c.want {
			t.Errorf("%s: got %s for %s, want %s", c.expression, got, c.path, c.want)
		}
	}
}
