package routespec_test

import "testing"

func TestRestrictedRuleThatOvertakesAnotherTightens(t *testing.T) {
	const (
		open   = `{path: {type: RegularExpression, value: "/.*"}, backend: web},`
		office = `{path: {type: RegularExpression, value: "/admin.*"}, backend: web, sourceRanges: [10.0.0.0/8]},`
	)
	openFirst, officeFirst := parseSpec(t, withRules(open+office)), parseSpec(t, withRules(office+open))

	edit := compare(openFirst, officeFirst)
	if first := edit.Fallback.VirtualHosts[0].Rules[0]; !edit.Tightens || first.Backend != "" {
		t.Errorf("tightens: %t, and the open rule has the backend %q; want true and none", edit.Tightens, first.Backend)
	}
	if compare(officeFirst, openFirst).Tightens {
		t.Error("moving the open rule up tightens access")
	}
}
