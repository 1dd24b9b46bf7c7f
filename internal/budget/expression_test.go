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

func TestInstructionsOfEachOperator(t *testing.T) {
	for text, want := range map[string]int{
		`abc`:    3,
		`a[0-9]`: 2,
		`ab|cd`:  6,
		`(a)`:    3,
		`a*`:     3,
		`a+`:     3,
		`a?`:     2,
		`a{5}`:   5,
		`a{2,5}`: 8,
		`a{5,}`:  7,

		// One instruction matches both cases of ASCII letters.
		`(?i)a`:       1,
		`[A-Ca-c]`:    1,
		`[A-Cx-z]`:    2,
		`[0-9A-Ca-c]`: 2,

		// Other characters have several bytes.
		`é`:                    2,
		`(?i)é`:                4,
		`.`:                    8,
		`(?s).`:                8,
		`[à-ü]`:                12,
		`[a-ü]`:                13,
		`[\x{80}-\x{10FFFF}]`:  6,
		`[\x{100}-\x{10FFFF}]`: 12,
	} {
		re, err := syntax.Parse(text, syntax.Perl)
		if err != nil {
			t.Fatal(err)
		}
		if got := nodeSize(re); got != want {
			t.Errorf("%s: got %d instructions, want %d", text, got, want)
		}
	}
}

func TestDFAHasOnlyReachableStates(t *testing.T) {
	// Each count includes the state in which no further character matches.
	for text, want := range map[string]int{
		`abc`:     4,
		`(abc)`:   4,
		`a(?:)bc`: 4,
		`ab|cd`:   4,
		`a*a*`:    2,
		`^abc$`:   4,
		`a^bc`:    2,
		`$abc`:    1,
	} {
		d := &dfa{maxStates: maxDFAStates, maxSteps: maxDFASteps}
		if _, small := d.construct(text); !small || len(d.states) != want {
			t.Errorf("%s: got %d states (complete: %t), want %d", text, len(d.states), small, want)
		}
	}
}

func TestDFAIsSmallOnlyWithinAllLimits(t *testing.T) {
	const plenty = 1 << 20
	for name, c := range map[string]struct {
		text          string
		states, steps int
		want          bool
	}{
		"just enough states": {`abc`, 4, plenty, true},
		"too many states":    {`abc`, 3, plenty, false},
		"too many steps":     {`abc`, plenty, 3, false},
		"long program":       {`a{990}`, plenty, plenty, true},
		"too long a program": {`a{1000}`, plenty, plenty, false},
		"invalid":            {`(`, plenty, plenty, false},
	} {
		d := &dfa{maxStates: c.states, maxSteps: c.steps}
		if _, got := d.construct(c.text); got != c.want {
			t.Errorf("%s: got small: %t, want %t", name, got, c.want)
		}
	}
}
