package access

import (
	"bytes"
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
)

// maxExpandedBytes bounds the results of all templates for a request, which can repeat a long header.
const maxExpandedBytes = lb.MaxAuthenticatorTemplateBytes

// Request is a client's request.
type Request struct {
	Client netip.Addr
	// Local is the Bind of the listener.
	Local netip.AddrPort
	// Host is the Host header, and URI the path with the query.
	Method, Scheme, Host, URI string
	Header                    http.Header
	// Body is ignored unless the authenticator wants it. It is then cut off only if it exceeds the limit.
	Body []byte
	// Size is the number of bytes that the data plane has sent about the request, including the Policy.
	Size int
}

// expand fills in a template for a request to an authenticator or a sign-in URL, with values from the client's
// request. Templates can repeat a long header, so it fails once all results for one request exceed
// maxExpandedBytes.
func (c *check) expand(template lb.Template) (string, error) {
	parts, err := template.Parts()
	if err != nil {
		return "", err
	}

	var text strings.Builder
	for _, part := range parts {
		value := c.value(part)
		if part.Escaped {
			value = strings.ReplaceAll(url.QueryEscape(value), "+", "%20")
		}
		c.expanded += len(value)
		if c.expanded > maxExpandedBytes {
			return "", errors.New("the results of the templates are too long")
		}
		text.WriteString(value)
	}
	return text.String(), nil
}

func (c *check) headerValue(h lb.Header) (string, error) {
	if h.Template {
		return c.expand(lb.Template(h.Value))
	}
	return c.expand(lb.LiteralTemplate(h.Value)) // It counts toward the same limit.
}

// value returns the text for one part of a template: a variable's value for the client's request, or the
// literal text. expand joins the parts into a sign-in URL, or into a field of the request to an authenticator.
func (c *check) value(part lb.TemplatePart) string {
	path, query, _ := strings.Cut(c.URI, "?")
	switch part.Variable {
	case lb.VariableScheme:
		return c.Scheme
	case lb.VariableHost:
		return hostname(c.Host)
	case lb.VariablePort:
		return strconv.Itoa(c.listener.PortFor(c.Scheme))
	case lb.VariableMethod:
		return c.Method
	case lb.VariablePath:
		return path
	case lb.VariableURI:
		return c.URI
	case lb.VariableQuery:
		return query
	case lb.VariableClient:
		return c.Client.String()
	case lb.VariableUser:
		return c.user
	case lb.VariableHeader:
		if strings.EqualFold(part.Name, "host") {
			return c.Host
		}
		return strings.Join(c.Header.Values(part.Name), ",")
	case lb.VariableCookie:
		return findPair(strings.Join(c.Header.Values("Cookie"), ";"), ";", part.Name)
	case lb.VariableParam:
		return findPair(query, "&", part.Name)
	}
	return part.Text
}

// findPair returns the first value for a name in a list of NAME=VALUE, without decoding it.
func findPair(list, separator, name string) string {
	for pair := range strings.SplitSeq(list, separator) {
		if key, value, _ := strings.Cut(strings.TrimSpace(pair), "="); key == name {
			return value
		}
	}
	return ""
}

// hostname returns a Host header in lower case and without its port.
func hostname(host string) string {
	if i := strings.LastIndexByte(host, ':'); i > strings.LastIndexByte(host, ']') {
		host = host[:i]
	}
	return strings.ToLower(host)
}

// foldName returns the form that the spellings of a header's name have in common for many backends.
func foldName(name string) string {
	var buffer [64]byte
	return string(appendFolded(buffer[:0], name))
}

// appendFolded is like foldName, but lets a loop over all headers reuse one buffer.
func appendFolded(buffer []byte, name string) []byte {
	for _, c := range []byte(name) {
		switch {
		case 'a' <= c && c <= 'z':
		case 'A' <= c && c <= 'Z':
			c += 'a' - 'A'
		case strings.IndexByte(lb.HyphenSubstitutes, c) >= 0:
			c = '-'
		}
		buffer = append(buffer, c)
	}
	return buffer
}

// forgedHeaders returns the names of a client's headers that a backend could mistake for one of the trusted
// names, such as X_User for X-User. The caller removes them, so that a client cannot forge what an
// authenticator or a rule sets. It omits those that replacements overwrites anyway.
func forgedHeaders(client http.Header, trusted []string, replacements http.Header) (names []string) {
	if len(trusted) == 0 {
		return nil
	}
	isTrusted := make(map[string]bool, len(trusted))
	for _, name := range trusted {
		isTrusted[foldName(name)] = true
	}

	var folded []byte
	for name := range client {
		folded = appendFolded(folded[:0], name)
		if isTrusted[string(folded)] && replacements[name] == nil {
			names = append(names, name)
		}
	}
	return names
}

// removeConnectionHeaders removes the headers that describe a connection or a body, or control the data plane.
// They must not be copied from a client to an authenticator, or from an authenticator's answer to another
// message.
func removeConnectionHeaders(header http.Header) {
	for _, name := range []string{
		"Connection", "Content-Length", "Expect", "Keep-Alive", "Proxy-Connection", "Te", "Trailer", "Transfer-Encoding", "Upgrade",
	} {
		delete(header, name)
	}

	var folded []byte
	for name := range header {
		folded = appendFolded(folded[:0], name)
		isPseudo := name == "" || name[0] == ':'
		if isPseudo || bytes.HasPrefix(folded, []byte(lb.EnvoyHeaderPrefix)) || bytes.HasPrefix(folded, []byte(lb.InternalHeaderPrefix)) {
			delete(header, name)
		}
	}
}

// removeReservedHeaders leaves the headers that an authenticator can change without the rule naming them.
func removeReservedHeaders(header http.Header) {
	removeConnectionHeaders(header)
	for _, name := range []string{"Forwarded", "Host", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
		header.Del(name)
	}
}
