package lb

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"fairlead.dev/fairlead/internal/model/regex"
)

// PathForm is the form in which a data plane matches a request's path against guards. In each form, dot
// segments are resolved. Repeated slashes can remain after the segments that the host's rules compare.
type PathForm int

const (
	// EscapedPaths are printable ASCII. Letters and digits are decoded; see DecodeAlphanumerics. The
	// expressions have RE2 syntax.
	EscapedPaths PathForm = iota
	// DecodedPaths are bytes without escapes. The expressions are for PCRE, need little backtracking, and
	// have no quotes or doubled backslashes. The host must have no rule with PathRegex.
	DecodedPaths
)

// These expressions are for EscapedPaths, and need the flag i.
const (
	anySlash     = `(?:/|\x5c|%2f|%5c)`
	anyDot       = `(?:\.|%2e)`
	anySemicolon = `(?:;|%3b)`
	anyEscape    = `%[0-9a-f]{2}`
	// parameters is the part of a segment that servlet containers ignore.
	parameters = anySemicolon + `[!-.0-~]*`
	// afterDots ends a dot segment, and matches the rest of the path.
	afterDots = `(?:(?:` + anySlash + `|` + anySemicolon + `).*)?`
	// escapedAlphanumeric remains only if decoding has created a new escape.
	escapedAlphanumeric = `%(?:3[0-9]|[46][1-9a-f]|[57][0-9a])`
)

// The costs are upper estimates of RE2 instructions. Envoy accepts 1,000 in an expression.
const (
	maxLiteralCost = 850
	separatorCost  = 30
	characterCost  = 4
)

// DecodeAlphanumerics decodes the escapes of letters and digits in a path. Guards expect paths in this form,
// so that /%61dmin matches the guard for /admin.
func DecodeAlphanumerics(path string) string {
	if !strings.Contains(path, "%") {
		return path
	}
	var out strings.Builder
	for i := 0; i < len(path); i++ {
		if path[i] == '%' && i+2 < len(path) {
			c, err := strconv.ParseUint(path[i+1:i+3], 16, 8)
			if err == nil && isAlphanumeric(rune(c)) {
				out.WriteByte(byte(c))
				i += 2
				continue
			}
		}
		out.WriteByte(path[i])
	}
	return out.String()
}

func isAlphanumeric(c rune) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
}

var hiddenDotSegments = regexp.MustCompile("^(?:" + EscapedPaths.HiddenDotSegments() + ")$")

