package nginx

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
)

// maxPattern is below the size of the buffer in which nginx parses a directive.
const maxPattern = 4000

// Old workers serve their WebSockets until worker_shutdown_timeout. Without buffering, workers need no
// access to the directory. The limits on headers are those of package layer7.
const preamble = `daemon off;
pid nginx.pid;
error_log stderr crit;
pcre_jit on;
worker_processes %d;
worker_rlimit_nofile %d;
worker_shutdown_timeout 10m;
events { worker_connections 16384; }
http {
log_format json escape=json '{"time":"$time_iso8601","client":"$remote_addr","method":"$request_method",'
  '"host":"$http_host","path":"$uri","status":$status,"duration_s":$request_time,"endpoint":"$upstream_addr"}';
server_tokens off;
server_names_hash_bucket_size 512;
server_names_hash_max_size 65536;
map_hash_bucket_size 512;
map_hash_max_size 65536;
variables_hash_bucket_size 512;
variables_hash_max_size 65536;
client_body_temp_path temp;
proxy_temp_path temp;
fastcgi_temp_path temp;
uwsgi_temp_path temp;
scgi_temp_path temp;
client_header_timeout 10s;
client_max_body_size 0;
large_client_header_buffers 4 8k;
underscores_in_headers on;
keepalive_timeout 5m;
keepalive_requests 100000;
ssl_protocols TLSv1.2 TLSv1.3;
ssl_session_tickets off;
limit_conn_zone $tenant zone=tenants:4m;
map $http_upgrade $websocket { default ""; websocket websocket; }
map $websocket $upgrade { default ""; websocket upgrade; }
map "" $tenant { default ""; }
proxy_http_version 1.1;
proxy_buffering off;
proxy_request_buffering off;
proxy_buffer_size 16k;
proxy_busy_buffers_size 16k;
proxy_redirect off;
proxy_next_upstream error timeout;
proxy_next_upstream_tries 3;
proxy_ssl_protocols TLSv1.2 TLSv1.3;
proxy_ignore_headers X-Accel-Redirect X-Accel-Buffering X-Accel-Limit-Rate X-Accel-Charset;
proxy_pass_header Server;
proxy_set_header Upgrade $websocket;
proxy_set_header Connection $upgrade;
`

// nginx matches the normalized path but forwards the original. This forwards the normalized one if they
// might lead to different places. It is conditional, because it also decodes %2F.
const forwardNormalized = `if ($request_uri ~* "^[^?]*(//|(/|%2f)(\.|%2e))") { rewrite ^ $uri break; }`

// Guards see the decoded path. It lacks a fragment, and does not show where a segment's parameters end.
const (
	refuseFragments           = `if ($request_uri ~ "^[^?]*#") { return 400; }`
	refuseSlashesInParameters = `if ($request_uri ~* "^[^?]*;[^/?;]*%2f") { return 400; }`
)

// renderer writes a configuration. Strings from tenants enter it only through quote, hash or a guard, or as
// hostnames that have been checked.
type renderer struct {
	*file
	config  *layer7.Config
	omitted map[hostVersion]string
	out     bytes.Buffer
	// definitions holds the blocks that servers refer to, by name.
	definitions map[string]string
	reported    map[lb.ObjectRef]bool
}

// render returns the nginx configuration for c. omitted holds the hosts that nginx could not load, which keep
// their name but serve nothing. The last server block listens on a socket that is named after the file's hash,
// by which activate sees that nginx has loaded this version.
func (s *Server) render(c *layer7.Config, omitted map[hostVersion]string) *file {
	r := &renderer{
		file:   &file{keys: map[string][]byte{}, addresses: map[netip.AddrPort]bool{}},
		config: c, omitted: omitted, definitions: map[string]string{}, reported: map[lb.ObjectRef]bool{},
	}
	for _, l := range c.Listeners {
		r.listener(l)
	}
	text := fmt.Appendf(nil, preamble, s.workers, s.openFiles)
	text = append(text, headerDirectives()...)
	if s.options.AccessLog != nil {
		text = append(text, "access_log /dev/stdout json;\n"...)
	} else {
		text = append(text, "access_log off;\n"...)
	}
	for _, name := range slices.Sorted(maps.Keys(r.definitions)) {
		text = append(text, r.definitions[name]...)
	}
	text = append(text, r.out.Bytes()...)
	r.version = hash(text)
	// A worker closes its sockets in this order, so this one must be last.
	r.text = fmt.Appendf(text, "server { listen unix:%s; access_log off; return 204; }\n}\n", s.path(r.socket()))
	return r.file
}

func hash(b []byte) string { return fmt.Sprintf("%.10x", sha256.Sum256(b)) }

func isAlphanumeric(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
}

