package budget

import (
	"regexp/syntax"
	"testing"
)

func TestProgramSizeCountsByteRanges(t *testing.T) {
	for text, wantFits := range map[string]bool{
		`(?i)(?:/api(/|$)(.*)).*`:       true,
		`(?i)(?:/admin/[\w.-]{1,64}).*`: true,
		`/[ab]*a[ab]{400}c`:             true,
		`/admin/[\w.-]{1,200}`:          false,
		`/.{200}`:                       false,
		`/\pL`:                          false,
		`/[a-z]{1000}[0-9]{1000}`:       false,
	} {
		re, err := syntax.Parse(text, syntax.Perl)
		if err != nil {
			t.Fatal(err)
		}
		if size := ProgramSize(re); (size <= MaxProgramSize) != wantFits {
			t.Errorf("%s: got the size %d, want that it fits: %t", text, size, wantFits)
		}
	}
}

func TestAnalyzeRecognizesLinearExpressions(t *testing.T) {
	for text, wantLinear := range map[string]bool{
		`(?i)(?:/api(/|$)(.*)).*`:       true,
		`(?i)(?:/admin/[\w.-]{1,64}).*`: true,
		`^/users/[0-9a-f]{32}/.*\.png$`: true,
		`.*Mobile.*`:                    true,
		`/[ab]*a[ab]{400}c`:             false,
		`/[ab]*a[ab]{16}c`:              false,
		`.*\b.{20}`:                     false,
	} {
		if got := analyze(text); (got.match == dfaStepTime) != wantLinear {
			t.Errorf("%s: got %v per byte, want linear: %t", text, got.match, wantLinear)
		}
	}
}
