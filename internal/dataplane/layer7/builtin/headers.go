package builtin

import (
	"crypto/rand"
	"net"
	"net/http"
	"net/http/httputil"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// proxyHeaders holds lb.ProxyHeaders with the canonical names of net/http.
type proxyHeaders struct {
	set []lb.ProxyHeader
	// removed has all names and their aliases.
	removed map[string]bool
}

// newProxyHeaders prepares the request headers that backends trust a proxy to set, such as X-Real-IP. Each one
// is removed from the client's request in all its spellings, so that clients cannot forge it. Those with a
// value are then set by the proxy.
func newProxyHeaders() proxyHeaders {
	headers := proxyHeaders{removed: map[string]bool{}}
	for _, h := range lb.ProxyHeaders() {
		for _, name := range append(h.Aliases(lb.HyphenSubstitutes), h.Name) {
			headers.removed[http.CanonicalHeaderKey(name)] = true
		}
		if h.Value != lb.ValueNone {
			headers.set = append(headers.set, lb.ProxyHeader{Name: http.CanonicalHeaderKey(h.Name), Value: h.Value})
		}
	}
	return headers
}

// apply replaces the client's versions of headers that backends trust, such as X-Forwarded-For, with the proxy's
// values, and removes their other spellings. It runs after ReverseProxy has removed the headers that Connection
// names.
func (p proxyHeaders) apply(l *layer7.Listener, r *httputil.ProxyRequest) {
	for name := range r.Out.Header {
		isAmbiguous := l.StrictHeaderNames && strings.ContainsAny(name, lb.HeaderPunctuation)
		if isAmbiguous || p.removed[name] || isEnvoyHeader(name) {
			delete(r.Out.Header, name)
		}
	}
	for _, h := range p.set {
		if value := headerValue(h, l, r.In); value != "" {
			r.Out.Header[h.Name] = []string{value}
		}
	}
}

func isEnvoyHeader(name string) bool {
	start := name[:min(len(name), len(lb.EnvoyHeaderPrefix))]
	for _, substitute := range lb.HyphenSubstitutes {
		start = strings.ReplaceAll(start, string(substitute), "-")
	}
	return strings.EqualFold(start, lb.EnvoyHeaderPrefix)
}

// headerValue returns the value of a header that the proxy sets for backends, or "" to omit it.
func headerValue(h lb.ProxyHeader, l *layer7.Listener, r *http.Request) string {
	switch h.Value {
	case lb.ValueClientAddress:
		address, _, _ := net.SplitHostPort(r.RemoteAddr)
		return address
	case lb.ValueHost:
		return r.Host
	case lb.ValuePort:
		return strconv.Itoa(int(l.ID.Port))
	case lb.ValueScheme:
		return l.Scheme()
	case lb.ValueClaimedAddresses:
		return strings.Join(r.Header["X-Forwarded-For"], ", ")
	case lb.ValueRequestID:
		if id := r.Header.Get(h.Name); id != "" {
			return id
		}
		return rand.Text()
	}
	return ""
}
