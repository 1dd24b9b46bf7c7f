package ingressnginx

// The errors in the snippet files complete a sentence about a directive, and end with the fix.

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"k8s.io/apimachinery/pkg/util/sets"
)

var (
	errDirectiveUnsupported = errors.New("is not supported there; use an annotation or the application instead, then remove the directive")
	errDirectiveArguments   = errors.New("has unsupported arguments; simplify or remove it")
	errNeedsAuthURL         = errors.New("needs a valid annotation auth-url; add or correct that")
	errHeaderNames          = errors.New("is a setting of the LoadBalancerClass; " +
		"ask the hub administrator about spec.ingress.allowUnderscoresInHeaders, then remove the directive")
)

// tuningDirectives affect only the resources and logs of nginx.
var tuningDirectives = sets.New(
	"access_log", "brotli", "brotli_comp_level", "brotli_min_length", "brotli_static", "brotli_types",
	"chunked_transfer_encoding", "client_body_buffer_size", "client_body_in_single_buffer", "client_body_timeout",
	"client_header_buffer_size", "client_header_timeout", "error_log", "grpc_buffer_size", "grpc_connect_timeout",
	"grpc_read_timeout", "grpc_send_timeout", "grpc_socket_keepalive", "gzip", "gzip_buffers", "gzip_comp_level", "gzip_disable",
	"gzip_http_version", "gzip_min_length", "gzip_proxied", "gzip_static", "gzip_types", "gzip_vary",
	"http2_max_concurrent_streams", "http2_max_field_size", "http2_max_header_size", "http2_push_preload", "keepalive_requests",
	"keepalive_time", "keepalive_timeout", "large_client_header_buffers", "lingering_close", "lingering_time",
	"lingering_timeout", "log_not_found", "log_subrequest", "output_buffers", "postpone_output", "proxy_buffer_size",
	"proxy_buffering", "proxy_buffers", "proxy_busy_buffers_size", "proxy_connect_timeout", "proxy_force_ranges",
	"proxy_headers_hash_bucket_size", "proxy_headers_hash_max_size", "proxy_http_version", "proxy_ignore_client_abort",
	"proxy_max_temp_file_size", "proxy_no_cache", "proxy_pass_header", "proxy_read_timeout", "proxy_request_buffering",
	"proxy_send_timeout", "proxy_socket_keepalive", "proxy_ssl_session_reuse", "proxy_temp_file_write_size",
	"reset_timedout_connection", "resolver", "resolver_timeout", "rewrite_log", "send_timeout", "sendfile", "server_tokens",
	"ssl_buffer_size", "ssl_session_cache", "ssl_session_tickets", "ssl_session_timeout", "subrequest_output_buffer_size",
	"tcp_nodelay", "tcp_nopush", "ssl_dhparam", "ssl_prefer_server_ciphers",
	"sub_filter_last_modified", "sub_filter_once", "sub_filter_types",
	"zstd",
)

// offByDefault holds the directives that change nothing with the value "off".
var offByDefault = sets.New("expires", "modsecurity", "proxy_intercept_errors", "proxy_redirect", "proxy_ssl_server_name", "proxy_ssl_verify")

// cookieForwardingLua matches the Lua that forwards a further cookie of the authenticator, as the proxies do anyway.
var cookieForwardingLua = regexp.MustCompile(`access_by_lua_block\s*\{(?:\s*if\s+ngx\.var\.\w+\s*~=\s*""\s*then` +
	`\s+ngx\.header\["Set-Cookie"\]\s*=\s*"[\w.-]+="\s*\.\.\s*ngx\.var\.\w+\s*\.\.\s*ngx\.var\.auth_cookie:match\("[^"]*"\)\s*end)+\s*\}`)

// snippetParser applies the directives of snippets to the settings.
type snippetParser struct {
	*parser
	// authHeaders maps the variables of auth_request_set, such as "$user", to headers of the authenticator's response.
	authHeaders map[string]string
	// allowed holds the ranges of the allow directives. accessDecided is true after one for all clients.
	allowed       []netip.Prefix
	accessDecided bool
}

// parseSnippets converts the nginx configuration in the snippet annotations to settings, because the Route has no
// place for raw nginx directives. It must run after the authentication annotations.
func (p *parser) parseSnippets() {
	s := &snippetParser{parser: p, authHeaders: map[string]string{}}
	s.applySnippet("server-snippet", s.serverDirective)
	p.serverResponseHeaders = p.rule.ResponseHeaders
	s.applySnippet("configuration-snippet", s.pathDirective)
	s.applySnippet("auth-snippet", s.authDirective)

	if p.passthrough && p.deniesLocations() {
		p.reject("ssl-passthrough", "bypasses the denials of a snippet; remove it or them")
	}
}

