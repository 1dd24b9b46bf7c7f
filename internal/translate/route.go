package translate

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"regexp/syntax"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/policy"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
)

const (
	defaultConnectTimeout = 5 * time.Second
	// maxRegexSize limits the instructions of a compiled regular expression, and so the time that a
	// tenant's rule takes to match.
	maxRegexSize  = 500
	acmeChallenge = "/.well-known/acme-challenge/"
)

// httpMode returns the mode of a port, or "" for a layer 4 port.
func httpMode(p clusterv1.Port) lb.Mode {
	if p.Mode == clusterv1.ModeHTTP || p.Mode == clusterv1.ModeHTTPS {
		return lb.Mode(p.Mode)
	}
	return ""
}

// HasHTTPPorts reports whether Routes can attach to l.
func HasHTTPPorts(l *clusterv1.LoadBalancer) bool {
	return slices.ContainsFunc(l.Spec.Ports, func(p clusterv1.Port) bool { return httpMode(p) != "" })
}

// NeedsTargets reports whether l forwards to the targets of its own selector. HTTP ports and ports
// with backends do not.
func NeedsTargets(l *clusterv1.LoadBalancer) bool {
	return len(l.Spec.Ports) == 0 || slices.ContainsFunc(l.Spec.Ports, func(p clusterv1.Port) bool { return httpMode(p) == "" && len(p.Backends) == 0 })
}

// ParentOf returns the LoadBalancer that a Route attaches to. The name is empty if there is none.
func ParentOf(r *v1alpha1.Route, class *v1alpha1.LoadBalancerClass) types.NamespacedName {
	if class != nil && class.Spec.Contour != nil {
		return types.NamespacedName{Namespace: v1alpha1.SystemNamespace}
	}
	if r.Spec.LoadBalancer == "" && class != nil && class.Spec.Ingress != nil {
		return types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: class.Spec.Ingress.SharedLoadBalancer}
	}
	return types.NamespacedName{Namespace: r.Namespace, Name: r.Spec.LoadBalancer}
}

// RouteSelects reports whether a backend of a Route selects a TargetGroup of its namespace.
func RouteSelects(r *v1alpha1.Route, g *v1alpha1.TargetGroup) bool {
	return slices.ContainsFunc(r.Spec.Backends, func(b v1alpha1.RouteBackend) bool {
		return labels.SelectorFromSet(b.Selector).Matches(labels.Set(g.Labels))
	})
}

