package regex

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
