package contour

import (
	"math"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/apimachinery/pkg/util/validation"
)

func TestContourKeepsGuardsInOrder(t *testing.T) {
	rule := func(prefix string) *lb.Rule {
		return &lb.Rule{Match: lb.Match{PathType: lb.PathPrefix, Path: prefix}, Backend: lb.BackendID{Pool: "web"}}
	}
	admin := rule("/admin")
	admin.Sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
	host := &lb.Host{Rules: []*lb.Rule{rule("/admin/public"), admin, rule("/")}}

	var kinds []string
	previousLength := math.MaxInt
	for _, route := range httpProxyRoutes(host.Steps(lb.EscapedPaths), nil, false) {
		for kind, value := range route.(fields)["conditions"].([]any)[0].(fields) {
			kinds = append(kinds, kind)
			if kind != "regex" {
				continue
			}
			expression := value.(string)
			if len(expression) >= previousLength || expression[0] != '/' || strings.Contains(expression, "//") {
				t.Errorf("Contour would reorder, reject or change %s", expression)
			}
			previousLength = len(expression)
		}
	}
	if want := []string{"regex", "exact", "regex", "exact", "regex", "regex", "prefix"}; !slices.Equal(kinds, want) {
		t.Errorf("got the conditions %q, want %q", kinds, want)
	}
}

func TestContourAcceptsTheRemovedHeaders(t *testing.T) {
	for _, name := range proxyHeadersPolicy()["remove"].([]any) {
		if problems := validation.IsHTTPHeaderName(name.(string)); len(problems) > 0 {
			t.Errorf("%s: %s", name, problems)
		}
	}
}
