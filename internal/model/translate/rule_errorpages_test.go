package translate_test

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
)

// The request for a page would otherwise be routed to the other host, and return that host's response.
func TestErrorPagesExcludeARewrittenHostname(t *testing.T) {
	rule := &v1alpha1.RouteRule{
		Backend:         "web",
		RewriteHostname: "other.example.com",
		ErrorPages:      &v1alpha1.ErrorPages{Backend: "pages", StatusCodes: []int32{404}},
	}
	if _, err := translate.CheckRule(rule); err == nil {
		t.Error("the rule is accepted")
	}
}
