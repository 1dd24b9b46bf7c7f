package gatewaygraph

import (
	"fmt"
	"strings"
	"testing"

	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

func TestExpressionsOfRouteAreLimitedTogether(t *testing.T) {
	var rule gwv1.HTTPRouteRule // It has no backend, so it restricts access.
	for i := range 64 {
		text := fmt.Sprint(i, strings.Repeat("a", 900))
		rule.Matches = append(rule.Matches, gwv1.HTTPRouteMatch{
			Path:    &gwv1.HTTPPathMatch{Type: new(gwv1.PathMatchRegularExpression), Value: new("/" + text)},
			Headers: []gwv1.HTTPHeaderMatch{{Type: new(gwv1.HeaderMatchRegularExpression), Name: "a", Value: text}},
		})
	}
	if got := fmt.Sprint(convertAlone(rule).hostDenial); !strings.Contains(got, "in total") {
		t.Errorf("got %q as the reason to refuse the hosts, want the limit for all expressions", got)
	}
}