// Route converts a Route. The result is nil if a problem rejects it. class and tenant are nil if
// they do not exist. delegations is called only for a Route on a shared LoadBalancer. The manager
// and the proxies all call Route, so they agree on the problems.
func Route(r *v1alpha1.Route, class *v1alpha1.LoadBalancerClass, tenant *v1alpha1.Tenant, delegations func() policy.Delegations) (*lb.Route, []lb.Problem) {
	f := &validator{object: lb.ObjectRef{Kind: lb.KindRoute, Namespace: r.Namespace, Name: r.Name}}
	f.validateClassRef(&clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{ClassName: r.Spec.ClassName}}, class, tenant)
	parent := ParentOf(r, class)
	switch {
	case len(f.problems) > 0:
	case usesListeners(r) && (parent.Namespace != r.Namespace || parent.Name == ""):
		f.reject("spec.loadBalancer", clusterv1.ReasonNotSupported, "listeners need a LoadBalancer in the Route's namespace that Fairlead's proxies serve; use another class")
	case class.Spec.Contour != nil:
	case class.Spec.Proxy == nil:
		f.reject("spec.className", clusterv1.ReasonNotSupported, "load balancer class %q uses neither Fairlead's proxies nor Contour, so it cannot route HTTP requests; use another class", class.Name)
	case parent.Name == "":
		f.reject("spec.loadBalancer", clusterv1.ReasonInvalid, "load balancer class %q has no shared load balancer; name a LoadBalancer", class.Name)
	}
	if len(f.problems) > 0 {
		return nil, f.problems
	}
	out := &lb.Route{
		Name: r.Name, Precedence: r.Spec.Precedence, Parent: lb.TenantID(parent.Namespace), LoadBalancer: parent.Name, Class: class.Name,
		Backends: map[lb.PoolID]lb.Backend{},
	}
	for _, b := range r.Spec.Backends {
		if _, err := labels.ValidatedSelectorFromSet(b.Selector); err != nil {
			f.degrade("spec.backends", clusterv1.ReasonInvalid, "backend %q has an invalid selector: %v", b.Name, err)
			continue
		}
		verify, err := backendTLS(b.TLS)
		if err != nil {
			f.degrade("spec.backends", clusterv1.ReasonInvalid, "backend %q has invalid TLS settings: %v", b.Name, err)
			continue
		}
		out.Backends[RoutePool(r, b.Name)] = lb.Backend{
			HTTP2: b.Protocol == v1alpha1.BackendHTTP2 || b.Protocol == v1alpha1.BackendHTTP2TLS,
			TLS:   b.Protocol == v1alpha1.BackendHTTPS || b.Protocol == v1alpha1.BackendHTTP2TLS || verify != nil, Verify: verify,
			NodePort: b.NodePort, ConnectTimeout: firstDuration(defaultConnectTimeout, b.ConnectTimeout),
		}
	}
	out.Listeners = f.routeListeners(r.Spec.Listeners)
	shared := parent.Namespace != r.Namespace || class.Spec.Contour != nil
	for i, v := range r.Spec.VirtualHosts {
		field := fmt.Sprintf("spec.virtualHosts[%d]", i)
		host := lb.VirtualHost{Certificate: v.Certificate, Listener: listenerID(v.Listener)}
		for _, s := range v.Passthrough {
			host.Passthrough = append(host.Passthrough, lb.Share{Backend: f.backendRef(field+".passthrough", r, out, s.Backend), Weight: int(s.Weight)})
		}
		for j := range v.Rules {
			if rule := f.rule(fmt.Sprintf("%s.rules[%d]", field, j), r, out, &v.Rules[j]); rule != nil {
				host.Rules = append(host.Rules, rule)
			}
		}
		if len(v.Hostnames) == 0 && !shared {
			out.Hosts = append(out.Hosts, host)
		}
		for _, host.Name = range v.Hostnames {
			switch {
			case !isHostPattern(host.Name):
				f.degrade(field, clusterv1.ReasonInvalid, "hostname %q is not served because it is not a DNS name in lower case; correct it", host.Name)
			case shared && delegations().Owner(host.Name) != r.Namespace:
				f.degrade(field, v1alpha1.ReasonHostnameNotAllowed, "hostname %s is not served because it is not delegated to this cluster; ask the hub administrator to add it to the Tenant's spec.hostnames", host.Name)
			default:
				out.Hosts = append(out.Hosts, host)
				if shared && strings.HasPrefix(host.Name, "*.") {
					out.Reserved = append(out.Reserved, delegations().Foreign(host.Name, r.Namespace)...)
				}
			}
		}
	}
	if len(out.Hosts)+len(out.Listeners) == 0 {
		f.degrade("spec.virtualHosts", clusterv1.ReasonInvalid, "no hostname is served; add a hostname")
		f.problems[0].Effect = lb.Rejected
		return nil, f.problems
	}
	return out, f.problems
}

// RoutePool returns the ID of a backend in the result of Route.
func RoutePool(r *v1alpha1.Route, backend string) lb.PoolID {
	return lb.PoolID(routeKey(r.Name) + "/" + backend)
}

func isHostPattern(name string) bool {
	return len(validation.IsDNS1123Subdomain(strings.TrimPrefix(name, "*."))) == 0
}

// backendRef returns the ID of the named backend, or the zero value.
func (f *validator) backendRef(field string, r *v1alpha1.Route, out *lb.Route, name string) lb.BackendID {
	if _, ok := out.Backends[RoutePool(r, name)]; ok {
		return lb.BackendID{Tenant: lb.TenantID(r.Namespace), Pool: RoutePool(r, name)}
	}
	if name != "" {
		f.degrade(field, clusterv1.ReasonInvalid, "there is no backend %q, so requests fail; add it to spec.backends", name)
	}
	return lb.BackendID{}
}

// rule converts a rule. An invalid rule is omitted or denies its requests. It never allows more than
// the valid rule would.
func (f *validator) rule(field string, r *v1alpha1.Route, route *lb.Route, in *v1alpha1.RouteRule) *lb.Rule {
	out := convertRule(in, func(at, name string) lb.BackendID { return f.backendRef(field+at, r, route, name) })
	out.Tenant, out.Route = lb.TenantID(r.Namespace), r.Name
	for _, text := range in.SourceRanges {
		p, err := netip.ParsePrefix(text)
		if err != nil {
			f.degrade(field+".sourceRanges", clusterv1.ReasonInvalid, "source range %q is not a CIDR, so all requests are refused; correct it", text)
			out.Backend, out.Split, out.Redirect = lb.BackendID{}, nil, nil
			continue
		}
		out.Sources = append(out.Sources, p.Masked())
	}
	if err := checkMatch(out); err != nil {
		f.degrade(field, clusterv1.ReasonInvalid, "the rule for path %q is not served: %v", out.Path, err)
		return out.Unmatchable()
	}
	if err := checkActions(out); err != nil {
		f.degrade(field, clusterv1.ReasonInvalid, "requests for path %q are refused: %v", out.Path, err)
		return out.Denied()
	}
	return out
}

