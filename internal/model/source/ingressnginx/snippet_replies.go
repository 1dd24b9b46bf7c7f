package ingressnginx

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/util/jsonsize"
	"k8s.io/utils/ptr"
)

// statusCloseConnection is special to nginx.
const statusCloseConnection = 444

var (
	anyPathExpression = regexp.MustCompile(`^(?:\^/?|\^?/?(?:\.\*|\(\.\*\))\$?)$`)
	// slashInGroup matches an expression whose only group starts with a slash. It captures what surrounds "(/".
	slashInGroup = regexp.MustCompile(`^([\^\w/-]*)\(/([^|()?*+{][^|()]*\)\$?)$`)
	absoluteURL  = regexp.MustCompile(`^(?:https?|\$scheme)://`)
	// plainTarget matches the URLs that a redirectTarget can hold. It captures the scheme, the host and the path.
	plainTarget = regexp.MustCompile(`^(?:(?:(https?)|\$scheme)://(?:\$host|\$http_host|([a-z0-9.-]+)))?` +
		`(/(?:[\w/.~%:@!&'()*+,;=-]|\$[1-9])*)?$`)
)

// reply is what the proxies answer instead of a backend.
type reply struct {
	response v1alpha1.Response
	// target, if set, replaces the location of response.
	target redirectTarget
	// headers, if set, replaces the response headers of the Ingress.
	headers *v1alpha1.HeaderChanges
	// contentType is that of a body unless the headers have one. It is "" for nginx's default.
	contentType string
	// byAccessCheck is true for the answer of "deny". Unlike "return", that runs after the redirect to HTTPS.
	byAccessCheck bool
}

// maxResponseBody is a limit of the Route schema, in bytes.
const maxResponseBody = 1024

// typesByExtension holds the content types that nginx chooses for the usual extensions of a fixed answer.
var typesByExtension = map[string]string{
	".css":  "text/css",
	".html": "text/html",
	".js":   "application/javascript",
	".json": "application/json",
	".txt":  "text/plain",
	".xml":  "text/xml",
}

// denyAll returns the answer of the directive "deny all".
func denyAll() *reply {
	return &reply{response: v1alpha1.Response{StatusCode: http.StatusForbidden}, byAccessCheck: true}
}

// redirectTarget keeps the query of the request, and its scheme and hostname unless they are set.
type redirectTarget struct {
	scheme, hostname string
	// path can refer to the groups of the rule's expression.
	path string
}

func (r reply) denies() bool { return r.response.StatusCode >= http.StatusBadRequest }

func (r reply) encodedSize() int {
	size := len(r.response.Location) + 6*len(r.response.Body) + len(r.contentType) + len(r.target.hostname) + len(r.target.path)
	if r.headers != nil {
		size += jsonsize.Estimate(*r.headers, routespec.MaxRulesBytes)
	}
	return size
}

// redirectIn makes rule redirect to the target of r.
func (r reply) redirectIn(rule *v1alpha1.RouteRule) {
	rule.Response = nil
	rule.Redirect = &v1alpha1.Redirect{Scheme: r.target.scheme, StatusCode: r.response.StatusCode}
	rule.RewriteHostname = r.target.hostname
	rule.RewritePath = r.target.path
}

// check returns an error if the hub would refuse a rule that gives the fixed response or redirect r for path.
// The parser calls it early, so that the error can name the annotation or directive at fault.
func (r reply) check(path v1alpha1.PathMatch) error {
	if max(len(path.Value), len(r.target.path)) > maxPath {
		return errors.New("has a path that is too long; use at most 1,000 characters")
	}

	rule := v1alpha1.RouteRule{Path: &path, Response: &r.response}
	if r.target.path != "" {
		r.redirectIn(&rule)
	}
	match, actions := translate.CheckRule(&rule)
	if err := cmp.Or(match, actions); err != nil {
		return fmt.Errorf("cannot be applied: %w", err)
	}
	return nil
}

// serverReplyRule returns the rule for an answer of the whole host, such as app-root. In nginx, it is outside the
// locations of the Ingress, so none of their settings apply to it.
func (s *settings) serverReplyRule(r reply, path *v1alpha1.PathMatch) v1alpha1.RouteRule {
	if s.mustProtect(r) {
		return s.pathReplyRule(r, path)
	}

	rule := v1alpha1.RouteRule{Path: path}
	r.answerIn(&rule, s.serverResponseHeaders)
	return rule
}

