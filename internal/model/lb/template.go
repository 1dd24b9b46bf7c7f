package lb

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Template is text with variables that describe a request. v1alpha1.Template documents the syntax.
type Template string

// Variable names a property of a request.
type Variable string

const (
	VariableScheme Variable = "scheme"
	VariableHost   Variable = "host"
	VariablePort   Variable = "port"
	VariableMethod Variable = "method"
	VariablePath   Variable = "path"
	VariableURI    Variable = "uri"
	VariableQuery  Variable = "query"
	VariableClient Variable = "client"
	VariableUser   Variable = "user"

	// These need a TemplatePart.Name.
	VariableHeader Variable = "header"
	VariableCookie Variable = "cookie"
	VariableParam  Variable = "param"
)

// TemplatePart is either literal text or a variable.
type TemplatePart struct {
	// Text is set if Variable is not.
	Text     string
	Variable Variable
	// Name is that of a header, cookie or query parameter. It has only letters, digits, "_", "." and "-".
	Name string
	// Escaped is true if the value must be percent-encoded.
	Escaped bool
}

// IsShort reports whether p is a variable whose valid values fit in MaxShortValueBytes. In headers and
// redirects, data planes cut off longer ones. They never shorten another variable.
func (p TemplatePart) IsShort() bool {
	switch p.Variable {
	case VariableScheme, VariableHost, VariablePort, VariableMethod, VariableClient:
		return true
	}
	return p.Variable == VariableHeader && strings.EqualFold(p.Name, "host")
}

var (
	// templateToken matches every template from start to end. A single "$" is an error.
	templateToken = regexp.MustCompile(`\$\$|\$\{[^}]*\}|\$|[^$]+`)
	variableName  = regexp.MustCompile(`^[\w.-]{1,256}$`)
)

// LiteralTemplate returns the template that stands for text.
func LiteralTemplate(text string) Template { return Template(strings.ReplaceAll(text, "$", "$$")) }

// Parts splits t into literal text and variables that describe a request, such as ${uri}. It returns an error
// for an unknown variable or a single dollar sign.
func (t Template) Parts() ([]TemplatePart, error) {
	if t != "" && !strings.Contains(string(t), "$") { // Authentication expands templates for each request.
		return []TemplatePart{{Text: string(t)}}, nil
	}

	var parts []TemplatePart
	for _, token := range templateToken.FindAllString(string(t), -1) {
		switch {
		case token == "$$":
			parts = append(parts, TemplatePart{Text: "$"})
		case strings.HasPrefix(token, "$"):
			part, ok := parseVariable(token)
			if !ok {
				return nil, fmt.Errorf("%q is not a known variable; correct it, or write $$ for a dollar sign", token)
			}
			parts = append(parts, part)
		default:
			parts = append(parts, TemplatePart{Text: token})
		}
	}
	return parts, nil
}

// parseVariable parses a token such as ${host}, ${header.accept} or ${escaped.uri}, and reports whether it is a
// known variable.
func parseVariable(token string) (TemplatePart, bool) {
	text := strings.TrimSuffix(strings.TrimPrefix(token, "${"), "}")
	text, escaped := strings.CutPrefix(text, "escaped.")
	variable, name, hasName := strings.Cut(text, ".")
	part := TemplatePart{Variable: Variable(variable), Name: name, Escaped: escaped}

	if hasName {
		named := []Variable{VariableHeader, VariableCookie, VariableParam}
		return part, slices.Contains(named, part.Variable) && variableName.MatchString(name)
	}
	plain := []Variable{
		VariableScheme, VariableHost, VariablePort, VariableMethod, VariablePath, VariableURI, VariableQuery, VariableClient, VariableUser,
	}
	return part, slices.Contains(plain, part.Variable)
}