// CheckRule returns why a proxy cannot evaluate the match of a rule, and why it cannot perform its
// actions. It assumes that the backends exist.
func CheckRule(in *v1alpha1.RouteRule) (match, actions error) {
	rule := convertRule(in, func(_, name string) lb.BackendID { return lb.BackendID{Pool: lb.PoolID(name)} })
	return checkMatch(rule), checkActions(rule)
}

// convertRule converts all of a rule but its source ranges. backend resolves the name in a field.
func convertRule(in *v1alpha1.RouteRule, backend func(field, name string) lb.BackendID) *lb.Rule {
	out := &lb.Rule{
		PathType: lb.PathPrefix, Path: "/", Fallback: in.Path == nil, Percent: int(in.Percent) % 100,
		RedirectToHTTPS: in.RedirectToHTTPS, RewritePath: in.RewritePath, MaxBodyBytes: in.MaxBodyBytes, IdleTimeout: firstDuration(0, in.IdleTimeout),
		Method: in.Method, RewritePrefix: in.RewritePrefix, RewriteHostname: in.RewriteHostname, Timeout: firstDuration(0, in.Timeout),
		RequestHeaders: headerChanges(in.RequestHeaders), ResponseHeaders: headerChanges(in.ResponseHeaders),
	}
	out.Backend = backend(".backend", in.Backend)
	for _, s := range in.Split {
		share := lb.Share{Backend: backend(".split", s.Backend), Weight: int(s.Weight), Priority: int(s.Priority)}
		if s.RequestHeaders != nil || s.ResponseHeaders != nil {
			share.Headers = &lb.ShareHeaders{Request: headerChanges(s.RequestHeaders), Response: headerChanges(s.ResponseHeaders)}
		}
		out.Split = append(out.Split, share)
	}
	for _, m := range in.Mirrors {
		if id := backend(".mirrors", m.Backend); id != (lb.BackendID{}) {
			out.Mirrors = append(out.Mirrors, lb.Share{Backend: id, Weight: int(cmp.Or(m.PerMillion, 1_000_000))})
		}
	}
	if to := in.Redirect; to != nil {
		out.Redirect = &lb.Redirect{Scheme: to.Scheme, Port: uint16(to.Port), Status: int(cmp.Or(to.StatusCode, 302))}
	}
	if p := in.Path; p != nil {
		out.PathType, out.Path = lb.PathType(p.Type), p.Value
		if out.PathType == lb.PathPrefix {
			out.Path = cmp.Or(strings.TrimRight(p.Value, "/"), "/")
		}
		out.RedirectToHTTPS = out.RedirectToHTTPS && !strings.HasPrefix(p.Value, acmeChallenge)
	}
	for _, h := range in.Headers {
		out.Headers = append(out.Headers, lb.HeaderMatch{Name: strings.ToLower(h.Name), Value: h.Value, Regex: h.RegularExpression})
	}
	for _, q := range in.QueryParams {
		out.Query = append(out.Query, lb.HeaderMatch{Name: q.Name, Value: q.Value, Regex: q.RegularExpression})
	}
	if c := in.CORS; c != nil {
		out.CORS = &lb.CORS{
			AllowOrigins: c.AllowOrigins, AllowMethods: c.AllowMethods, AllowHeaders: c.AllowHeaders, ExposeHeaders: c.ExposeHeaders,
			AllowCredentials: c.AllowCredentials, MaxAge: time.Duration(c.MaxAgeSeconds) * time.Second,
		}
	}
	return out
}

func headerChanges(in *v1alpha1.HeaderChanges) (out lb.HeaderChanges) {
	if in == nil {
		return out
	}
	convert := func(headers []v1alpha1.Header) (out []lb.Header) {
		for _, h := range headers {
			out = append(out, lb.Header{Name: strings.ToLower(h.Name), Value: h.Value})
		}
		return out
	}
	for _, name := range in.Remove {
		out.Remove = append(out.Remove, strings.ToLower(name))
	}
	out.Set, out.Add = convert(in.Set), convert(in.Add)
	return out
}

