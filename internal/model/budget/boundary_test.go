package budget

import (
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
)

func TestWordBoundaryKeepsHostOpen(t *testing.T) {
	for _, path := range []string{`(?i)(?:/dashboard\b).*`, `.*?(?:\badmin\b).*`} {
		admin := allowListed(rules(1, lb.PathRegex, "%d"))
		admin[0].Path = path

		a := decide(DefaultBytes, candidate("site", 1, onHost("a.test", prefixes(1))), candidate("admin", 2, onHost("a.test", admin)))
		if got := a.Result("admin").Rejection; got != "" {
			t.Errorf("%s: got the rejection %q", path, got)
		}
	}
}

func TestAssertionsDoNotHideLargeAutomata(t *testing.T) {
	for text, wantLinear := range map[string]bool{
		`/a\Bb.*`:             true,
		`(?m)^/a$`:            true,
		`.*\B.{20}`:           false,
		`(?ms).*^.{20}`:       false,
		`\b^[ab]*a[ab]{16}`:   false,
		`/\b\b[ab]*a[ab]{16}`: false,
	} {
		if got := analyze(text); (got.match == dfaStepTime) != wantLinear {
			t.Errorf("%s: got %v per byte, want linear: %t", text, got.match, wantLinear)
		}
	}
}
