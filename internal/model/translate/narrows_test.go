package translate_test

import (
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/translate"
	"sigs.k8s.io/yaml"
)

func TestNarrowsReportsOnlyRulesThatExcludeClients(t *testing.T) {
	const (
		open   = `{backend: web}`
		wide   = `{backend: web, sourceRanges: [10.0.0.0/8]}`
		narrow = `{backend: web, sourceRanges: [10.1.0.0/16]}`
		either = `backend: web, satisfyAny: true, basicAuth: {credentials: users}`
	)
	parse := func(text string) *v1alpha1.RouteRule {
		rule := &v1alpha1.RouteRule{}
		if err := yaml.UnmarshalStrict([]byte(text), rule); err != nil {
			t.Fatal(err)
		}
		return rule
	}
	for _, c := range []struct {
		old, next string
		want      bool
	}{
		{open, wide, true},
		{wide, narrow, true},
		{wide, `{}`, true},
		{wide, `{backend: web, denyHost: true}`, true},
		{`{sourceRanges: [10.0.0.0/8], ` + either + `}`, `{` + either + `}`, true},
		{wide, open, false},
		{narrow, wide, false},
		{`{}`, narrow, false},
		{wide, `{backend: other, path: {type: Exact, value: /a}, timeout: 5s, sourceRanges: [10.0.0.0/8]}`, false},
	} {
		if got := translate.Narrows(parse(c.old), parse(c.next)); got != c.want {
			t.Errorf("from %s to %s: got %t, want %t", c.old, c.next, got, c.want)
		}
	}
}