// checkHeaderChanges refuses the headers that delimit messages, control Envoy, or are the proxy's own.
func checkHeaderChanges(c lb.HeaderChanges) error {
	all := slices.Concat(c.Set, c.Add)
	for _, name := range c.Remove {
		all = append(all, lb.Header{Name: name})
	}
	for _, h := range all {
		switch {
		case len(validation.IsHTTPHeaderName(h.Name)) > 0 || !isPrintable(h.Value):
			return fmt.Errorf("header %q has an invalid name or value; use letters, digits and hyphens in the name, and ASCII in the value", h.Name)
		case strings.HasPrefix(h.Name, "x-envoy-"), slices.Contains([]string{"host", "connection", "content-length", "transfer-encoding", "upgrade", "forwarded", "x-forwarded-for", "x-forwarded-host"}, h.Name):
			return fmt.Errorf("header %q cannot be changed; remove that change", h.Name)
		}
	}
	return nil
}

func isPrintable(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' })
}

func checkPath(path string) error {
	if !strings.HasPrefix(path, "/") || !isPrintable(path) || strings.ContainsAny(path, " ?#") {
		return fmt.Errorf("%q is not a path; start it with a slash, and percent-encode spaces and special characters", path)
	}
	return nil
}

func checkRegex(text string) error {
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return fmt.Errorf("%w; use RE2 syntax, which has no lookarounds or backreferences", err)
	}
	if p, err := syntax.Compile(parsed.Simplify()); err != nil || len(p.Inst) > maxRegexSize || !isPrintable(text) {
		return fmt.Errorf("regular expression %q is too large or not ASCII; simplify it", text)
	}
	return nil
}

func checkMatch(r *lb.Rule) error {
	for _, h := range r.Headers {
		if len(validation.IsHTTPHeaderName(h.Name)) > 0 || !isPrintable(h.Value) {
			return fmt.Errorf("header %q has an invalid name or value; use letters, digits and hyphens in the name, and ASCII in the value", h.Name)
		}
		if err := checkRegex(h.Value); h.Regex && err != nil {
			return err
		}
	}
	for _, q := range r.Query {
		if !isPrintable(q.Name + q.Value) {
			return fmt.Errorf("query parameter %q has a character that is not ASCII; percent-encode it", q.Name)
		}
		if err := checkRegex(q.Value); q.Regex && err != nil {
			return err
		}
	}
	if r.PathType == lb.PathRegex {
		return checkRegex(r.Path)
	}
	return checkPath(r.Path)
}

func checkActions(r *lb.Rule) error {
	if c := r.CORS; c != nil {
		if !isPrintable(c.AllowMethods+c.AllowHeaders+c.ExposeHeaders) || slices.ContainsFunc(c.AllowOrigins, func(o string) bool { return !isPrintable(o) || strings.Count(o, "*") > 1 }) {
			return fmt.Errorf("a CORS setting has a character that is not ASCII, or an origin has several wildcards; correct it")
		}
	}
	switch forwards := r.Backend != (lb.BackendID{}); {
	case forwards && len(r.Split) > 0, r.Redirect != nil && (forwards || len(r.Split)+len(r.Mirrors) > 0):
		return errors.New("the rule has conflicting destinations; set only one of backend, split and redirect, and no mirrors with redirect")
	case r.Redirect != nil && !slices.Contains([]int{301, 302, 303, 307, 308}, r.Redirect.Status):
		return fmt.Errorf("status %d is not a redirect; use 301, 302, 303, 307 or 308", r.Redirect.Status)
	case r.RewritePrefix != "" && (r.RewritePath != "" || r.PathType != lb.PathPrefix):
		return errors.New("rewritePrefix needs a path of type Prefix, and excludes rewritePath; correct the rule")
	case r.RewriteHostname != "" && len(validation.IsDNS1123Subdomain(r.RewriteHostname)) > 0:
		return fmt.Errorf("rewriteHostname %q is not a DNS name in lower case; correct it", r.RewriteHostname)
	}
	for _, s := range r.Split {
		h := cmp.Or(s.Headers, &lb.ShareHeaders{})
		if err := cmp.Or(checkHeaderChanges(h.Request), checkHeaderChanges(h.Response)); err != nil {
			return err
		}
	}
	return cmp.Or(checkPath(cmp.Or(r.RewritePath, r.RewritePrefix, "/")), checkHeaderChanges(r.RequestHeaders), checkHeaderChanges(r.ResponseHeaders))
}

// route is the cached translation of a Route.
type route struct {
	object *v1alpha1.Route
	model  *lb.Route
	pools  []*lb.Pool
	uses   usedSelections
}

