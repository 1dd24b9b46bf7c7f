// Package diagnostic builds the diagnostics that users read in conditions, events and command output.
// It imports only the standard library.
package diagnostic

import (
	"cmp"
	"fmt"
	"strings"
)

// Problem holds the reason and message of an unmet condition.
type Problem struct{ Reason, Message string }

// Problemf returns a Problem with a formatted message.
func Problemf[Reason ~string](reason Reason, format string, args ...any) *Problem {
	return &Problem{string(reason), fmt.Sprintf(format, args...)}
}

// First returns the first problem that is not nil. A condition has room for only one.
func First(problems ...*Problem) *Problem { return cmp.Or(problems...) }

// Truncate cuts s to at most limit bytes and, if it removed anything, appends an ellipsis.
func Truncate(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit], "") + "…"
}

// Shorten cuts the middle out of a message of more than limit bytes. It keeps the start, which has the
// cause, and the last sentence or clause, which has the next step.
func Shorten(s string, limit int) string {
	if len(s) <= limit {
		return s
	}

	end := strings.ToValidUTF8(s[len(s)-limit/3:], "")
	for _, separator := range []string{". ", "; "} {
		if i := strings.LastIndex(s, separator); i >= 0 && len(s)-i <= limit*2/3 {
			end = s[i:]
			break
		}
	}
	return Truncate(s, limit-len(end)-len("…")) + end
}

// Message truncates s to fit a status message field, which holds 1,024 bytes.
func Message(s string) string { return Truncate(s, 1000) }

// Capitalize converts the first character of s to upper case if it is an ASCII letter.
func Capitalize(s string) string {
	if s == "" || s[0] < 'a' || s[0] > 'z' {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

// Sentence shortens s to fit a status field, capitalizes it and ends it with a period. A first word that
// looks like a field path or an object name keeps its case.
func Sentence(s string) string {
	s = Shorten(s, 1000)
	if word, _, _ := strings.Cut(s, " "); !strings.ContainsAny(word, "./[0123456789") {
		s = Capitalize(s)
	}
	if s == "" || strings.HasSuffix(s, ".") || strings.HasSuffix(s, "…") {
		return s
	}
	return s + "."
}

// List joins the first limit names and counts the rest: "a, b and 3 more".
func List(names []string, limit int) string { return join(names, limit, ", ", " and ") }

// Clauses is like List for items that may contain commas: "a; b; 3 more".
func Clauses(items []string, limit int) string { return join(items, limit, "; ", "; ") }

func join(items []string, limit int, sep, lastSep string) string {
	if len(items) <= limit {
		return strings.Join(items, sep)
	}
	return fmt.Sprintf("%s%s%d more", strings.Join(items[:limit], sep), lastSep, len(items)-limit)
}
