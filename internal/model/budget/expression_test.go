package budget

import "testing"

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