// applySnippet passes the nginx directives of the snippet annotation name, and of its class's default, to apply. It
// handles those that only tune nginx itself. If apply fails, the Ingress is rejected, because any directive might
// restrict access.
func (s *snippetParser) applySnippet(name string, apply func(directive) error) {
	directives := slices.Concat(s.takeDirectives(name), s.takeDirectives(name+classSnippetSuffix))
	slices.SortStableFunc(directives, func(a, b directive) int { return cmp.Compare(a.phase(), b.phase()) })

	// Only the first error is reported. The later directives still apply, because they may deny paths of other Ingresses.
	failed := false
	for _, d := range directives {
		if isTuning(d) {
			s.extendIdleTimeout(d)
			s.switchCompression(d)
			s.switchBuffering(d)
			if d.raisesHeaderLimits() {
				s.differ(DifferenceRaisedHeaderLimits)
			}
			continue
		}
		if insertsIntoBodies(d) {
			s.problems.Add(feedback.ReasonSettingIgnored, "Responses lack the text that sub_filter in the annotation %s%s inserts; "+
				"add it in the application or a sidecar, then remove the directive", Prefix, name)
			continue
		}
		if err := apply(d); err != nil && !failed {
			if remedy := directiveRemedy(d.name); remedy != "" && errors.Is(err, errDirectiveUnsupported) {
				err = errors.New("is not supported there; " + remedy)
			}
			s.reject(name, fmt.Sprintf("has the directive %.60q, which %v", d.name, err))
			failed = true
		}
	}
}

// takeDirectives parses the snippet annotation name. A syntax error rejects the Ingress. If a server snippet with
// such an error seems to deny requests, its hosts are refused too, because the denial covers other Ingresses.
func (s *snippetParser) takeDirectives(name string) []directive {
	text := cookieForwardingLua.ReplaceAllString(s.take(name), "")
	directives, err := parseDirectives(text)
	if err == nil {
		return directives
	}

	if strings.HasPrefix(name, "server-snippet") && restriction.MatchString(text) {
		s.lostDenial = true
	}
	s.reject(name, err.Error())
	return nil
}

// phase returns a sort key for the order in which to apply directives, where nginx ignores their position in the
// snippet. Variables come first because headers use them, then headers because blocks inherit them, then responses
// and redirects, and finally allow and deny, which nginx evaluates after those.
func (d directive) phase() int {
	switch d.name {
	case "auth_request_set":
		return 0
	case "if", "location", "return", "rewrite":
		return 2
	case "allow", "deny":
		return 3
	}
	return 1
}

// directiveRemedy returns the replacement for an unsupported directive, or "".
func directiveRemedy(name string) string {
	switch name {
	case "allow", "deny":
		return "use the annotation allowlist-source-range or denylist-source-range"
	case "auth_basic", "auth_basic_user_file":
		return "use the annotations auth-type and auth-secret"
	case "auth_request":
		return "use the annotation auth-url"
	case "satisfy":
		return "use the annotation satisfy"
	case "error_page", "proxy_intercept_errors":
		return "use the annotations custom-http-errors and default-backend"
	case "expires":
		return "set Cache-Control with more_set_headers"
	case "limit_req", "limit_conn":
		return "use the annotation limit-rps or limit-connections"
	case "proxy_pass":
		return "add a path whose backend is a Service, which can have the type ExternalName"
	case "set_real_ip_from", "real_ip_header", "real_ip_recursive":
		return "ask the hub administrator for trusted proxies in the LoadBalancerClass"
	case "ssl_protocols", "ssl_ciphers", "ssl_ecdh_curve":
		return "use spec.tls of the IngressClassParameters"
	case "ssl_verify_client", "ssl_client_certificate":
		return "use the annotation auth-tls-secret"
	}
	if isLua(name) {
		return luaRemedy
	}
	return ""
}

// insertsIntoBodies reports whether d only adds text, such as a style sheet. Any other sub_filter may hide a secret.
func insertsIntoBodies(d directive) bool {
	return d.name == "sub_filter" && !d.hasBlock && len(d.args) == 2 && strings.Contains(d.args[1], d.args[0])
}

func isTuning(d directive) bool {
	isDefault := offByDefault.Has(d.name) && slices.Equal(d.args, []string{"off"})
	return !d.hasBlock && (isDefault || tuningDirectives.Has(d.name) || strings.HasPrefix(d.name, "proxy_cache"))
}

// raisesHeaderLimits reports whether d lets nginx accept longer URLs or headers than its default of 8 KiB each.
func (d directive) raisesHeaderLimits() bool {
	setsLimit := d.name == "large_client_header_buffers" || d.name == "client_header_buffer_size"
	return setsLimit && RaisesHeaderLimit(strings.Join(d.args, " "))
}

