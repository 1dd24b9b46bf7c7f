// Package regex measures the regular expressions of tenants before it parses or compiles them. A few
// kilobytes can otherwise need gigabytes. No other package parses or compiles an expression at run time,
// which hack/lint checks.
//
// A [Set] accepts or rejects the expressions of one object. The functions named "Accepted" are for the later
// stages, which see only accepted expressions and the guards that are derived from them.
//
// The package imports only the standard library.
package regex

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"strings"
)

const (
	// maxLength applies to one expression. The parser needs quadratic time for some of them.
	maxLength = 1024
	// maxTotalLength applies to the different expressions of a Set.
	maxTotalLength = 64 << 10
)

// These errors complete a sentence about an expression, and end with the fix.
var (
	errTooLarge = errors.New("is too large; shorten or simplify it, for example with + instead of {1,200}")
	errNotASCII = errors.New(`is not printable ASCII, or has a Unicode escape such as \pL; use ASCII and percent-encoding`)
	errTooMany  = errors.New("exceeds the limit of 64 KiB of regular expressions in total; move some to another Ingress or route")
)

// IsSyntaxError reports whether an error of a Set is about the syntax. All others are about a limit. They
// complete a sentence about the expression, and end with the fix.
func IsSyntaxError(err error) bool {
	var invalid *syntax.Error
	return errors.As(err, &invalid)
}

// parse parses an untrusted regular expression. It checks the length and the characters before parsing, and the
// estimated program size afterward, because a short expression can need a lot of memory to parse or compile.
func parse(text string) (*syntax.Regexp, error) {
	if len(text) > maxLength {
		return nil, errTooLarge
	}
	if !isPlainASCII(text) {
		return nil, errNotASCII
	}

	re, err := syntax.Parse(text, syntax.Perl) // It does not expand repetitions.
	if err != nil {
		return nil, err
	}
	if ProgramSize(re) > MaxProgramSize {
		return nil, errTooLarge
	}
	return re, nil
}

// isPlainASCII rules out what the parser itself expands. It copies a table for each class such as \pL, and
// to ignore case, it visits each character of a range such as [B-\x{1e942}].
func isPlainASCII(text string) bool {
	escaped := false
	for i, c := range text {
		switch {
		case c < ' ' || c > '~':
			return false
		case escaped && (c == 'p' || c == 'P'):
			return false
		case escaped && strings.HasPrefix(text[i:], "x{") && strings.Index(text[i:], "}") > len("x{ff"):
			return false
		}
		escaped = !escaped && c == '\\'
	}
	return true
}

// Set checks the expressions of one object, and limits their total length. A repeated expression costs nothing.
// The zero value is empty. Neither a Set nor its Expressions are safe for concurrent use.
type Set struct {
	length   int
	checked  map[string]error
	embedded map[embedding]embedded
}

type embedding struct{ before, pattern, after string }

type embedded struct {
	expression *Expression
	err        error
}

// Check returns an error if text is invalid or exceeds a limit.
func (s *Set) Check(text string) error {
	if err, known := s.checked[text]; known {
		return err
	}
	if err := s.charge(len(text)); err != nil {
		return err
	}

	if s.checked == nil {
		s.checked = map[string]error{}
	}
	_, err := parse(text)
	s.checked[text] = err
	return err
}

// Embed is like Check for the expression that matches before, pattern and after, and returns that.
func (s *Set) Embed(before, pattern, after string) (*Expression, error) {
	key := embedding{before + "(?:", pattern, ")" + after}
	if result, known := s.embedded[key]; known {
		return result.expression, result.err
	}
	if err := s.charge(len(key.before) + len(pattern) + len(key.after)); err != nil {
		return nil, err
	}

	if s.embedded == nil {
		s.embedded = map[embedding]embedded{}
	}
	expression, err := key.expression()
	s.embedded[key] = embedded{expression, err}
	return expression, err
}

// charge counts an expression's length toward the total of the Set. It returns an error if the expression or the
// total would be too long.
func (s *Set) charge(length int) error {
	switch {
	case length > maxLength:
		return errTooLarge
	case s.length+length > maxTotalLength:
		return errTooMany
	}
	s.length += length
	return nil
}

// expression parses a tenant's pattern together with the text that Fairlead puts before and after it, and
// estimates the size of the RE2 program for the whole. Set.Embed caches the result.
func (e embedding) expression() (*Expression, error) {
	// The pattern must be valid on its own, because the added group could balance stray parentheses.
	pattern, err := parse(e.pattern)
	if err != nil {
		return nil, err
	}

	text := e.before + e.pattern + e.after
	whole, err := parse(text)
	if err != nil {
		return nil, err
	}
	return &Expression{Pattern: pattern, Size: ProgramSize(whole), text: text}, nil
}

// Expression is an accepted expression. It is compiled only if it has to match a value.
type Expression struct {
	// Pattern is the embedded part. It must not be modified.
	Pattern *syntax.Regexp
	// Size is the ProgramSize. Matching takes at most that many steps for each byte.
	Size int

	text     string
	compiled *regexp.Regexp
}

// String returns the text of the whole expression.
func (e *Expression) String() string { return e.text }

// Find returns the leftmost match in value and its groups, or nil.
func (e *Expression) Find(value string) []string {
	if e.compiled == nil {
		e.compiled = regexp.MustCompile(e.text) // Only parsing can fail.
	}
	return e.compiled.FindStringSubmatch(value)
}

// ParseAccepted parses an expression that a Set has accepted, or a guard.
func ParseAccepted(text string) (*syntax.Regexp, error) { return syntax.Parse(text, syntax.Perl) }

// CompileAccepted is like ParseAccepted. The result matches only whole values.
func CompileAccepted(text string) (*regexp.Regexp, error) {
	return regexp.Compile("^(?:" + text + ")$")
}

// Program expands re to instructions, unless it exceeds MaxProgramSize.
func Program(re *syntax.Regexp) (*syntax.Prog, error) {
	if ProgramSize(re) > MaxProgramSize {
		return nil, errTooLarge
	}
	return syntax.Compile(re.Simplify())
}