// pathReplyRule returns a rule in which the proxies send the fixed response r instead of forwarding requests
// for a path of the Ingress. Most such responses skip the Ingress's restrictions, as in nginx. Redirects keep
// them, and so does content if the IngressClass enforces ("locks") an authenticator or an allow list.
// RedirectToHTTPS is set if a host that redirects to HTTPS must do so first.
func (s *settings) pathReplyRule(r reply, path *v1alpha1.PathMatch) v1alpha1.RouteRule {
	// nginx answers before it checks access. Health checks and CORS preflights rely on that.
	rule := v1alpha1.RouteRule{CORS: s.rule.CORS}
	if r.redirects() || s.mustProtect(r) || (s.rejected && !r.denies()) {
		rule = s.rule // See DifferenceRestrictedRedirect.
		rule.Affinity = nil
		rule.Retry = nil
		rule.RequestHeaders = nil
		rule.ResponseRewrites = nil
		rule.BufferBody = false
		if s.rejected {
			rule.Path = path
			return rule
		}
	}

	rule.Path = path
	rule.RedirectToHTTPS = r.byAccessCheck || rule.BasicAuth != nil || rule.ExternalAuth != nil
	r.answerIn(&rule, s.rule.ResponseHeaders)
	return rule
}

// mustProtect reports whether r is content, which a class with locks serves only to the clients that it admits.
func (s *settings) mustProtect(r reply) bool { return s.locked && r.response.Body != "" && !r.denies() }

func (r reply) redirects() bool {
	return r.response.StatusCode >= http.StatusMultipleChoices && !r.denies()
}

// answerIn makes rule send the fixed response or redirect r instead of forwarding requests. inherited holds the
// response header changes outside the directive's block, which apply unless r has its own. It may be nil.
func (r reply) answerIn(rule *v1alpha1.RouteRule, inherited *v1alpha1.HeaderChanges) {
	rule.Response = &r.response
	rule.ResponseHeaders = cmp.Or(r.headers, inherited)
	if r.target.path != "" {
		r.redirectIn(rule)
	}
	if r.response.Body != "" {
		rule.ResponseHeaders = withContentType(rule.ResponseHeaders, cmp.Or(r.contentType, "text/html"))
	}
}

// withContentType returns a copy of headers that sets one Content-Type: their own, or else fallback. It serves
// for a fixed response with a body, to which a snippet can add a Content-Type in several ways.
func withContentType(headers *v1alpha1.HeaderChanges, fallback string) *v1alpha1.HeaderChanges {
	const name = "Content-Type"
	changes := ptr.Deref(headers, v1alpha1.HeaderChanges{})
	contentType := v1alpha1.Header{Name: name, Value: fallback}
	for _, header := range slices.Concat(changes.Add, changes.Set) {
		if strings.EqualFold(header.Name, name) {
			contentType = header
			contentType.SkipErrors = false
		}
	}

	changes.Add = headersExcept(changes.Add, name)
	changes.Set = headersExcept(changes.Set, name)
	if len(changes.Set) < maxHeaderChanges {
		changes.Set = append(changes.Set, contentType)
	}
	return &changes
}

// blockReply returns the response that an nginx location or if block gives with return, rewrite or deny, or nil if it
// gives none. hasGroups is true if the block's condition is a regular expression, to whose groups a redirect can
// refer. pattern is not "" if a rewrite limits the response to the paths that match it.
func (s *snippetParser) blockReply(block []directive, hasGroups bool) (pattern string, _ *reply, _ error) {
	outer := s.rule.ResponseHeaders
	defer func() { s.rule.ResponseHeaders = outer }()
	if outer != nil && slices.ContainsFunc(block, func(d directive) bool { return d.name == "add_header" }) {
		// A block inherits add_header only if it has none of its own.
		s.rule.ResponseHeaders = outer.DeepCopy()
		s.rule.ResponseHeaders.Add = nil
	}

	var first, denial *reply
	var contentType string
	for _, d := range block {
		var err error
		switch {
		case isTuning(d), d.name == "allow", d.name == "internal", setsContentLength(d):
		case d.name == "default_type":
			contentType = strings.Join(d.args, " ")
			_, err = snippetHeader("Content-Type", contentType, unescapedTemplate)
		case d.name == "deny":
			// The block has no backend, so allowed clients cannot reach one either.
			denial = denyAll()
		case d.name == "add_header", d.name == "more_set_headers":
			err = s.headerDirective(d)
		case first == nil && (d.name == "return" || d.name == "rewrite"):
			first = &reply{}
			pattern, *first, err = directiveReply(d, hasGroups)
		case first != nil && pattern == "" && (d.name == "return" || d.name == "break"): // It is never reached.
		default:
			err = fmt.Errorf(`contains the unsupported directive %.60q; use only "deny", "return" and headers in it`, d.name)
		}
		if err != nil {
			return "", nil, err
		}
	}

	switch {
	case first == nil:
		return "", denial, nil
	case denial != nil && pattern != "":
		return "", nil, errors.New(`contains "deny" and a "rewrite" for only some paths; use separate blocks`)
	case slices.ContainsFunc(block, func(d directive) bool { return d.name == "internal" }):
		return "", &reply{response: v1alpha1.Response{StatusCode: http.StatusNotFound}}, nil
	}
	first.headers = s.rule.ResponseHeaders
	first.contentType = contentType
	return pattern, first, nil // It runs before the access checks.
}

func setsContentLength(d directive) bool {
	isHeader := d.name == "add_header" || (d.name == "more_set_headers" && len(d.args) == 1)
	return isHeader && len(d.args) > 0 && strings.HasPrefix(strings.ToLower(d.args[0]), "content-length")
}