// quote returns a regular expression for s that has no character with a meaning to nginx's parser.
func quote(s string) string {
	var b strings.Builder
	for _, c := range []byte(s) {
		if isAlphanumeric(c) || c == '/' || c == '-' || c == '_' {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, `\x%02x`, c)
		}
	}
	return b.String()
}

func isHostname(name string) bool {
	name = strings.TrimPrefix(name, "*.")
	return len(name) <= 253 && !slices.ContainsFunc(strings.Split(name, "."), func(label string) bool {
		return label == "" || slices.ContainsFunc([]byte(label), func(c byte) bool { return !isAlphanumeric(c) && c != '-' })
	})
}

// namePattern returns a key of a map or a server name. nginx's own wildcards match any number of labels.
func namePattern(prefix, name string) string {
	if suffix, ok := strings.CutPrefix(name, "*"); ok {
		return `"~(?i)^` + prefix + `[^.]+` + quote(suffix) + `\z"`
	}
	return `"` + prefix + name + `"`
}

func (r *renderer) line(format string, args ...any) { fmt.Fprintf(&r.out, format+"\n", args...) }

func (r *renderer) reject(rule *lb.Rule, h *lb.Host, cause string) {
	ref := lb.ObjectRef{Kind: lb.KindRoute, Namespace: string(rule.Tenant), Name: rule.Route}
	if ref.Name != "" && !r.reported[ref] {
		r.reported[ref] = true
		message := fmt.Sprintf("rules for host %q are not served: %s", h.Name, cause)
		r.problems = append(r.problems, lb.Problem{Object: ref, Reason: "Invalid", Message: message})
	}
}

// listener writes a server block for each host of a port. With TLS, it also writes a map from the server name (SNI)
// to the host, so that a request for another host than the connection's gets status 421.
func (r *renderer) listener(l *layer7.Listener) {
	r.addresses[l.Bind] = true
	hosts := r.servableHosts(l)
	if l.TLS {
		// The colon keeps hostnames apart from keywords such as "default".
		r.line(`map ":$ssl_server_name" $%s {`+"\ndefault 0;", connectedHostVariable(l))
		for i, h := range hosts[1:] {
			r.line("%s %d;", namePattern(":", h.Name), i+1)
		}
		r.line("}")
	}
	for i, h := range hosts {
		r.server(l, i, h)
	}
}

// servableHosts returns the hosts with valid names. The first is the default host.
func (r *renderer) servableHosts(l *layer7.Listener) (hosts []*lb.Host) {
	for _, h := range l.Hosts {
		if h.Name == "" || isHostname(h.Name) {
			hosts = append(hosts, h)
		} else {
			r.rejectHost(h, "it is not a valid hostname")
		}
	}
	if len(hosts) == 0 || hosts[0].Name != "" {
		hosts = slices.Insert(hosts, 0, &lb.Host{})
	}
	return hosts
}

func (r *renderer) rejectHost(h *lb.Host, cause string) {
	for _, rule := range h.Rules {
		r.reject(rule, h, cause)
	}
}

// connectedHostVariable names the variable with the index of the host that the server name selects.
func connectedHostVariable(l *layer7.Listener) string { return "sni_" + hash([]byte(l.Bind.String())) }

// server writes the nginx server block for a host. index is its position in the result of servableHosts, where
// 0 is the default host. With TLS, a request gets status 421 if its connection's server name (SNI) selected
// another host.
func (r *renderer) server(l *layer7.Listener, index int, h *lb.Host) {
	r.line("server {")
	options := ""
	if l.TLS {
		options = " ssl http2"
	}
	if index == 0 {
		// No valid hostname can conflict with this name.
		r.line("listen %s%s default_server reuseport backlog=4096;\nserver_name _;", l.Bind, options)
	} else {
		r.line("listen %s%s;\nserver_name %s;", l.Bind, options, namePattern("", h.Name))
	}
	if l.StrictHeaderNames {
		r.line("underscores_in_headers off;")
	}
	r.allowOnly(l.Sources)
	r.line("if ($invalid_host) { return 400; }\nset $public_port %d;", l.ID.Port)

	certificate := r.config.Certificates[h.Certificate]
	cause, omitted := r.omitted[hostVersion{h, certificate}]
	if l.TLS {
		r.line("if ($%s != %d) { return 421; }", connectedHostVariable(l), index)
		if certificate == nil || omitted {
			r.line("ssl_reject_handshake on;")
		} else {
			r.certificate(certificate)
		}
	}

	if omitted {
		r.rejectHost(h, cause)
	} else {
		r.rules(h)
	}
	r.line("location / { return 404; }\n}")
}

func (r *renderer) certificate(c *layer7.Certificate) {
	content := slices.Concat(lb.EncodeCertificate(c.Parsed))
	name := hash(content) + ".pem"
	r.keys[name] = content
	r.line("ssl_certificate %s;\nssl_certificate_key %[1]s;", name)
}

