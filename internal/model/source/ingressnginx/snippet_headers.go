package ingressnginx

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
)

// These are limits of the Route schema.
const (
	maxHeaderChanges     = 48
	maxAuthHeaders       = 16
	maxHeaderNameLength  = 256
	maxHeaderValueLength = 4096
	maxCopiedAuthHeaders = 64
)

// linkerdDestination instructs the sidecar of ingress-nginx, which the proxies do not have.
const linkerdDestination = "l5d-dst-override"

var (
	snippetHeaderName = regexp.MustCompile(`^[A-Za-z0-9-]{1,256}$`)

	errTooManyHeaderChanges = errors.New("changes too many headers; let the application change some")
	errLongHeaderValue      = errors.New("has a value of more than 4,096 characters; shorten it")
)

// defaultRequestHeaders holds the values for which proxy_set_header does what the proxies do anyway.
var defaultRequestHeaders = map[string][]string{
	"connection":        {"", "upgrade", "keep-alive", "$connection_upgrade", "$http_connection"},
	"host":              {"$host", "$http_host", "$best_http_host"},
	"upgrade":           {"$http_upgrade", "websocket"},
	"x-forwarded-for":   {"$remote_addr", "$proxy_add_x_forwarded_for"},
	"x-forwarded-host":  {"$host", "$http_host", "$best_http_host", "$server_name"},
	"x-forwarded-port":  {"$server_port", "$pass_port"},
	"x-forwarded-proto": {"$scheme", "$pass_access_scheme"},
	"x-real-ip":         {"$remote_addr"},
	"x-request-id":      {"$req_id", "$request_id"},
}

// headerDirective converts a directive of an nginx snippet to the rule's changes of request or response
// headers. Callers try it last, so it reports any other directive as unsupported.
func (s *snippetParser) headerDirective(d directive) error {
	switch d.name {
	case "proxy_set_header", "grpc_set_header":
		if len(d.args) != 2 {
			return errDirectiveArguments
		}
		return s.setRequestHeader(d.args[0], d.args[1])
	case "add_header":
		return s.addResponseHeader(d.args)
	case "more_set_input_headers":
		return eachHeaderLine(d.args, s.setRequestHeader)
	case "more_clear_input_headers":
		return eachHeaderLine(d.args, func(name, _ string) error { return s.setRequestHeader(name, "") })
	case "more_set_headers":
		return eachHeaderLine(d.args, func(name, value string) error { return s.replaceHeader(&s.rule.ResponseHeaders, name, value) })
	case "proxy_hide_header", "grpc_hide_header":
		return eachHeaderLine(d.args, func(name, _ string) error { return s.hideBackendHeader(name) })
	case "more_clear_headers":
		return eachHeaderLine(d.args, func(name, _ string) error { return s.replaceHeader(&s.rule.ResponseHeaders, name, "") })
	}
	return errDirectiveUnsupported
}

// eachHeaderLine calls apply for arguments of the form "Name: value" or "Name".
func eachHeaderLine(args []string, apply func(name, value string) error) error {
	for _, arg := range args {
		if strings.HasPrefix(arg, "-") {
			return errDirectiveArguments // Options make the change conditional.
		}
		name, value, _ := strings.Cut(arg, ":")
		if err := apply(strings.TrimSpace(name), strings.TrimSpace(value)); err != nil {
			return err
		}
	}
	return nil
}

// setRequestHeader applies a directive such as proxy_set_header to the requests to the backends. An empty value
// removes the header. Values that the proxies send anyway need no change.
func (s *snippetParser) setRequestHeader(name, value string) error {
	lowerName := strings.ToLower(name)
	if slices.Contains(defaultRequestHeaders[lowerName], strings.ToLower(value)) {
		return nil
	}
	if lowerName == "host" {
		return s.setUpstreamHost(value)
	}

	if lowerName == linkerdDestination {
		value = ""
	}

	source, isVariable := s.authHeaders[value]
	value, err := s.withAuthHeaders(value)
	if err != nil || (isVariable && source == lowerName) {
		return err
	}
	return s.replaceHeader(&s.rule.RequestHeaders, name, value)
}

// withAuthHeaders lets a snippet pass the authenticator's result, such as a user name, to the backend. For each
// variable of auth_request_set in the header value text, it makes the rule copy that header from the
// authenticator's response into the request, and refers to the copy instead.
func (s *snippetParser) withAuthHeaders(text string) (string, error) {
	var err error
	inserted := 0
	text = nginxVariablePattern.ReplaceAllStringFunc(text, func(reference string) string {
		source, ok := s.authHeaders["$"+strings.Trim(reference, "${}")]
		if !ok {
			return reference
		}

		inserted += len(source)
		if inserted > maxHeaderValueLength {
			err = errLongHeaderValue
			return ""
		}

		auth := s.rule.ExternalAuth
		switch {
		case slices.ContainsFunc(auth.ResponseHeaders, func(h string) bool { return strings.EqualFold(h, source) }):
		case len(auth.ResponseHeaders) >= maxCopiedAuthHeaders:
			err = errTooManyHeaderChanges
		default:
			auth.ResponseHeaders = append(auth.ResponseHeaders, source)
		}
		return "${http_" + strings.ReplaceAll(source, "-", "_") + "}"
	})
	return text, err
}

