package translate

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/regex"
)

// maxBlockPatterns applies to each header. Each alternative of an expression counts.
const maxBlockPatterns = 256

// plainExpression captures the text of an expression that only searches for it. An optional last
// character, as in "Crawler*", does not affect a search.
var plainExpression = regexp.MustCompile(`^(?:\.\*)?((?:[\w /:;,@-]|\\[./ -])+?)(?:[\w./-][*?])?$`)

// CheckBlock returns why the hub would not serve a host with in, which may be nil.
func CheckBlock(in *v1alpha1.Block) error {
	block, err := convertBlock(in, &regex.Set{})
	if err != nil {
		return err
	}
	return budget.CheckBlock(block)
}

// convertBlock converts a Route's block list, which refuses requests by client address, User-Agent or Referer. It
// returns nil if in blocks nothing.
func convertBlock(in *v1alpha1.Block, expressions *regex.Set) (*lb.Block, error) {
	if in == nil || len(in.SourceRanges)+len(in.UserAgents)+len(in.Referers) == 0 {
		return nil, nil
	}

	userAgents, err := headerPatterns("user-agent", in.UserAgents, expressions)
	if err != nil {
		return nil, err
	}
	referers, err := headerPatterns("referer", in.Referers, expressions)
	if err != nil {
		return nil, err
	}

	out := &lb.Block{Headers: slices.Concat(userAgents, referers)}
	for _, text := range in.SourceRanges {
		prefix, ok := ParseRange(text)
		if !ok {
			return nil, fmt.Errorf("%q is not a range; use CIDRs such as 192.0.2.0/24", text)
		}
		out.Sources = append(out.Sources, prefix)
	}
	return out, nil
}

// ParseRange accepts a CIDR or a single address, unless it is an IPv4-mapped IPv6 address.
func ParseRange(text string) (netip.Prefix, bool) {
	if address, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(address, address.BitLen()), !address.Is4In6()
	}

	prefix, err := netip.ParsePrefix(text)
	if err != nil {
		return netip.Prefix{}, false
	}
	return prefix.Masked(), !prefix.Addr().Is4In6()
}

// headerPatterns converts the block list entries for one header. As in nginx, an entry is an exact value, "~"
// followed by a regular expression, or "~*" followed by one that ignores case. The result avoids regular expressions
// where it can, because each host has its own copy of them.
func headerPatterns(header string, texts []string, expressions *regex.Set) ([]lb.HeaderPattern, error) {
	var patterns []lb.HeaderPattern
	var values []string
	for _, text := range texts {
		if text == "" || !isPrintable(text) {
			return nil, fmt.Errorf("the pattern %.60q is empty or not ASCII; remove it", text)
		}
		expression, isExpression := strings.CutPrefix(text, "~")
		if !isExpression {
			values = append(values, strings.ToLower(text))
			continue
		}

		expression, ignoreCase := strings.CutPrefix(expression, "*")
		for _, option := range alternatives(expression) {
			pattern, err := searchPattern(option, ignoreCase, expressions)
			if err != nil {
				return nil, err
			}
			pattern.Name = header
			patterns = append(patterns, pattern)
		}
		if len(patterns) > maxBlockPatterns {
			return nil, fmt.Errorf("there are more than %d alternatives for %s; remove some", maxBlockPatterns, header)
		}
	}

	// Lists often have each name twice, as a value and as an expression.
	for _, value := range values {
		covers := func(p lb.HeaderPattern) bool {
			return p.Type == lb.PatternSubstring && p.IgnoreCase && strings.Contains(value, p.Value)
		}
		if !slices.ContainsFunc(patterns, covers) {
			patterns = append(patterns, lb.HeaderPattern{Name: header, Value: value, Type: lb.PatternExact, IgnoreCase: true})
		}
	}
	return patterns, nil
}

// alternatives splits an expression such as a|b or (a|b). It leaves more complex ones whole. In a block list,
// each alternative that is plain text can then become a cheap substring match.
func alternatives(expression string) []string {
	inner := expression
	if strings.HasPrefix(inner, "(") && strings.HasSuffix(inner, ")") {
		inner = strings.TrimPrefix(inner[1:len(inner)-1], "?:")
	}
	hasEscapes := strings.Contains(strings.ReplaceAll(inner, `\.`, ""), `\`)
	if hasEscapes || strings.ContainsAny(inner, "()[?") {
		return []string{expression}
	}
	return strings.Split(inner, "|")
}

// searchPattern returns a pattern that finds expression anywhere in a header value. Plain text, such as "badbot",
// becomes a substring match, which is cheaper than a regular expression.
func searchPattern(expression string, ignoreCase bool, expressions *regex.Set) (lb.HeaderPattern, error) {
	if expression == "" {
		return lb.HeaderPattern{}, errors.New("an empty expression would match every request; remove it")
	}
	if parts := plainExpression.FindStringSubmatch(expression); parts != nil {
		text := strings.ReplaceAll(parts[1], `\`, "")
		if ignoreCase {
			text = strings.ToLower(text)
		}
		return lb.HeaderPattern{Value: text, Type: lb.PatternSubstring, IgnoreCase: ignoreCase}, nil
	}

	value := "(?:" + expression + ")"
	if ignoreCase {
		value = "(?i:" + expression + ")"
	}
	// The expression must also be valid alone, because the group could balance stray parentheses.
	for _, text := range []string{expression, ".*" + value + ".*"} {
		if err := checkRegex(text, expressions); err != nil {
			return lb.HeaderPattern{}, err
		}
	}
	return lb.HeaderPattern{Value: value, Type: lb.PatternRegex}, nil
}
