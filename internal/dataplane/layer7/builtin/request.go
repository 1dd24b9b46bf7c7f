package builtin

import (
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

// table is the immutable configuration of one listener.
type table struct {
	*layer7.Listener
	steps        map[*lb.Host][]step
	backends     map[lb.BackendID]*backend
	certificates map[lb.CertificateID]*layer7.Certificate
}

// host returns the host that serves a name, or nil.
func (t *table) host(name string) *lb.Host {
	return lb.FindHost(t.Hosts, strings.ToLower(name))
}

// match returns the rule for a request, if any, and the proxy's own answer, unless it forwards the request.
func (t *table) match(r *http.Request) (*lb.Rule, answer) {
	client, _ := netip.ParseAddrPort(r.RemoteAddr)
	switch {
	case len(r.RequestURI) > lb.MaxPathBytes:
		return nil, answer{http.StatusRequestURITooLong, layer7.ReasonPathTooLong}
	case !allowed(t.Sources, client.Addr()):
		return nil, answer{http.StatusForbidden, layer7.ReasonAllowList}
	case r.Host != "" && !isValidHost(r.Host): // HTTP/1.0 needs no Host.
		return nil, answer{http.StatusBadRequest, layer7.ReasonInvalidRequest}
	}

	host := t.host(hostname(r))
	switch {
	case r.TLS != nil && host != t.host(r.TLS.ServerName):
		return nil, answer{http.StatusMisdirectedRequest, layer7.ReasonInvalidRequest}
	case host == nil:
		return nil, answer{http.StatusNotFound, layer7.ReasonNoRule}
	}
	for _, step := range t.steps[host] {
		rule := step.Rule
		switch {
		case !step.matches(r.URL):
			continue
		case step.Guard != lb.NoGuard:
			return rule, answer{step.Guard.Status(), layer7.GuardReason(step.Guard)}
		case !allowed(rule.Sources, client.Addr()):
			return rule, answer{http.StatusForbidden, layer7.ReasonAllowList}
		case rule.RedirectToHTTPS:
			return rule, answer{http.StatusPermanentRedirect, layer7.ReasonHTTPSRedirect}
		case rule.MaxBodyBytes > 0 && r.ContentLength > rule.MaxBodyBytes:
			return rule, answer{http.StatusRequestEntityTooLarge, layer7.ReasonBodyTooLarge}
		case len(rule.Split) == 0 && t.backends[rule.Backend] == nil:
			return rule, answer{http.StatusServiceUnavailable, layer7.ReasonNoBackend}
		}
		return rule, answer{}
	}
	return nil, answer{http.StatusNotFound, layer7.ReasonNoRule}
}

func chooseBackend(rule *lb.Rule) lb.BackendID {
	const positions = 1 << 24
	if i := lb.PickShare(rule.Split, rand.Uint32N(positions), positions); i >= 0 {
		return rule.Split[i].Backend
	}
	return rule.Backend
}

func hostname(r *http.Request) string {
	if colon := strings.LastIndexByte(r.Host, ':'); colon > strings.LastIndexByte(r.Host, ']') {
		return r.Host[:colon]
	}
	return r.Host
}

func allowed(sources []netip.Prefix, client netip.Addr) bool {
	return len(sources) == 0 || slices.ContainsFunc(sources, func(p netip.Prefix) bool { return p.Contains(client) })
}

// matchesPath compares decoded paths, so that a client cannot avoid a rule by encoding a letter.
func matchesPath(rule *lb.Rule, path string) bool {
	want, err := url.PathUnescape(rule.Path)
	if err != nil {
		want = rule.Path
	}
	rest, ok := strings.CutPrefix(path, want)
	return ok && (rest == "" || rule.PathType == lb.PathPrefix && (want == "/" || rest[0] == '/'))
}

// normalize resolves dot segments and repeated slashes in a request's path, so that the rules and the backend
// see the same path, and /x/../admin cannot avoid the rule for /admin. An encoded slash is not a separator.
func normalize(u *url.URL) {
	if !strings.Contains(u.Path, "//") && !strings.Contains(u.Path, "/.") {
		return
	}
	var kept []string
	trailingSlash := false
	for segment := range strings.SplitSeq(u.EscapedPath(), "/") {
		trailingSlash = true
		switch decoded, _ := url.PathUnescape(segment); decoded {
		case "", ".":
		case "..":
			kept = kept[:max(len(kept)-1, 0)]
		default:
			kept, trailingSlash = append(kept, segment), false
		}
	}
	if trailingSlash {
		kept = append(kept, "")
	}
	u.RawPath = "/" + strings.Join(kept, "/")
	u.Path, _ = url.PathUnescape(u.RawPath) // EscapedPath returns only valid escapes.
}

// serve handles one client request. It normalizes the host and path and finds the rule. It then either answers
// itself, for example with a redirect or a refusal, or forwards the request to a backend.
func (s *Server) serve(t *table, w http.ResponseWriter, r *http.Request) {
	s.running.Add(1)
	defer s.running.Done()
	x := &exchange{ResponseWriter: w, entry: telemetry.LogEntry{Time: time.Now()}}
	defer s.record(x, r)

	r.Host = withoutFinalDot(r.Host)
	normalize(r.URL)
	rule, own := t.match(r)
	x.route = t.routeOf(r, rule)
	if own.status == http.StatusPermanentRedirect {
		w.Header().Set("Location", "https://"+hostname(r)+r.URL.RequestURI())
	}
	if own.status == http.StatusNotFound && t.host(hostname(r)) == nil {
		// The host may have moved, and clients resolve its name only for a new connection.
		w.Header().Set("Connection", "close")
	}
	if own.status != 0 {
		x.send(own)
		return
	}

	b := t.backends[chooseBackend(rule)]
	if b == nil {
		x.backendFailed = true
		x.send(answer{http.StatusInternalServerError, layer7.ReasonNoBackend})
		return
	}
	s.forward(t, b, rule, x, r)
}

// routeOf returns the Route that a request counts for, which may have no name. rule can be nil.
func (t *table) routeOf(r *http.Request, rule *lb.Rule) lb.ObjectRef {
	if rule != nil && rule.Route != "" {
		return layer7.RouteRef(rule.Tenant, rule.Route)
	}
	if h := t.host(hostname(r)); h != nil && isValidHost(r.Host) {
		return layer7.RouteRef(h.Tenant, h.PrimaryRoute)
	}
	return lb.ObjectRef{}
}

// forward sends the request to the backend.
func (s *Server) forward(t *table, b *backend, rule *lb.Rule, x *exchange, r *http.Request) {
	countForTenant := func() {
		if x.entry.Status != 0 {
			s.requests.WithLabelValues(string(rule.Tenant), strconv.Itoa(x.entry.Status/100)+"xx").Inc()
		}
	}
	if len(b.Endpoints) == 0 {
		x.backendFailed = true
		x.send(answer{http.StatusServiceUnavailable, layer7.ReasonNoHealthyBackend})
		countForTenant()
		return
	}
	admitted := s.tenants.startRequest(b.tenant, b.MaxRequests)
	if !admitted {
		x.send(answer{http.StatusServiceUnavailable, layer7.ReasonTenantLimit})
		countForTenant()
		return
	}
	defer s.tenants.endRequest(b.tenant)

	if rule.MaxBodyBytes > 0 {
		r.Body = http.MaxBytesReader(x.ResponseWriter, r.Body, rule.MaxBodyBytes)
	}
	// Without this entry, net/http guesses a type if the backend sends none.
	x.Header()["Content-Type"] = nil
	proxy := httputil.ReverseProxy{
		Transport:  b,
		BufferPool: &s.buffers,
		ErrorLog:   s.errorLog,
		Rewrite: func(p *httputil.ProxyRequest) {
			s.headers.apply(t.Listener, p)
			// ReverseProxy drops parameters that it cannot parse.
			p.Out.URL.RawQuery = p.In.URL.RawQuery

			x.entry.RequestID = p.Out.Header.Get("X-Request-Id")
			if p.Out.Body != nil {
				x.body.ReadCloser = p.Out.Body
				p.Out.Body = &x.body
			}
		},
		ModifyResponse: func(response *http.Response) error {
			x.entry.Status = response.StatusCode
			x.entry.Target = response.Request.URL.Host
			countForTenant()
			return nil
		},
		ErrorHandler: func(_ http.ResponseWriter, _ *http.Request, err error) {
			s.log.LogAttrs(r.Context(), slog.LevelDebug, "failed to forward a request", slog.String("host", r.Host), slog.Any("error", err))
			x.fail(err)
			countForTenant()
		},
	}

	// ReverseProxy panics if it cannot copy the whole response.
	complete := false
	defer func() {
		switch {
		case complete:
		case r.Context().Err() != nil:
			x.entry.Reason = layer7.ReasonClientLeft
		default:
			x.entry.Reason = layer7.ReasonBackendClosed
		}
	}()
	proxy.ServeHTTP(x, r)
	complete = true
}

const bufferSize = 32 << 10

type bufferPool struct{ pool sync.Pool }

func (p *bufferPool) Get() []byte {
	if b, ok := p.pool.Get().(*[bufferSize]byte); ok {
		return b[:]
	}
	return make([]byte, bufferSize)
}

func (p *bufferPool) Put(b []byte) { p.pool.Put((*[bufferSize]byte)(b)) }