// HidesDotSegment reports whether GuardDotSegments refuses one of the EscapedPaths.
func HidesDotSegment(path string) bool {
	// Most paths are spared the expression.
	suspicious := strings.ContainsAny(path, `%\`) || strings.Contains(path, "/.")
	return suspicious && hiddenDotSegments.MatchString(path)
}

// HiddenDotSegments returns the expression of GuardDotSegments. Its only wildcards are ".*".
// It also matches the dot segments that appear if a backend decodes the path twice.
func (f PathForm) HiddenDotSegments() string {
	const segment = anySlash + anyDot + `{1,2}` + afterDots
	if f == DecodedPaths {
		return `(?is).*(?:` + segment + `|\x00.*)`
	}
	return `(?i).*(?:` + strings.ReplaceAll(segment, "%", "%(?:25)?") + `|(?:%00|` + escapedAlphanumeric + `).*)`
}

// separator matches what can stand between two segments, or after the last one.
func (f PathForm) separator() string {
	if f == DecodedPaths {
		return `(?:(?:;[^/]*)?(?:/|\z)|\x5c)+`
	}
	return `(?:(?:` + parameters + `)?(?:` + anySlash + `|\z))+`
}

// spellings returns an expression for all paths that a backend may take for one that m matches, apart
// from those with hidden dot segments. In doubt, it matches too much.
func (f PathForm) spellings(m *Match) string {
	const flags = "(?is)"
	if m.PathType == PathRegex {
		parsed, err := regex.ParseAccepted(m.Path)
		if err != nil {
			return flags + ".*"
		}
		return flags + f.expression(parsed) + f.separator()
	}

	literal := f.literal(strings.TrimRightFunc(decodePath(m.Path), isSeparator))
	if m.PathType == PathPrefix {
		return flags + literal + f.separator() + ".*"
	}
	return flags + literal + f.separator()
}

// literal returns an expression for the spellings of decoded text. Of a very long text, it checks only
// the start.
func (f PathForm) literal(text string) string {
	var out strings.Builder
	cost := 0
	for text != "" && cost < maxLiteralCost {
		c, size := utf8.DecodeRuneInString(text)
		if isSeparator(c) {
			out.WriteString(f.separator())
			cost += separatorCost
			text = strings.TrimLeftFunc(text, isSeparator)
			continue
		}
		character := f.character(text[:size])
		out.WriteString(character)
		cost += characterCost + len(character)
		text = text[size:]
	}
	if text != "" {
		out.WriteString(".*")
	}
	return out.String()
}

// character returns a regular expression for the spellings of one character in a path, such as "-" and "%2d". text
// can also be one byte that is not valid UTF-8.
func (f PathForm) character(text string) string {
	c, size := utf8.DecodeRuneInString(text)
	if isAlphanumeric(c) {
		return text
	}

	options := []string{f.escape(text)}
	if f == EscapedPaths && '!' <= c && c <= '~' {
		options = append(options, regexp.QuoteMeta(text))
	}
	if size > 1 {
		for other := unicode.SimpleFold(c); other != c; other = unicode.SimpleFold(other) {
			options = append(options, f.escape(string(other)))
		}
	}
	return anyOf(options)
}

// escape returns a regular expression for the bytes of text as they appear in a path of form f: percent-encoded, or
// decoded.
func (f PathForm) escape(text string) string {
	format := "%%%02x"
	if f == DecodedPaths {
		format = `\x%02x`
	}
	var out strings.Builder
	for _, b := range []byte(text) {
		fmt.Fprintf(&out, format, b)
	}
	return out.String()
}

func anyOf(options []string) string { return "(?:" + strings.Join(options, "|") + ")" }

// expression widens the regular expression of a restricted path, re, to one that also matches other spellings,
// such as percent-encoded characters and repeated slashes. A guard uses the result to refuse them.
func (f PathForm) expression(re *syntax.Regexp) string {
	if (re.Op == syntax.OpStar || re.Op == syntax.OpPlus) && isAnyCharacter(re.Sub[0]) {
		return "." + regex.Repetition(re)
	}

	var parts []string
	for _, sub := range re.Sub {
		parts = append(parts, f.expression(sub))
	}
	switch re.Op {
	case syntax.OpLiteral:
		return f.literal(decodePath(string(re.Rune)))
	case syntax.OpCharClass, syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return classSpellings(re)
	case syntax.OpEndLine, syntax.OpEndText:
		return f.separator() + `\z`
	case syntax.OpConcat:
		addWordBoundaries(re.Sub, parts)
	case syntax.OpAlternate:
		return anyOf(parts)
	case syntax.OpStar, syntax.OpPlus, syntax.OpQuest, syntax.OpRepeat:
		return anyOf(parts) + regex.Repetition(re)
	}
	return strings.Join(parts, "")
}

// addWordBoundaries modifies parts, which holds the spellings of each element of sequence. An escape ends with
// a letter or digit, so it hides the start of a word. A guard omits \b where it cannot allow for that.
func addWordBoundaries(sequence []*syntax.Regexp, parts []string) {
	if !slices.ContainsFunc(sequence, func(re *syntax.Regexp) bool { return re.Op == syntax.OpWordBoundary }) {
		return
	}

	inWord := false
	for i, re := range sequence {
		switch {
		case re.Op != syntax.OpWordBoundary:
			inWord = endsInWord(re, inWord)
		case inWord:
			parts[i] = `\b`
		case i > 0 && parts[i-1] == ".*":
			parts[i-1] = `(?:.*(?:\b|\W|` + anyEscape + `))?`
		}
	}
}

// endsInWord reports whether the last character after a match of re is certain to be a word character. before
// says the same about the start of the match. A guard uses it to decide whether it can keep a \b of the rule's
// expression.
func endsInWord(re *syntax.Regexp, before bool) bool {
	switch re.Op {
	case syntax.OpLiteral:
		last, _ := utf8.DecodeLastRuneInString(decodePath(string(re.Rune)))
		return syntax.IsWordChar(last)
	case syntax.OpCharClass, syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		for c := range rune(utf8.RuneSelf) {
			if !syntax.IsWordChar(c) && classHas(re, c) {
				return false
			}
		}
		return true
	case syntax.OpAlternate:
		return !slices.ContainsFunc(re.Sub, func(sub *syntax.Regexp) bool { return !endsInWord(sub, before) })
	case syntax.OpStar, syntax.OpQuest, syntax.OpRepeat:
		return (before || re.Min > 0) && endsInWord(re.Sub[0], before)
	}

	for _, sub := range re.Sub {
		before = endsInWord(sub, before)
	}
	return before
}

// classSpellings returns a regular expression for the ways in which a path can spell a member of a character class.
// For simplicity, any percent-encoded byte can stand for the members that are not letters or digits.
func classSpellings(class *syntax.Regexp) string {
	var printable strings.Builder
	var hasPunctuation, hasNonASCII bool
	for bounds := range slices.Chunk(classRanges(class), 2) {
		low, high := bounds[0], bounds[1]
		if low <= '~' && high >= '!' {
			fmt.Fprintf(&printable, `\x%02x-\x%02x`, max(low, '!'), min(high, '~'))
		}
		for c := low; c <= min(high, unicode.MaxASCII); c++ {
			hasPunctuation = hasPunctuation || !isAlphanumeric(c)
		}
		// Single characters are usually the other cases of k and s, which the flag i adds.
		hasNonASCII = hasNonASCII || high > unicode.MaxASCII && high > low
	}

	var options []string
	if printable.Len() > 0 {
		options = append(options, "["+printable.String()+"]")
	}
	if hasNonASCII || printable.Len() == 0 {
		options = append(options, "(?:"+anyEscape+")+")
	} else if hasPunctuation {
		options = append(options, anyEscape)
	}
	if classHas(class, '/') {
		options = append(options, parameters+"/")
	}
	return anyOf(options)
}

func isAnyCharacter(re *syntax.Regexp) bool {
	return re.Op == syntax.OpAnyChar || re.Op == syntax.OpAnyCharNotNL
}

// classRanges returns pairs of a first and a last character, or nil if re is not a class.
func classRanges(re *syntax.Regexp) []rune {
	switch {
	case isAnyCharacter(re):
		return []rune{0, unicode.MaxRune}
	case re.Op == syntax.OpCharClass:
		return re.Rune
	}
	return nil
}

func classHas(re *syntax.Regexp, c rune) bool {
	for bounds := range slices.Chunk(classRanges(re), 2) {
		if bounds[0] <= c && c <= bounds[1] {
			return true
		}
	}
	return false
}

// excludeParameters narrows a rule's path expression so that it cannot match across a path parameter. Some
// applications read /admin/secret;.css as /admin/secret, so an open rule for .*\.css must not take that
// request. The result has the same groups, and its classes match a semicolon only if nothing has to follow
// them.
func excludeParameters(expression string) string {
	parsed, err := regex.ParseAccepted(expression)
	if err != nil {
		return expression
	}
	before := regex.Format(parsed)
	excludeSemicolonsBeforeEnd(parsed)
	after := regex.Format(parsed)
	if after == before {
		return expression
	}
	return after
}

// excludeSemicolonsBeforeEnd modifies re so that its character classes match a semicolon only if nothing has to
// follow them. Some applications ignore a path parameter, reading /admin;.css as /admin, so a pattern such as
// .*\.css must not match across one. re must be a part of the expression after which the path may end.
func excludeSemicolonsBeforeEnd(re *syntax.Regexp) {
	if re.Op != syntax.OpConcat {
		for _, sub := range re.Sub {
			excludeSemicolonsBeforeEnd(sub)
		}
		return
	}

	last := len(re.Sub) - 1
	for last > 0 && isOptional(re.Sub[last]) {
		last--
	}
	for _, sub := range re.Sub[:last] {
		excludeSemicolons(sub)
	}
	for _, sub := range re.Sub[last:] {
		excludeSemicolonsBeforeEnd(sub)
	}
}

// excludeSemicolons removes ";" from every character class in re, including ".", so that they cannot match the start
// of a path parameter. It modifies re.
func excludeSemicolons(re *syntax.Regexp) {
	for _, sub := range re.Sub {
		excludeSemicolons(sub)
	}
	if !classHas(re, ';') {
		return
	}

	var ranges []rune
	for bounds := range slices.Chunk(classRanges(re), 2) {
		if bounds[0] < ';' {
			ranges = append(ranges, bounds[0], min(bounds[1], ';'-1))
		}
		if bounds[1] > ';' {
			ranges = append(ranges, max(bounds[0], ';'+1), bounds[1])
		}
	}
	re.Op = syntax.OpCharClass
	re.Rune = ranges
}

// isOptional reports whether re can match the empty text at the end of a path, as "/?" and "$" do.
func isOptional(re *syntax.Regexp) bool {
	switch re.Op {
	case syntax.OpStar, syntax.OpQuest, syntax.OpEmptyMatch, syntax.OpEndText, syntax.OpEndLine:
		return true
	case syntax.OpCapture, syntax.OpAlternate:
		return slices.ContainsFunc(re.Sub, isOptional)
	case syntax.OpConcat:
		return !slices.ContainsFunc(re.Sub, func(sub *syntax.Regexp) bool { return !isOptional(sub) })
	}
	return false
}

// escapingCaptures returns an expression for each group that the rule's rewrite uses. It matches the
// paths in which the group has the segment "..", as /assets(.*) does in /assets../secret. If the rewrite
// could complete an escape at the end of a group, the result also has incompleteEscape.
func escapingCaptures(rule *Rule) (expressions []string) {
	if rule.PathType != PathRegex || !rewritesPartOfPath(rule) {
		return nil
	}
	parsed, err := regex.ParseAccepted(rule.Path)
	if err != nil {
		return nil // Data planes reject the rule.
	}

	completesEscapes := false
	for number := 1; number <= 9; number++ {
		group := findGroup(parsed, number)
		if group == nil || !strings.Contains(rule.RewritePath, "$"+strconv.Itoa(number)) || !mayMatchDot(group) {
			continue
		}
		original := group.Sub[0]
		group.Sub[0] = withDotSegment("{2}")
		if mayRepeatDot(original) && adjoinsDotOrGroup(rule.RewritePath, number) {
			group.Sub[0] = withDotSegment("{1,2}")
		}
		expressions = append(expressions, regex.Format(requiring(parsed, number)))
		group.Sub[0] = original
		completesEscapes = completesEscapes || precedesHexDigitOrGroup(rule.RewritePath, number)
	}

	if completesEscapes {
		expressions = append(expressions, incompleteEscape)
	}
	return expressions
}

// incompleteEscape matches the invalid paths in which two hexadecimal digits do not follow a percent sign.
const incompleteEscape = `.*%[0-9A-Fa-f]?(?:[^0-9A-Fa-f].*)?`

// precedesHexDigitOrGroup reports whether a rewrite can turn %2 at the end of a group into %2e, as /$1$2 does.
func precedesHexDigitOrGroup(rewrite string, number int) bool {
	reference := "$" + strconv.Itoa(number)
	for _, next := range "$0123456789ABCDEFabcdef" {
		if strings.Contains(rewrite, reference+string(next)) {
			return true
		}
	}
	return false
}

// withDotSegment returns an expression for text with a segment of dots. count is a repetition such as {2}.
func withDotSegment(count string) *syntax.Regexp {
	parsed, _ := regex.ParseAccepted(`(?i)(?:.*` + anySlash + `)?` + anyDot + count + afterDots) // It is valid.
	return parsed
}

var anyGroupReference = regexp.MustCompile(`\$[1-9]`)

// adjoinsDotOrGroup reports whether a rewrite can put a second dot next to one from a group, as /$1.$2 does. The
// rewritten path could then contain "..", and leave the directory that the rule publishes.
func adjoinsDotOrGroup(rewrite string, number int) bool {
	reference := "$" + strconv.Itoa(number)
	othersAsDots := anyGroupReference.ReplaceAllStringFunc(rewrite, func(found string) string {
		if found == reference {
			return found
		}
		return "."
	})
	return strings.Contains(othersAsDots, "."+reference) ||
		strings.Contains(othersAsDots, reference+".") ||
		strings.Contains(othersAsDots, reference+reference)
}

// mayRepeatDot is false for a group such as (\.), whose ordinary value is one dot.
func mayRepeatDot(re *syntax.Regexp) bool {
	if re.Op == syntax.OpStar || re.Op == syntax.OpPlus || re.Op == syntax.OpRepeat {
		return mayMatchDot(re)
	}
	return slices.ContainsFunc(re.Sub, mayRepeatDot)
}

// findGroup returns the capture group with the given number in a parsed regular expression, or nil.
func findGroup(re *syntax.Regexp, number int) *syntax.Regexp {
	if re.Op == syntax.OpCapture && re.Cap == number {
		return re
	}
	for _, sub := range re.Sub {
		if group := findGroup(sub, number); group != nil {
			return group
		}
	}
	return nil
}

// requiring returns an expression for the matches of re in which a group takes part. A guard against a group
// that captures ".." needs this, or it would also refuse the paths that skip an optional group. It does not
// modify re.
func requiring(re *syntax.Regexp, group int) *syntax.Regexp {
	i := slices.IndexFunc(re.Sub, func(sub *syntax.Regexp) bool { return findGroup(sub, group) != nil })
	if i < 0 {
		return re
	}

	inner := requiring(re.Sub[i], group)
	switch re.Op {
	case syntax.OpConcat:
		subs := slices.Clone(re.Sub)
		subs[i] = inner
		return &syntax.Regexp{Op: syntax.OpConcat, Sub: subs}
	case syntax.OpStar, syntax.OpPlus, syntax.OpRepeat: // The group keeps its last repetition.
		earlier := &syntax.Regexp{Op: syntax.OpStar, Sub: []*syntax.Regexp{{Op: syntax.OpAnyCharNotNL}}}
		return &syntax.Regexp{Op: syntax.OpConcat, Sub: []*syntax.Regexp{earlier, inner}}
	}
	return inner
}

func mayMatchDot(re *syntax.Regexp) bool {
	if re.Op == syntax.OpLiteral {
		return strings.ContainsAny(string(re.Rune), ".%")
	}
	return classHas(re, '.') || classHas(re, '%') || slices.ContainsFunc(re.Sub, mayMatchDot)
}
