// Package dashboard serves a read-only web page with the results of the status and explain
// commands, and with live traffic. Packages status and explain decide what is healthy; this package
// only presents it.
//
// The server renders complete pages, including the charts. A script refreshes the open page by
// requesting it again.
//
// Start with Serve.
package dashboard

import (
	"bytes"
	"context"
	"embed"
	"errors"
	"fmt"
	"html/template"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/cli/explain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"k8s.io/apimachinery/pkg/types"
)

//go:embed assets pages.html
var files embed.FS

const (
	contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

	listPageSize     = 50
	overviewPageSize = 10
	maxTopRows       = 5
	maxEvidence      = 25
)

// Listen listens on address, which must be a loopback address because the dashboard has no login.
func Listen(address string) (net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	if !isLoopback(host) {
		return nil, errors.New("not a loopback address; the dashboard has no login, so use 127.0.0.1 and forward the port with ssh -L")
	}
	if strings.EqualFold(host, "localhost") {
		host = "127.0.0.1" // Do not depend on the resolver.
	}
	return net.Listen("tcp", net.JoinHostPort(host, port))
}

func isLoopback(host string) bool {
	a, err := netip.ParseAddr(host)
	return strings.EqualFold(host, "localhost") || err == nil && a.IsLoopback()
}

// Serve serves the dashboard on l until ctx is canceled. timeout limits each read of the hub.
func Serve(ctx context.Context, l net.Listener, hub *inspect.Hub, rates RatesFunc, timeout time.Duration) error {
	read := func() (*inspect.Objects, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return hub.ReadAll(ctx)
	}
	handler := newHandler(hub.Server(), read, &recorder{ctx: ctx, rates: rates})
	s := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second}
	defer context.AfterFunc(ctx, func() { s.Close() })()
	if err := s.Serve(l); ctx.Err() == nil {
		return err
	}
	return nil
}

// content is the data of one page. Body is passed to the template that the page names.
type content struct {
	*snapshot
	Hub, Warning    string
	Template, Title string
	Section, Query  string
	Body            any
	Traffic         *traffic
	recorder        *recorder
}

// newHandler returns the dashboard's pages. hub is the URL to show, read loads the hub's objects, and live supplies
// the traffic. Each page request keeps the traffic stream open and may start a read, so a dashboard without viewers
// puts no load on the hub.
func newHandler(hub string, read readFunc, live *recorder) http.Handler {
	pages := template.Must(template.New("").Funcs(template.FuncMap{
		"link": link, "clip": clip, "percentUsed": percentUsed, "join": strings.Join,
		"rate": output.Rate, "percent": output.Percent, "latency": output.Latency, "bandwidth": output.Bandwidth,
		"age":   func(now, t time.Time) string { return age(now.Sub(t)) },
		"ago":   func(t time.Time) string { return age(time.Since(t)) },
		"first": func(e []output.Evidence) page[output.Evidence] { return paginate(e, url.Values{}, "", maxEvidence) },
	}).ParseFS(files, "pages.html"))
	data := &source{read: read}
	mux := http.NewServeMux()
	handle := func(pattern string, fill func(*content, *http.Request)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			live.keepStreaming()
			c := &content{Hub: hub, Title: "Connecting", recorder: live}
			c.Section, _, _ = strings.Cut(r.URL.Path[1:], "/")
			c.snapshot, c.Warning = data.get()
			c.Traffic = live.current()
			if c.snapshot != nil {
				fill(c, r)
			}
			var b bytes.Buffer
			if err := pages.ExecuteTemplate(&b, "layout", c); err != nil {
				http.Error(w, fmt.Sprintf("failed to render the page: %v", err), http.StatusInternalServerError)
				return
			}
			w.Header().Set("Content-Type", "text/html; charset=utf-8")
			if c.Template == "missing" {
				w.WriteHeader(http.StatusNotFound)
			}
			w.Write(b.Bytes())
		})
	}
	handle("/{$}", (*content).overview)
	handle("/loadbalancers", (*content).list)
	handle("/routes", (*content).list)
	handle("/loadbalancers/{namespace}/{name}", (*content).detail)
	handle("/routes/{namespace}/{name}", (*content).detail)
	handle("/proxies/{name}", (*content).proxy)
	mux.Handle("/assets/", http.FileServerFS(files))
	return protect(mux)
}

