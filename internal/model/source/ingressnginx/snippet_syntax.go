package ingressnginx

import (
	"errors"
	"regexp"
	"strings"
)

const (
	// maxSnippetDepth bounds the nesting of blocks.
	maxSnippetDepth = 4
	// These bound the time to apply a snippet, in which each word can check all headers again.
	maxSnippetBytes = 32 << 10
	maxSnippetWords = 2000

	luaRemedy = "move the Lua code to the application, or to a server in auth-url"
)

var (
	// snippetToken matches space, a comment, punctuation, a quoted word or a plain word. As in nginx, a plain
	// word ends only at space, a semicolon or an opening brace that does not follow a dollar sign.
	snippetToken = regexp.MustCompile(`(?s)^(?:\s+|#[^\n]*|[;{}]|"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|` +
		`(?:\$\{|\\.|[^\s;{"'\\])(?:\$\{|\\.|[^\s;{\\])*)`)
	snippetEscapes = strings.NewReplacer(`\"`, `"`, `\'`, `'`, `\\`, `\`, `\t`, "\t", `\r`, "\r", `\n`, "\n")

	errSnippetSyntax = errors.New("is not valid nginx syntax; check its quotes, braces and semicolons")
	errSnippetLua    = errors.New("has Lua, which is not supported; " + luaRemedy)
	errSnippetSize   = errors.New("has more than 32 KiB or 2,000 words; shorten it")
)

// directive is a statement of an nginx configuration.
type directive struct {
	name string
	args []string
	// hasBlock is true if braces follow the arguments. block holds their contents.
	hasBlock bool
	block    []directive
}

// snippetScanner holds the text that remains to be parsed.
type snippetScanner struct{ rest string }

// parseDirectives parses nginx syntax. The error completes a sentence about the text.
func parseDirectives(text string) ([]directive, error) {
	if len(text) > maxSnippetBytes {
		return nil, errSnippetSize
	}

	scanner := &snippetScanner{rest: text}
	directives, err := scanner.block(0)
	if countWords(directives) > maxSnippetWords {
		return nil, errSnippetSize
	}
	return directives, err
}

func countWords(directives []directive) (count int) {
	for _, d := range directives {
		count += 1 + len(d.args) + countWords(d.block)
	}
	return count
}

// block parses the nginx directives of a snippet up to the closing brace, or to the end of the text if depth is
// 0. It checks only the syntax.
func (s *snippetScanner) block(depth int) ([]directive, error) {
	var directives []directive
	var words []string
	for s.rest != "" {
		token := snippetToken.FindString(s.rest)
		if token == "" {
			return nil, errSnippetSyntax
		}
		s.rest = s.rest[len(token):]

		switch token[0] {
		case ' ', '\t', '\r', '\n', '\f', '#':
		case '"', '\'':
			words = append(words, snippetEscapes.Replace(token[1:len(token)-1]))
		case '}':
			if depth == 0 || len(words) > 0 {
				return nil, errSnippetSyntax
			}
			return directives, nil
		case ';', '{':
			d, err := s.finishDirective(words, token == "{", depth)
			if err != nil {
				return nil, err
			}
			directives = append(directives, d)
			words = nil
		default:
			words = append(words, snippetEscapes.Replace(token))
		}
	}

	if depth > 0 || len(words) > 0 {
		return nil, errSnippetSyntax
	}
	return directives, nil
}

// finishDirective returns the directive that starts with words, after reading its block if it has one.
func (s *snippetScanner) finishDirective(words []string, hasBlock bool, depth int) (directive, error) {
	if len(words) == 0 || depth > maxSnippetDepth {
		return directive{}, errSnippetSyntax
	}

	d := directive{name: words[0], args: words[1:], hasBlock: hasBlock}
	if !hasBlock {
		return d, nil
	}
	var err error
	d.block, err = s.block(depth + 1)
	if err != nil && isLua(d.name) {
		return d, errSnippetLua
	}
	return d, err
}

func isLua(directive string) bool { return strings.Contains(directive, "_by_lua") }