// hideBackendHeader removes a header of the backend, but not the value that another directive sets.
func (s *snippetParser) hideBackendHeader(name string) error {
	if _, err := snippetHeader(name, "", unescapedTemplate); err != nil {
		return err
	}
	return s.editHeaders(&s.rule.ResponseHeaders, func(changes *v1alpha1.HeaderChanges) {
		if lowerName := strings.ToLower(name); !slices.Contains(changes.Remove, lowerName) {
			changes.Remove = append(changes.Remove, lowerName)
		}
	})
}

// addResponseHeader applies nginx's add_header NAME VALUE [always]. Without "always", error responses do not get the
// header, unless its value has variables.
func (s *snippetParser) addResponseHeader(args []string) error {
	always := len(args) == 3 && args[2] == "always"
	if always {
		args = args[:2]
	}
	if len(args) != 2 {
		return errDirectiveArguments
	}
	// The client always gets the authenticator's cookies.
	isAuthCookie := s.authHeaders[args[1]] == "set-cookie" || (args[1] == "$auth_cookie" && s.rule.ExternalAuth != nil)
	if args[1] == "" || (isAuthCookie && strings.EqualFold(args[0], "set-cookie")) {
		return nil
	}

	header, err := snippetHeader(args[0], args[1], unescapedTemplate)
	if err != nil {
		return err
	}

	header.SkipErrors = !always && !header.Template
	if !always && header.Template {
		s.differ(DifferenceHeaderOnErrors)
	}
	return s.editHeaders(&s.rule.ResponseHeaders, func(changes *v1alpha1.HeaderChanges) {
		changes.Add = append(changes.Add, header)
	})
}

// replaceHeader makes the rule set a header, or remove it if value is empty. field points to the rule's changes
// for requests or for responses, and value can have nginx variables.
func (s *settings) replaceHeader(field **v1alpha1.HeaderChanges, name, value string) error {
	header, err := snippetHeader(name, value, unescapedTemplate)
	if err != nil {
		return err
	}

	// A template can be empty, and the sender's own value must not remain then.
	lowerName := strings.ToLower(name)
	readsItself := strings.Contains(header.Value, "${header."+lowerName+"}")
	removes := value == "" || (header.Template && !readsItself)

	return s.editHeaders(field, func(changes *v1alpha1.HeaderChanges) {
		changes.Set = headersExcept(changes.Set, name)
		if value != "" {
			changes.Set = append(changes.Set, header)
		}
		if removes && !slices.Contains(changes.Remove, lowerName) {
			changes.Remove = append(changes.Remove, lowerName)
		}
	})
}

// addRequestHeaders applies to one rule the request headers that an annotation implies, such as
// X-Forwarded-Prefix. A header that a snippet or the class already sets or removes takes precedence. An empty
// value removes a header.
func (s *settings) addRequestHeaders(rule *v1alpha1.RouteRule, headers ...v1alpha1.Header) {
	var changes v1alpha1.HeaderChanges
	for _, header := range headers {
		if header.Value == "" || header.Template { // A template can be empty.
			changes.Remove = append(changes.Remove, strings.ToLower(header.Name))
		}
		if header.Value != "" {
			changes.Set = append(changes.Set, header)
		}
	}

	changed := settings{rule: *rule}
	if err := changed.inherit(&changed.rule.RequestHeaders, &changes, nil); err != nil {
		s.problems.Add(feedback.ReasonSettingIgnored, "The request header %s is left unchanged because the Ingress %v", headers[0].Name, err)
		return
	}
	rule.RequestHeaders = changed.rule.RequestHeaders
}

// editHeaders applies edit to the changes in a field of s.rule, unless the hub would refuse the result. It
// edits a copy, so that one invalid header leaves the rule unchanged, and does not invalidate the whole Route.
func (s *settings) editHeaders(field **v1alpha1.HeaderChanges, edit func(*v1alpha1.HeaderChanges)) error {
	changes := (*field).DeepCopy()
	if changes == nil {
		changes = &v1alpha1.HeaderChanges{}
	}
	edit(changes)

	if max(len(changes.Set), len(changes.Add), len(changes.Remove)) > maxHeaderChanges {
		return errTooManyHeaderChanges
	}
	probe := v1alpha1.RouteRule{RequestHeaders: changes}
	if field == &s.rule.ResponseHeaders {
		probe = v1alpha1.RouteRule{ResponseHeaders: changes}
	}
	if err := checkActions(probe); err != nil {
		return fmt.Errorf("cannot be applied: %w", err)
	}
	*field = changes
	return nil
}

// snippetHeader validates a header from an annotation or snippet, and converts the nginx variables in its value with
// convert. The error completes a sentence about the directive or annotation.
func snippetHeader(name, value string, convert func(string) (v1alpha1.Template, error)) (v1alpha1.Header, error) {
	if !snippetHeaderName.MatchString(name) {
		return v1alpha1.Header{}, fmt.Errorf("has the invalid header name %.60q; use letters, digits and hyphens", name)
	}
	template, err := convert(value)
	if err != nil {
		return v1alpha1.Header{}, err
	}
	if len(template) > maxHeaderValueLength {
		return v1alpha1.Header{}, errLongHeaderValue
	}
	return v1alpha1.Header{Name: name, Value: string(template), Template: strings.Contains(value, "$")}, nil
}

func headersExcept(headers []v1alpha1.Header, name string) []v1alpha1.Header {
	return slices.DeleteFunc(slices.Clone(headers), func(h v1alpha1.Header) bool { return strings.EqualFold(h.Name, name) })
}
