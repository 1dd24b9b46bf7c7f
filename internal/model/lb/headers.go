package lb

import (
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/regex"
)

// A valid Host header matches HostnamePattern, an optional dot that data planes remove, and PortPattern.
// Other requests get status 400. The syntax suits RE2 and PCRE.
const (
	HostnamePattern = `(?:[\w-]+(?:\.[\w-]+)*|\[[0-9A-Fa-f:.]+\])`
	PortPattern     = `(?::\d*)?`
)

// HostLengthPattern matches a Host header of at most 255 bytes. It bounds the work for a wildcard.
const HostLengthPattern = `[!-~]{1,255}`

// EnvoyHeaderPrefix starts the headers that Envoy and service meshes trust. Data planes that can match
// names by prefix remove all of them.
const EnvoyHeaderPrefix = "x-envoy-"

// HeaderValue says what a ProxyHeader is set to.
type HeaderValue int

const (
	// ValueNone removes the header.
	ValueNone HeaderValue = iota
	ValueClientAddress
	// ValueHost is the host that the request was routed by, with the port that the client named.
	ValueHost
	// ValuePort is the port of the load balancer, not that of the data plane's socket.
	ValuePort
	// ValueScheme is "http" or "https".
	ValueScheme
	// ValueClaimedAddresses is the X-Forwarded-For that the client sent. Without one, the header is removed.
	ValueClaimedAddresses
	// ValueRequestID is the value that the client sent, or else a random one.
	ValueRequestID
)

// ProxyHeader is a request header that backends expect from a proxy. Name is in lower case.
type ProxyHeader struct {
	Name  string
	Value HeaderValue
}

// ProxyHeaders returns the headers that every HTTP data plane sets or removes, before it applies a rule's
// own changes. It also removes their Aliases. The values are those that ingress-nginx sends.
func ProxyHeaders() []ProxyHeader {
	return []ProxyHeader{
		// This comes first, because it reads a header that is replaced below.
		{Name: "x-original-forwarded-for", Value: ValueClaimedAddresses},
		{Name: "x-forwarded-for", Value: ValueClientAddress},
		{Name: "x-forwarded-host", Value: ValueHost},
		{Name: "x-forwarded-port", Value: ValuePort},
		{Name: "x-forwarded-proto", Value: ValueScheme},
		{Name: "x-forwarded-scheme", Value: ValueScheme},
		{Name: "x-real-ip", Value: ValueClientAddress},
		{Name: "x-request-id", Value: ValueRequestID},
		{Name: "x-scheme", Value: ValueScheme},

		// Other descriptions of the connection.
		{Name: "forwarded"},
		{Name: "x-forwarded-server"},
		{Name: "x-forwarded-ssl"},
		{Name: "x-original-forwarded-host"},

		// CGI turns this into the variable HTTP_PROXY.
		{Name: "proxy"},

		// Client certificates.
		{Name: "ssl-client-cert"},
		{Name: "ssl-client-issuer-dn"},
		{Name: "ssl-client-subject-dn"},
		{Name: "ssl-client-verify"},
		{Name: "x-forwarded-client-cert"},

		// Some frameworks prefer these to the request's path.
		{Name: "x-forwarded-prefix"},
		{Name: "x-forwarded-uri"},
		{Name: "x-original-uri"},
		{Name: "x-original-url"},
		{Name: "x-rewrite-url"},

		// For the data planes that cannot apply EnvoyHeaderPrefix.
		{Name: "x-envoy-external-address"},
		{Name: "x-envoy-internal"},
		{Name: "x-envoy-original-path"},
	}
}

// HyphenSubstitutes holds the characters that CGI, PHP and many frameworks do not tell from a hyphen in a
// header's name.
const HyphenSubstitutes = "_."

// HeaderPunctuation holds all characters of valid header names other than letters, digits and hyphens.
// Some CGI servers take each of them for a hyphen. It needs no escapes in a character class.
const HeaderPunctuation = HyphenSubstitutes + "!#$%&'*+^`|~"

// Aliases returns the other spellings of a header that the proxy sets or removes, such as x_real_ip for
// x-real-ip. Many backends do not tell them apart, so data planes remove them to keep clients from forging the
// header. substitutes holds the characters that can replace a hyphen.
func (h ProxyHeader) Aliases(substitutes string) []string {
	words := strings.Split(h.Name, "-")
	names := []string{words[0]}
	for _, word := range words[1:] {
		var longer []string
		for _, name := range names {
			for _, separator := range "-" + substitutes {
				longer = append(longer, name+string(separator)+word)
			}
		}
		names = longer
	}
	return names[1:]
}

// maxAliasInstructions keeps the result of HeaderAliases within the size that Envoy accepts, with a margin.
const maxAliasInstructions = regex.MaxProgramSize - 100

// HeaderAliases returns an RE2 expression for the other spellings of the request headers that r sets or
// removes, in lower case, or "" if there are none. A data plane must remove the headers that it matches.
// If the names are too long for one expression, it matches every name with one of HyphenSubstitutes.
func (r *Rule) HeaderAliases() string {
	const substitute, anySeparator = "[" + HyphenSubstitutes + "]", "[-" + HyphenSubstitutes + "]"

	var options []string
	instructions := 0
	for _, name := range r.replacedRequestHeaders() {
		words := strings.Split(regexp.QuoteMeta(name), "-")
		// Each option has its first substitute at another position.
		for i := 1; i < len(words); i++ {
			instructions += len(name) + len(words)
			if instructions > maxAliasInstructions {
				return ".*" + substitute + ".*"
			}
			options = append(options, strings.Join(words[:i], "-")+substitute+strings.Join(words[i:], anySeparator))
		}
	}
	return strings.Join(options, "|")
}

// replacedRequestHeaders returns the names that r replaces for any of its backends. It omits the ProxyHeaders,
// whose aliases never reach a rule. HeaderAliases needs them to keep clients from forging those headers under
// another spelling.
func (r *Rule) replacedRequestHeaders() []string {
	names := r.RequestHeaders.Replaced()
	for _, share := range r.Split {
		if share.Headers != nil {
			names = append(names, share.Headers.Request.Replaced()...)
		}
	}
	if r.ErrorPages != nil {
		names = append(names, ErrorStatusHeader, ErrorFormatHeader)
		names = append(names, HeaderChanges{Set: r.ErrorPages.SetHeaders}.Replaced()...)
	}

	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), isProxyHeader)
}

func isProxyHeader(name string) bool {
	return slices.ContainsFunc(ProxyHeaders(), func(h ProxyHeader) bool { return h.Name == name })
}
