package lb

import "strings"

// RewriteTarget is the part of a response that a ResponseRewrite changes.
type RewriteTarget string

// v1alpha1.ResponseRewrite describes the targets.
const (
	RewriteLocation     RewriteTarget = "Location"
	RewriteCookiePath   RewriteTarget = "CookiePath"
	RewriteCookieDomain RewriteTarget = "CookieDomain"
)

// ResponseRewrite replaces a part of a backend's response headers. Its templates use only ${scheme}, ${host}
// and ${header.host}.
type ResponseRewrite struct {
	Target   RewriteTarget
	From, To Template
}

// ResponseRewriter applies rewrites to the response to one request.
type ResponseRewriter struct {
	Rewrites []ResponseRewrite
	// Scheme and Host are those of the client's request. Host can have a port.
	Scheme, Host string
}

// Location returns the new value of a Location header.
func (r ResponseRewriter) Location(value string) string { return r.replace(RewriteLocation, value) }

// Cookie returns the new value of a Set-Cookie header.
func (r ResponseRewriter) Cookie(cookie string) string {
	fields := strings.Split(cookie, ";")
	r.replaceAttribute(fields[1:], "path", RewriteCookiePath)
	r.replaceAttribute(fields[1:], "domain", RewriteCookieDomain)
	return strings.Join(fields, ";")
}

// replaceAttribute changes only the first attribute with the name, which bounds the size of the result.
func (r ResponseRewriter) replaceAttribute(attributes []string, name string, target RewriteTarget) {
	for i, attribute := range attributes {
		if key, value, _ := strings.Cut(attribute, "="); strings.EqualFold(strings.TrimSpace(key), name) {
			attributes[i] = key + "=" + r.replace(target, value)
			return
		}
	}
}

// replace applies the first matching rewrite to a redirect location, cookie path or cookie domain in a response. A
// domain must match completely, ignoring case and a leading dot. The others match by prefix.
func (r ResponseRewriter) replace(target RewriteTarget, value string) string {
	for _, rewrite := range r.Rewrites {
		if rewrite.Target != target {
			continue
		}
		from := r.expand(rewrite.From)
		if target == RewriteCookieDomain {
			if strings.EqualFold(strings.TrimPrefix(value, "."), strings.TrimPrefix(from, ".")) {
				return r.expand(rewrite.To)
			}
		} else if rest, ok := strings.CutPrefix(value, from); ok {
			return r.expand(rewrite.To) + rest
		}
	}
	return value
}

// expand substitutes the request's scheme and host in a rewrite's template. ${host} is in lower case and has no
// port, whereas ${header.host} is the Host header as the client sent it.
func (r ResponseRewriter) expand(template Template) string {
	if !strings.Contains(string(template), "$") {
		return string(template)
	}

	name := r.Host
	if i := strings.LastIndexByte(name, ':'); i > strings.LastIndexByte(name, ']') {
		name = name[:i]
	}
	variables := strings.NewReplacer("$$", "$", "${scheme}", r.Scheme, "${host}", strings.ToLower(name), "${header.host}", r.Host)
	return variables.Replace(string(template))
}
