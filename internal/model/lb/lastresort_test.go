package lb_test

import (
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func withPages(a lb.Attachment) lb.Attachment {
	pages := openRule("pages", "/")
	pages.LastResort = true
	a.Route.Hosts[0].Rules = append(a.Route.Hosts[0].Rules, pages)
	a.Route.Unlisted = &lb.VirtualHost{Rules: []*lb.Rule{pages}}
	return a
}

func TestLastResortGetsOnlyUnmatchedRequests(t *testing.T) {
	fallback := openRule("own", "/")
	fallback.Fallback = true
	shop := withPages(attach("a", "1", hostWith("shop.test", openRule("shop", "/cart"))))

	for _, test := range []struct {
		host  string
		other lb.Attachment
		want  string
	}{
		{"shop.test", attach("a", "2"), "/cart shop, / pages"},
		{"shop.test", attach("a", "2", hostWith("*.test", fallback)), "/cart shop, / own"},
		{"shop.test", attach("b", "0", hostWith("shop.test", openRule("b", "/b"))), "/b b"},
		{"unknown.test", attach("a", "2"), "/ pages"},
		{"unknown.test", attach("a", "2", hostWith("", fallback)), "/ own"},
	} {
		if got := strings.Join(mergedRules(test.host, shop, test.other), ", "); got != test.want {
			t.Errorf("got %q for %s, want %q", got, test.host, test.want)
		}
	}
}

func TestLastResortDoesNotChangeGuards(t *testing.T) {
	styles := openRule("shop", `/admin/.*\.css`)
	styles.PathType = lb.PathRegex
	paths := func(a lb.Attachment) (paths []string) {
		hosts := lb.MergeHosts([]lb.Attachment{a}, lb.HTTPPort{HasCertificate: func(lb.CertificateID) bool { return false }})
		for _, step := range lb.FindHost(hosts, "shop.test").Steps(lb.EscapedPaths) {
			paths = append(paths, step.Path)
		}
		return paths
	}

	shop := attach("a", "1", hostWith("shop.test", styles))
	want := append(paths(shop), "/")
	if got := paths(withPages(shop)); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
