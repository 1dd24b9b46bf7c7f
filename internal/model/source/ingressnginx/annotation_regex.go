package ingressnginx

import (
	"errors"

	"fairlead.dev/fairlead/internal/model/regex"
)

var errRegexSyntax = errors.New("is not a valid regular expression; use RE2 syntax, which has no lookahead or backreferences")

func (p *parser) parseRegex() {
	p.regex = p.takeBool("use-regex", false)
}

// wrapRegex returns an expression that matches prefix, pattern and then anything. A Route's
// expressions must match the whole value, unlike those of ingress-nginx. The error completes a
// sentence about pattern.
func (s *settings) wrapRegex(prefix, pattern string) (*regex.Expression, error) {
	expression, err := s.expressions.Embed(prefix, pattern, ".*")
	return expression, describeRegexError(err)
}

// describeRegexError makes each error of a regex.Set complete a sentence about the expression. err can be nil.
func describeRegexError(err error) error {
	if regex.IsSyntaxError(err) {
		return errRegexSyntax
	}
	return err
}