// directiveReply converts return or rewrite. pattern is as for rewriteReply.
func directiveReply(d directive, hasGroups bool) (pattern string, _ reply, _ error) {
	if d.name == "rewrite" {
		return rewriteReply(d.args)
	}
	r, err := returnReply(d.args, hasGroups)
	return "", r, err
}

// returnReply converts the arguments of nginx's return directive: a URL, or a status with an optional body or URL.
// nginx's status 444, which closes the connection, becomes 403. hasGroups is true if the URL can refer to groups such
// as $1.
func returnReply(args []string, hasGroups bool) (reply, error) {
	if len(args) == 0 || len(args) > 2 {
		return reply{}, errDirectiveArguments
	}
	status, err := strconv.Atoi(args[0])
	if err != nil {
		return templateReply(http.StatusFound, args[0])
	}
	text := strings.Join(args[1:], "")

	switch {
	case status == statusCloseConnection:
		return reply{response: v1alpha1.Response{StatusCode: http.StatusForbidden}}, nil
	case status >= 200 && status <= 299, status >= 400 && status <= 599:
		return bodyReply(status, text)
	case status < 301 || status > 308 || text == "":
		return reply{}, errors.New("returns an unsupported status; return a success, an error or a redirect")
	case hasGroups && groupReference.MatchString(text):
		return queryKeepingReply(status, text)
	}
	return templateReply(status, text)
}

// bodyReply returns the reply for a status that is not a redirect. An error is more important than its text, so it
// loses a body that cannot be sent.
func bodyReply(status int, body string) (reply, error) {
	r := reply{response: v1alpha1.Response{StatusCode: int32(status)}}
	switch {
	case status == http.StatusNoContent:
	case len(body) <= maxResponseBody && !strings.Contains(body, "$"):
		r.response.Body = body
	case !r.denies():
		return reply{}, errors.New("returns a body with variables or with more than 1,024 bytes; serve it from the application")
	}
	return r, nil
}

// rewriteReply converts the arguments of an nginx rewrite directive to a redirect. pattern is the expression
// for the paths that it redirects, or "" for all. A rewrite that only changes the path for the backend is an
// error.
func rewriteReply(args []string) (pattern string, _ reply, _ error) {
	if len(args) != 2 && len(args) != 3 {
		return "", reply{}, errDirectiveArguments
	}
	pattern, target, flag := args[0], args[1], strings.Join(args[2:], "")
	status := http.StatusFound
	if flag == "permanent" {
		status = http.StatusMovedPermanently
	} else if flag != "redirect" && !absoluteURL.MatchString(target) {
		return "", reply{}, errors.New("changes the path for the backend; move the path to an Ingress with the annotation rewrite-target")
	}

	// The path of a redirectTarget must start with a slash.
	if parts := slashInGroup.FindStringSubmatch(pattern); parts != nil {
		pattern = parts[1] + "/(" + parts[2]
		target = strings.ReplaceAll(target, "$1", "/$1")
	}
	target, dropsQuery := strings.CutSuffix(target, "?")

	if anyPathExpression.MatchString(pattern) {
		target = withWholePath(pattern, target, dropsQuery)
		if !groupReference.MatchString(target) {
			pattern = ""
		}
	}

	convert := queryKeepingReply
	if dropsQuery && !groupReference.MatchString(target) {
		convert = templateReply
	}
	r, err := convert(status, target)
	return pattern, r, err
}

// withWholePath simplifies the target of a rewrite whose pattern captures the whole path, as in "rewrite ^(.*)$
// https://example.com$1". Where possible, it replaces $1 with a variable for the request's URI, so that the rule
// needs no regular expression.
func withWholePath(pattern, target string, dropsQuery bool) string {
	if !strings.Contains(pattern, "(") {
		return target
	}
	wholePath := "$1"
	if strings.Contains(pattern, "/") {
		wholePath = "/$1"
	}

	if start, ok := strings.CutSuffix(target, wholePath); ok && !dropsQuery {
		target = start + "${request_uri}"
	} else if !dropsQuery && plainTarget.MatchString(target) && wholePath == "/$1" {
		return target // A redirectTarget keeps the query.
	}
	return strings.ReplaceAll(target, wholePath, "${uri}")
}

// queryKeepingReply returns a redirect to target, the URL in an nginx rewrite or return, or in rewrite-target.
// A plain URL, which can refer to groups such as $1, keeps the query of the request. Any other target becomes a
// template, which has only the query that it names.
func queryKeepingReply(status int, target string) (reply, error) {
	parts := plainTarget.FindStringSubmatch(target)
	if parts == nil || target == "" {
		return templateReply(status, target)
	}
	return reply{
		response: v1alpha1.Response{StatusCode: int32(status)},
		target:   redirectTarget{scheme: parts[1], hostname: parts[2], path: cmp.Or(parts[3], "/")},
	}, nil
}

func templateReply(status int, target string) (reply, error) {
	response, err := redirectResponse(status, target)
	return reply{response: response}, err
}