// protect keeps other websites from reading the dashboard. With DNS rebinding, a website can reach
// a loopback address, but its requests still carry its own name in the Host header.
func protect(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		switch {
		case !isLoopback((&url.URL{Host: r.Host}).Hostname()):
			http.Error(w, "the Host header must be localhost or a loopback address", http.StatusForbidden)
		case r.Method != http.MethodGet && r.Method != http.MethodHead:
			h.Set("Allow", "GET, HEAD")
			http.Error(w, "the dashboard is read-only", http.StatusMethodNotAllowed)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// HasData reports whether the hub has been read at least once.
func (c *content) HasData() bool { return c.snapshot != nil }

// overview fills in the start page: problems, total traffic, the most notable load balancers and Routes, and tables
// of Tenants, pools and proxies.
func (c *content) overview(r *http.Request) {
	q := r.URL.Query()
	c.Template, c.Title, c.Body = "overview", "Overview", map[string]any{
		"Problems": paginate(c.Problems, q, "problems", overviewPageSize),
		"Panel":    c.Traffic.panel(c.recorder.fleetHistory(), c.Traffic.ofFleet()),
		"Top":      c.Traffic.top(slices.Concat(c.rows["loadbalancers"], c.rows["routes"]), maxTopRows),
		"Tenants":  paginate(c.Tenants, q, "tenants", overviewPageSize),
		"Pools":    paginate(c.Pools, q, "pools", overviewPageSize),
		"Proxies":  paginate(c.Proxies, q, "proxies", overviewPageSize),
	}
}

func (c *content) list(r *http.Request) {
	c.Template, c.Title, c.Query = "list", "Load balancers", r.URL.Query().Get("q")
	if c.Section == "routes" {
		c.Title = "Routes"
	}
	rows := c.Traffic.rank(c.search(c.Section, c.Query))
	c.Body = paginate(rows, r.URL.Query(), "page", listPageSize)
}

// detail is the body of the page of one object. A proxy has no Row, Drawing or Panel.
type detail struct {
	explain.Explanation
	Row     *row
	Drawing *drawing
	Panel   *panel
}

// HasWarnings reports whether a stage of the explanation needs attention.
func (d *detail) HasWarnings() bool {
	return slices.ContainsFunc(d.Stages, func(s output.Stage) bool { return s.State == output.Warning })
}

// detail fills in the page of the LoadBalancer or Route in the URL, with its explanation, a drawing of its traffic
// path, and its charts.
func (c *content) detail(r *http.Request) {
	row := c.byLink[r.URL.Path]
	if row == nil {
		c.Template, c.Title = "missing", "Not found"
		return
	}
	key, d := types.NamespacedName{Namespace: row.Namespace, Name: row.Name}, &detail{Row: row}
	if c.Section == "routes" {
		d.Explanation, d.Drawing = explain.Route(c.Objects, key), draw(explain.TraceRoute(c.Objects, key))
	} else {
		d.Explanation, d.Drawing = explain.LoadBalancer(c.Objects, key, nil), draw(explain.TraceLoadBalancer(c.Objects, key))
	}

	if row.NotCounted != "" {
		d.Panel = &panel{Notice: row.NotCounted}
	} else {
		d.Panel = c.Traffic.panel(c.recorder.watch(row.object), c.Traffic.of(row.object))
	}
	c.Template, c.Title, c.Body = "detail", row.Title, d
}

func (c *content) proxy(r *http.Request) {
	e := explain.Proxy(c.Objects, r.PathValue("name"))
	c.Template, c.Title, c.Body = "detail", e.Subject, &detail{Explanation: e}
}
