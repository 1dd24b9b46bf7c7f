package main

import "testing"

func TestFindUnmeasuredExpressions(t *testing.T) {
	const header = `package x; import ("regexp"; tree "regexp/syntax"; "fairlead.dev/fairlead/internal/model/regex"); `
	for code, want := range map[string]int{
		`var a = regexp.MustCompile("a")`:           0,
		`func f() { a.Match(regexp.QuoteMeta(s)) }`: 0,
		`var compile = regexp.Compile`:              1,
		`var f = func() { regexp.MustCompile(s) }`:  1,
		`func f() { regexp.MatchString(s, value) }`: 1,
		`func f() { tree.Compile(re.Simplify()) }`:  2,
		`func f() { regex.CompileAccepted(s) }`:     1,
	} {
		found, err := findUnmeasuredExpressions("internal/agent/x.go", header+code)
		if err != nil || len(found) != want {
			t.Errorf("%s: got the violations %v and the error %v, want %d violations", code, found, err, want)
		}
	}
}

func TestRepositoryMeasuresAllExpressions(t *testing.T) {
	if err := checkExpressions(t.Output(), "../.."); err != nil {
		t.Error(err)
	}
}