// RaisesHeaderLimit reports whether a value such as "4 16k" ends with a size above nginx's default for one header.
func RaisesHeaderLimit(value string) bool {
	const defaultBytes = 8 << 10
	size := value[strings.LastIndex(value, " ")+1:]
	return sizePattern.MatchString(size) && sizeInBytes(size) > defaultBytes
}

func (d directive) needsBlock() bool { return d.name == "location" || d.name == "if" }

func (s *snippetParser) serverDirective(d directive) error {
	err := s.applyServerDirective(d)
	if err != nil && d.denies() {
		s.lostDenial = true // Rejecting the Ingress does not close the paths of the others.
	}
	return err
}

// applyServerDirective converts one nginx directive of server-snippet, which applies to the whole host.
func (s *snippetParser) applyServerDirective(d directive) error {
	if d.hasBlock != d.needsBlock() {
		return errDirectiveUnsupported
	}

	switch d.name {
	case "location":
		return s.locationBlock(d)
	case "if":
		return s.ifBlock(d, true)
	case "client_max_body_size", "proxy_set_header":
		return nil // ingress-nginx overrides these in every location.
	case "underscores_in_headers", "ignore_invalid_headers":
		return errHeaderNames
	case "return", "rewrite":
		return s.answerDirective(d, true)
	}
	return s.headerDirective(d)
}

// pathDirective converts one nginx directive of configuration-snippet, which applies to the paths of this Ingress.
func (s *snippetParser) pathDirective(d directive) error {
	if d.hasBlock != d.needsBlock() {
		return errDirectiveUnsupported
	}

	switch d.name {
	case "location":
		return s.nestedLocation(d)
	case "if":
		return s.ifBlock(d, false)
	case "return", "rewrite":
		return s.answerDirective(d, false)
	case "allow", "deny":
		return s.accessDirective(d)
	case "auth_request_set":
		return s.authRequestSet(d.args)
	case "proxy_ssl_server_name":
		return nil // Only proxy_ssl_name provides a useful name.
	case "proxy_ssl_name":
		return s.setBackendServerName(d.args)
	case "proxy_redirect":
		return s.addResponseRewrite(lb.RewriteLocation, d.args)
	case "proxy_cookie_path":
		return s.addResponseRewrite(lb.RewriteCookiePath, d.args)
	case "proxy_cookie_domain":
		return s.addResponseRewrite(lb.RewriteCookieDomain, d.args)
	case "client_max_body_size":
		if len(d.args) != 1 || !sizePattern.MatchString(d.args[0]) {
			return errDirectiveArguments
		}
		s.rule.MaxBodyBytes = sizeInBytes(d.args[0])
		s.setsBodySize = true
		return nil
	}
	return s.headerDirective(d)
}

// authDirective converts one nginx directive of auth-snippet, which configures the request to the server in auth-url.
func (s *snippetParser) authDirective(d directive) error {
	if d.hasBlock || (d.name != "proxy_set_header" && d.name != "auth_request_set") {
		return errDirectiveUnsupported
	}
	if d.name == "auth_request_set" {
		return s.authRequestSet(d.args)
	}

	switch {
	case s.rule.ExternalAuth == nil:
		return errNeedsAuthURL
	case len(d.args) != 2:
		return errDirectiveArguments
	}
	return s.setAuthHeader(d.args[0], d.args[1])
}

// authRequestSet handles nginx's "auth_request_set $user $upstream_http_x_user" in a snippet. It records which
// header of the authenticator's response the variable holds, so that a later proxy_set_header can pass that
// header to the backend.
func (s *snippetParser) authRequestSet(args []string) error {
	if len(args) != 2 {
		return errDirectiveArguments
	}
	if strings.HasPrefix(args[1], "$upstream_cookie_") || args[1] == "$upstream_status" {
		return nil // Any use of the variable is an error.
	}
	suffix, ok := strings.CutPrefix(args[1], "$upstream_http_")
	header := headerOfVariable(suffix)
	if !ok || !snippetHeaderName.MatchString(header) {
		return errDirectiveArguments
	}
	if s.rule.ExternalAuth == nil {
		return errNeedsAuthURL
	}
	s.authHeaders[args[0]] = header
	return nil
}

// withoutAuthSnippetVariables removes from text, the value of auth-signin, the variables that auth-snippet sets
// with auth_request_set. They are always empty in nginx, which skips that directive in the request to the
// authenticator. Left in, they would reject the Ingress as unsupported variables.
func (p *parser) withoutAuthSnippetVariables(text string) string {
	directives, _ := parseDirectives(p.remaining["auth-snippet"]) // parseSnippets reports the error.
	empty := sets.New[string]()
	for _, d := range directives {
		if d.name == "auth_request_set" && len(d.args) == 2 {
			empty.Insert(d.args[0])
		}
	}

	return nginxVariablePattern.ReplaceAllStringFunc(text, func(reference string) string {
		if empty.Has(reference) {
			return ""
		}
		return reference
	})
}
