package budget

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/lb"
)

func TestSlowExpressionCountsWhereverItIs(t *testing.T) {
	const slow = "[ab]*a[ab]{400}c"
	for name, match := range map[string]lb.Match{
		"header":          {PathType: lb.PathPrefix, Path: "/", Headers: []lb.HeaderMatch{{Name: "x", Value: slow, Regex: true}}},
		"query":           {PathType: lb.PathPrefix, Path: "/", Query: []lb.HeaderMatch{{Name: "x", Value: slow, Regex: true}}},
		"after an anchor": {PathType: lb.PathRegex, Path: "^^/" + slow},
		"after a line":    {PathType: lb.PathRegex, Path: "(?m)^/" + slow},
		"alternative":     {PathType: lb.PathRegex, Path: "/ok$|/" + slow},
	} {
		rule := &lb.Rule{Match: match, Backend: lb.BackendID{Pool: "app"}}
		a := decide(DefaultBytes, candidate("slow", 1, onHost("a.test", []*lb.Rule{rule})))
		if got := a.Verdict("slow").Rejection; !strings.Contains(got, "matching one request") {
			t.Errorf("%s: got the rejection %q, want one for the time", name, got)
		}
	}
}

func TestEditedRouteCannotDisplaceNewerOne(t *testing.T) {
	grown := candidate("grown", 1, onHost("a.test", prefixes(3000)))
	grown.Standing = Edited
	newer := candidate("newer", 2, onHost("a.test", prefixes(3000)))

	a := decide(DefaultBytes, grown, newer)
	if a.Verdict("grown").Rejection == "" || a.Verdict("newer").Rejection != "" {
		t.Errorf("got the rejections %q and %q, want only the first", a.Verdict("grown").Rejection, a.Verdict("newer").Rejection)
	}
}
