package ingressnginx

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// nginxVariablePattern also matches a dollar sign without a name, which is an error.
var nginxVariablePattern = regexp.MustCompile(`\$(?:\{\w+\}|\w*)`)

// templateVariables maps the variables of nginx to those of a Template.
var templateVariables = map[string]string{
	"args":                "query",
	"best_http_host":      "header.host",
	"binary_remote_addr":  "client",
	"document_uri":        "path",
	"escaped_request_uri": "escaped.uri",
	"host":                "host",
	"pass_access_scheme":  "scheme",
	"pass_port":           "port",
	"pass_server_port":    "port",
	"query_string":        "query",
	"remote_addr":         "client",
	"remote_user":         "user",
	"req_id":              "header.x-request-id",
	"request_id":          "header.x-request-id",
	"request_method":      "method",
	"request_uri":         "uri",
	"scheme":              "scheme",
	"server_name":         "host",
	"server_port":         "port",
	"the_real_ip":         "client",
	"uri":                 "path",
}

// nginxTemplate converts text with nginx variables to a Template. The error completes a sentence about
// the text.
func nginxTemplate(text string) (v1alpha1.Template, error) {
	if strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) {
		return "", errors.New("has a character that is not printable ASCII; remove it")
	}

	text = strings.ReplaceAll(text, "$uri$is_args$args", "$request_uri")
	text = strings.ReplaceAll(text, "$is_args$args", "?$args") // A Template has no conditions.
	var err error
	converted := nginxVariablePattern.ReplaceAllStringFunc(text, func(reference string) string {
		variable := templateVariableFor(strings.Trim(reference, "${}"))
		if variable == "" && err == nil {
			err = fmt.Errorf("has the unsupported variable %.60s; remove it", reference)
		}
		return "${" + variable + "}"
	})
	if err != nil {
		return "", err
	}
	return v1alpha1.Template(converted), nil
}

// templateVariableFor returns the variable of a Route's Template that replaces an nginx variable in an
// annotation, such as "header.x-user" for http_x_user. It returns "" if there is none.
func templateVariableFor(name string) string {
	if variable, ok := templateVariables[name]; ok {
		return variable
	}

	family, member, _ := strings.Cut(name, "_")
	if member == "" || len(member) > maxHeaderNameLength {
		return ""
	}
	switch family {
	case "http":
		return "header." + headerOfVariable(member)
	case "cookie":
		return "cookie." + member
	case "arg":
		return "param." + member
	}
	return ""
}

// headerOfVariable returns the header for the end of a variable's name, such as x_user in $http_x_user.
func headerOfVariable(suffix string) string {
	return strings.ToLower(strings.ReplaceAll(suffix, "_", "-"))
}

// unescapedTemplate is like nginxTemplate, for the fields that the data plane fills in. It cannot
// percent-encode a variable, or read a cookie or a query parameter.
func unescapedTemplate(text string) (v1alpha1.Template, error) {
	template, err := nginxTemplate(text)
	if strings.Contains(string(template), "${escaped.") {
		return "", errors.New("has the variable $escaped_request_uri, which only authentication supports; use $request_uri")
	}
	if strings.Contains(string(template), "${cookie.") || strings.Contains(string(template), "${param.") {
		return "", errors.New("has a variable $cookie_NAME or $arg_NAME, which only auth-url, its headers and upstream-hash-by support; " +
			"use $http_cookie or $args")
	}
	return template, err
}
