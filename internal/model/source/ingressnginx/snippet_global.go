package ingressnginx

import (
	"regexp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/sets"
)

var (
	// definitions change no answer unless another directive refers to them.
	definitions = sets.New("geoip2", "limit_conn_zone", "limit_req_zone", "log_format", "lua_package_path", "lua_shared_dict", "upstream")
	// globalTuning complements tuningDirectives with those that are usual only in the controller's ConfigMap.
	globalTuning = regexp.MustCompile(`^(opentelemetry|opentracing|open_(log_)?file_cache|aio)|_hash_(max|bucket)_size$|_temp_path$`)
	// redirectingServer matches the server for plain HTTP behind a load balancer that terminates TLS.
	redirectingServer = regexp.MustCompile(`^(listen .*;\n)+return 30\d https://\$host\$request_uri;\n$`)

	plainWord   = regexp.MustCompile(`^[^\s;{}"'#\\]+$`)
	wordEscapes = strings.NewReplacer(`\`, `\\`, `"`, `\"`)
)

// GlobalSnippet is a snippet in the controller's ConfigMap, without the directives that change no answer.
type GlobalSnippet struct {
	// These stand for directives whose equivalents are fields of a class.
	SetsTLS, TrustsProxies, RedirectsToHTTPS bool
	// RaisesHeaderLimits is true if it has the difference DifferenceRaisedHeaderLimits.
	RaisesHeaderLimits bool
	// Rest holds the other directives.
	Rest string
	// FiltersClients is true if Rest has allow or deny outside of blocks.
	FiltersClients bool
}

// SplitGlobalSnippet analyzes a snippet from the ConfigMap of ingress-nginx, for a migration. It drops the directives
// that affect no response, and flags those that a field of a class replaces. The others stay in Rest. So does a text
// that it cannot parse, so that ValidateClass reports the cause.
func SplitGlobalSnippet(text string) GlobalSnippet {
	directives, err := parseDirectives(text)
	if err != nil {
		return GlobalSnippet{Rest: text}
	}

	snippet := GlobalSnippet{RaisesHeaderLimits: slices.ContainsFunc(directives, directive.raisesHeaderLimits)}
	var rest []directive
	for _, d := range slices.DeleteFunc(directives, changesNoAnswer) {
		switch d.name {
		case "ssl_protocols", "ssl_ciphers", "ssl_ecdh_curve", "ssl_dhparam", "ssl_prefer_server_ciphers", "ssl_conf_command",
			"proxy_ssl_protocols", "proxy_ssl_ciphers":
			snippet.SetsTLS = true
		case "set_real_ip_from", "real_ip_header", "real_ip_recursive":
			snippet.TrustsProxies = true
		case "server":
			if redirectingServer.MatchString(formatDirectives(d.block, "")) {
				snippet.RedirectsToHTTPS = true
			} else {
				rest = append(rest, d)
			}
		case "allow", "deny":
			snippet.FiltersClients = true
			rest = append(rest, d)
		default:
			rest = append(rest, d)
		}
	}
	snippet.Rest = formatDirectives(rest, "")
	return snippet
}

// changesNoAnswer reports whether a migration can drop a directive of a controller-wide snippet because it affects no
// response, for example because it only tunes buffers or defines a log format.
func changesNoAnswer(d directive) bool {
	switch {
	case d.name == "map" || d.name == "geo" || d.name == "split_clients":
		// These can also replace a variable that ingress-nginx uses.
		return len(d.args) > 0 && templateVariableFor(strings.Trim(d.args[len(d.args)-1], "${}")) == ""
	case d.name == "if":
		return !slices.ContainsFunc(d.block, func(inner directive) bool { return !changesNoAnswer(inner) })
	case d.name == "server":
		return servesStatus(d)
	case strings.HasSuffix(d.name, "_read_timeout"), strings.HasSuffix(d.name, "_send_timeout"), d.name == "proxy_request_buffering":
		return false
	}
	return isTuning(d) || definitions.Has(d.name) || globalTuning.MatchString(d.name)
}

// servesStatus reports whether d shows the statistics of nginx to a monitoring agent.
func servesStatus(d directive) bool {
	return d.name == "stub_status" || slices.ContainsFunc(d.block, servesStatus)
}

// formatDirectives is the inverse of parseDirectives: it prints directives in nginx syntax. For a migration,
// SplitGlobalSnippet uses it to print what remains of a snippet from the ConfigMap of ingress-nginx.
func formatDirectives(directives []directive, indent string) string {
	var text strings.Builder
	for _, d := range directives {
		words := append([]string{d.name}, d.args...)
		for i, word := range words {
			if !plainWord.MatchString(word) {
				words[i] = `"` + wordEscapes.Replace(word) + `"`
			}
		}

		text.WriteString(indent + strings.Join(words, " "))
		if d.hasBlock {
			text.WriteString(" {\n" + formatDirectives(d.block, indent+"  ") + indent + "}\n")
		} else {
			text.WriteString(";\n")
		}
	}
	return text.String()
}

// Unquote returns the value of a word in an nginx configuration. Any other text stays as it is.
func Unquote(word string) string {
	directives, err := parseDirectives(word + ";")
	if err != nil || len(directives) != 1 || len(directives[0].args) > 0 {
		return word
	}
	return directives[0].name
}