// allowOnly writes the directives that answer clients outside sources with status 403. An empty list allows all. It
// does not use "allow" and "deny", because nginx evaluates those after redirects.
func (r *renderer) allowOnly(sources []netip.Prefix) {
	if len(sources) == 0 {
		return
	}
	var ranges []byte
	for _, p := range sources {
		ranges = fmt.Appendf(ranges, "%s 1;\n", p.Masked())
	}
	name := "allowed_" + hash(ranges)
	r.definitions[name] = fmt.Sprintf("geo $%s {\ndefault 0;\n%s}\n", name, ranges)
	r.line("if ($%s = 0) { return 403; }", name)
}

// rules writes a location for each rule and guard of a host. All are regular expressions, which are the only
// locations that nginx tries in order.
func (r *renderer) rules(h *lb.Host) {
	steps := h.Steps(lb.DecodedPaths)
	if len(steps) > len(h.Rules) {
		r.line("%s", refuseFragments)
	}
	if slices.ContainsFunc(steps, func(s lb.Step) bool { return s.Guard == lb.GuardSpelling }) {
		r.line("%s", refuseSlashesInParameters)
	}
	r.line("%s", forwardNormalized)

	for _, step := range steps {
		if step.Guard != lb.NoGuard {
			r.line(`location ~ "^(?:%s)\z" { return %d; }`, step.Path, step.Guard.Status())
			continue
		}

		rule := step.Rule
		if len(pathPattern(rule)) > maxPattern {
			r.reject(rule, h, "a path is too long for nginx; shorten it")
			rule = rule.Unmatchable()
		}
		if rule == nil {
			continue
		}
		r.line(`location ~ "%s" {`, pathPattern(rule))
		r.allowOnly(rule.Sources)
		switch b := r.config.Backends[rule.Backend]; {
		case rule.RedirectToHTTPS:
			r.line("return 308 https://$host$request_uri;")
		case b == nil || len(b.Endpoints) == 0:
			r.line("return 503;")
		default:
			r.forward(rule, b)
		}
		r.line("}")
	}
}

// pathPattern returns the regular expression of the nginx location for a rule's exact or prefix path. A prefix
// matches only whole segments, so /app does not match /apple.
func pathPattern(rule *lb.Rule) string {
	// nginx matches the decoded path.
	path, err := url.PathUnescape(rule.Path)
	if err != nil {
		path = rule.Path
	}
	switch {
	case rule.PathType == lb.PathExact:
		return "^" + quote(path) + `\z`
	case path == "/":
		return "^/"
	}
	return "^" + quote(path) + `(?:/|\z)`
}

// forward writes the directives of a location that proxies to b, with the rule's limits and timeouts.
func (r *renderer) forward(rule *lb.Rule, b *layer7.Backend) {
	name := "backend_" + hash(fmt.Appendf(nil, "%q %q", rule.Backend.Tenant, rule.Backend.Pool))
	if r.definitions[name] == "" {
		r.definitions[name] = upstream(name, b)
	}
	if b.MaxRequests > 0 {
		r.line("set $tenant %s;\nlimit_conn tenants %d;", hash([]byte(rule.Backend.Tenant)), min(b.MaxRequests, 65535))
	}
	if rule.MaxBodyBytes > 0 {
		r.line("client_max_body_size %d;", rule.MaxBodyBytes)
	}
	idle := cmp.Or(rule.IdleTimeout, lb.DefaultRequestIdleTimeout).Milliseconds()
	r.line("proxy_read_timeout %dms;\nproxy_send_timeout %[1]dms;\nclient_body_timeout %[1]dms;\nsend_timeout %[1]dms;", idle)
	r.line("proxy_connect_timeout %dms;", cmp.Or(b.ConnectTimeout, 5*time.Second).Milliseconds())
	scheme := "http"
	if b.TLS {
		scheme = "https"
	}
	r.line("proxy_pass %s://%s;", scheme, name)
}

// upstream returns the nginx upstream block that lists a backend's endpoints and keeps connections to them
// open for reuse.
func upstream(name string, b *layer7.Backend) string {
	text := fmt.Appendf(nil, "upstream %s {\n", name)
	for _, e := range b.Endpoints {
		// The proxy's health checks decide which endpoints are listed.
		text = fmt.Appendf(text, "server %s max_fails=0;\n", e)
	}
	if b.MaxReuse() > 0 {
		// nginx checks the age only after a request, and the connection can then be idle.
		text = fmt.Appendf(text, "keepalive_time %dms;\nkeepalive_timeout %[1]dms;\n", (b.MaxReuse() / 2).Milliseconds())
	}
	return string(text) + "keepalive 64;\n}\n"
}
