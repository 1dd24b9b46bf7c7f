package regex

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestSetLimitsEachExpression(t *testing.T) {
	for _, c := range []struct {
		text string
		want error
	}{
		{`/dashboard\b[^/]+\x{2f}\x41\\p`, nil},
		{strings.Repeat(".{1000}", 3000), errTooLarge},
		{`.{1000}`, errTooLarge},
		{`(?:.{1000}){0}`, errTooLarge},
		{`[\PL]`, errNotASCII},
		{`\Q\\E\pL`, errNotASCII},
		{`(?i)[B-\x{1e942}]`, errNotASCII},
		{`(?i)[B-語]`, errNotASCII},
	} {
		var set Set
		_, embedErr := set.Embed(".*", c.text, ".*")
		if err := set.Check(c.text); !errors.Is(err, c.want) || !errors.Is(embedErr, c.want) {
			t.Errorf("%.40s: got the errors %v and %v, want %v", c.text, err, embedErr, c.want)
		}
	}
}

func TestSetChargesEachDifferentExpressionOnce(t *testing.T) {
	const length = 512
	var set Set
	for range 2 {
		for i := range maxTotalLength / length {
			if err := set.Check(fmt.Sprintf("%0*d", length, i)); err != nil {
				t.Fatalf("expression %d: %v", i, err)
			}
		}
	}
	if err := set.Check("a"); !errors.Is(err, errTooMany) {
		t.Errorf("got %v, want %v", err, errTooMany)
	}
}

func TestPatternCannotLeaveItsGroup(t *testing.T) {
	for _, pattern := range []string{`a)|(b`, `a\Q`} {
		if _, err := new(Set).Embed("/", pattern, ".*"); !IsSyntaxError(err) {
			t.Errorf("%s: got %v, want a syntax error", pattern, err)
		}
	}
}

func TestFormatKeepsMeaning(t *testing.T) {
	for _, text := range []string{
		`(?i)/api(/|$)(.*)`, `^/a.*?\.css\z`, `(?:ab|cd){2,5}x{3,}y?`, `[^/;]+[\^a-c-]\W`, `[^\x00-A]`, `(?s).\b(?m)^$`, `(?U)a+(|b)`,
	} {
		want, err := parse(text)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := ParseAccepted(Format(want)); err != nil || got.String() != want.String() {
			t.Errorf("%s: got %s and the error %v", text, Format(want), err)
		}
	}
}
