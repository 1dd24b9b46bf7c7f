package regex

import (
	"fmt"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"
)

// Format returns the text of re, without the names of its groups. Use it instead of re.String, which takes
// milliseconds for each class such as [^/], because it looks up the other cases of all its characters.
func Format(re *syntax.Regexp) string {
	var out strings.Builder
	format(&out, re)
	return out.String()
}

// format writes a parsed regular expression to out as text, for Format. It handles character classes and the
// nodes that can contain them itself, because re.String takes milliseconds for a class such as [^/].
func format(out *strings.Builder, re *syntax.Regexp) {
	switch re.Op {
	case syntax.OpConcat:
		for _, sub := range re.Sub {
			format(out, sub)
		}
	case syntax.OpCapture:
		formatGroup(out, "(", re.Sub)
	case syntax.OpAlternate:
		formatGroup(out, "(?:", re.Sub)
	case syntax.OpStar, syntax.OpPlus, syntax.OpQuest, syntax.OpRepeat:
		formatGroup(out, "(?:", re.Sub)
		out.WriteString(Repetition(re))
		if re.Flags&syntax.NonGreedy != 0 {
			out.WriteString("?")
		}
	case syntax.OpCharClass:
		out.WriteString(formatClass(re))
	case syntax.OpAnyCharNotNL:
		out.WriteString(".")
	default:
		out.WriteString(re.String())
	}
}

func formatGroup(out *strings.Builder, opening string, options []*syntax.Regexp) {
	out.WriteString(opening)
	for i, option := range options {
		if i > 0 {
			out.WriteString("|")
		}
		format(out, option)
	}
	out.WriteString(")")
}

// formatClass writes a character class in RE2 syntax. A class that extends to the last Unicode character is written
// in negated form, such as [^/]. isPlainASCII ensures that either a class or its complement has few characters.
func formatClass(class *syntax.Regexp) string {
	if !slices.Contains(class.Rune, unicode.MaxRune) {
		return class.String()
	}

	complement := &syntax.Regexp{Op: syntax.OpCharClass}
	var next rune
	for pair := range slices.Chunk(class.Rune, 2) {
		if pair[0] > next {
			complement.Rune = append(complement.Rune, next, pair[0]-1)
		}
		next = pair[1] + 1
	}
	if len(complement.Rune) == 0 {
		return "(?s:.)"
	}
	return "[^" + strings.TrimPrefix(complement.String(), "[")
}

// Repetition returns the operator of a repetition, such as + or {2,5}.
func Repetition(re *syntax.Regexp) string {
	switch {
	case re.Op == syntax.OpStar:
		return "*"
	case re.Op == syntax.OpPlus:
		return "+"
	case re.Op == syntax.OpQuest:
		return "?"
	case re.Max < 0:
		return fmt.Sprintf("{%d,}", re.Min)
	}
	return fmt.Sprintf("{%d,%d}", re.Min, re.Max)
}