// routeKey distinguishes a Route from the LoadBalancers of its namespace.
func routeKey(name string) string { return lb.KindRoute + "/" + name }

// setRoute updates a Route, or removes it if r is nil. It reports whether the namespace's
// configuration must be rebuilt.
func (n *namespace) setRoute(name string, r *v1alpha1.Route) bool {
	key := routeKey(name)
	old := n.routes[key]
	switch {
	case old == nil && r == nil:
		return false
	case old == nil:
		old = &route{}
		n.routes[key] = old
	case old.object != nil && r != nil && reflect.DeepEqual(old.object.Spec, r.Spec):
		return false
	}
	old.object, n.dirty[key] = r, true
	return true
}

// markRoutesDirty schedules the translation of the Routes that match.
func (b *Builder) markRoutesDirty(match func(*namespace, *v1alpha1.Route) bool) {
	clear(b.delegations)
	for _, n := range b.namespaces {
		for key, r := range n.routes {
			if r.object != nil && match(n, r.object) {
				n.dirty[key], b.dirty[n.name] = true, n
			}
		}
	}
}

// syncRoute translates one Route and records the changes in d.
func (b *Builder) syncRoute(n *namespace, key string, d *delta) {
	r, next := n.routes[key], route{uses: usedSelections{}}
	if next.object = r.object; r.object != nil {
		if class := b.classes[r.object.Spec.ClassName]; class != nil && class.Spec.Proxy != nil && class.Spec.Proxy.Pool == b.opts.ProxyPool {
			// The manager reports the problems in the Route's status.
			next.model, _ = Route(r.object, class, n.tenant, func() policy.Delegations {
				if b.delegations[class.Name] == nil {
					b.delegations[class.Name] = policy.Delegate(maps.Values(b.tenants), class)
				}
				return b.delegations[class.Name]
			})
			next.addPools(n, class)
		}
	}
	if reflect.DeepEqual(next.model, r.model) {
		next.model = r.model
	} else {
		d.routes = true
	}
	if slices.EqualFunc(next.pools, r.pools, (*lb.Pool).Equal) {
		next.pools = r.pools
	} else {
		d.pools = append(d.pools, poolDelta{r.pools, next.pools})
	}
	d.moveAll(n, key, r.uses, next.uses)
	if *r = next; r.object == nil {
		delete(n.routes, key)
	}
}

func (r *route) addPools(n *namespace, class *v1alpha1.LoadBalancerClass) {
	if r.model == nil {
		return
	}
	for _, backend := range r.object.Spec.Backends {
		if _, valid := r.model.Backends[RoutePool(r.object, backend.Name)]; !valid {
			continue
		}
		c, f, port := n.selectionFor(labels.SelectorFromSet(backend.Selector)), ipv4, portNumber(backend.Port)
		if backend.IPFamily == clusterv1.IPv6 {
			f = ipv6
		}
		r.uses.add(c, f)
		r.pools = append(r.pools, &lb.Pool{
			ID: RoutePool(r.object, backend.Name), Group: groupID(f, c.key), Port: port, Hash: lb.HashFlow, FailOpen: true,
			Check:        effectiveCheck(lb.TCP, port, false, nil, c.check, validOrNil(defaultsOf(class).HealthCheck)),
			DrainTimeout: capDrain(firstDuration(defaultDrainTimeout, defaultsOf(class).DrainTimeout), maxDrainTimeout(n.tenant)),
		})
	}
}

// routeModels returns the Routes that the namespace serves, sorted by name.
func (n *namespace) routeModels() (out []*lb.Route) {
	for _, r := range n.routes {
		if r.model != nil {
			out = append(out, r.model)
		}
	}
	slices.SortFunc(out, func(a, b *lb.Route) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// Restricted reports whether a rule restricts access. See lb.Rule.Restricted.
func Restricted(in *v1alpha1.RouteRule) bool {
	forwards := in.Backend != "" || slices.ContainsFunc(in.Split, func(s v1alpha1.WeightedBackend) bool { return s.Backend != "" })
	return in.DenyHost || len(in.SourceRanges) > 0 || !forwards && in.Redirect == nil
}

// Unmatchable returns the replacement for a rule whose match cannot be expressed or evaluated. It is
// empty if the rule can be omitted. See lb.Rule.Unmatchable.
func Unmatchable(in *v1alpha1.RouteRule) []v1alpha1.RouteRule {
	if in.Canary || !Restricted(in) {
		return nil
	}
	return []v1alpha1.RouteRule{{DenyHost: true}}
}
