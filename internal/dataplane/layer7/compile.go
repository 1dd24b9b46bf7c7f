package layer7

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/lb"
)

const (
	// nodesPerBackend limits the endpoints of a node port backend. An endpoint includes its port, so
	// backends cannot share a list, and a change of one node would otherwise update all of them.
	nodesPerBackend = 6
	// defaultMaxRequests applies to the backends of a tenant without a connection quota.
	defaultMaxRequests = 10_000
)

// DefaultCertificate identifies the certificate for hosts that have none of their own.
func DefaultCertificate() CertificateID { return CertificateID{Name: "default"} }

// compiler builds Configs. It reuses the unchanged parts of the previous one.
type compiler struct {
	// proxy is the proxy's name. It selects the subsets of nodes.
	proxy    string
	dialect  string
	features Features
	bind     func(netip.Addr) netip.Addr

	last *Config
	// tenants holds the results for each tenant that has Routes.
	tenants map[lb.TenantID]*tenantState
	// attached holds the Routes from which each listener was built.
	attached map[lb.FrontendID][]attachment
}

type tenantState struct {
	snapshot *lb.Snapshot
	// routes maps each Route to the form in which it is served.
	routes   map[*lb.Route]supported
	backends map[lb.BackendID]*Backend
}

type supported struct {
	route *lb.Route
	// missing holds the features that the Route needs and the Server lacks.
	missing Features
	// active is route after failover.
	active *lb.Route
}

type attachment struct {
	tenant lb.TenantID
	route  *lb.Route
}

type parent struct {
	tenant      lb.TenantID
	name, class string
}

// compile returns the Config and the problems of the Routes that the Server does not support.
// healthChanged and certificatesChanged tell it which cached results are outdated.
func (c *compiler) compile(in *lb.Config, certificates map[CertificateID]*Certificate, healthChanged, certificatesChanged bool) (*Config, []lb.Problem) {
	out := &Config{Backends: map[lb.BackendID]*Backend{}, Certificates: map[CertificateID]*Certificate{}}
	var problems []lb.Problem
	var frontends []*lb.Frontend
	tenants, byParent := map[lb.TenantID]*tenantState{}, map[parent][]attachment{}
	for _, id := range slices.Sorted(maps.Keys(in.Tenants)) {
		s := in.Tenants[id]
		if frontends = append(frontends, s.HTTPFrontends...); len(s.Routes) == 0 {
			continue
		}
		t := c.tenants[id]
		if t == nil || t.snapshot != s || healthChanged || certificatesChanged {
			t = c.tenant(id, s, in.Health, certificates, cmp.Or(t, &tenantState{}))
		}
		tenants[id] = t
		maps.Copy(out.Backends, t.backends)
		for _, r := range s.Routes {
			served, key := t.routes[r], parent{r.Parent, r.LoadBalancer, r.Class}
			byParent[key] = append(byParent[key], attachment{id, served.active})
			if served.missing != 0 {
				problems = append(problems, c.unsupported(id, r, served.missing))
			} else if missingCertificate(id, r, certificates) {
				problems = append(problems, lb.Problem{
					Object: lb.ObjectRef{Kind: lb.KindRoute, Namespace: string(id), Name: r.Name}, Reason: "Pending",
					Message: "a proxy has not received a certificate; if this persists, contact the hub administrator",
				})
			}
		}
	}
	attached := map[lb.FrontendID][]attachment{}
	for _, f := range frontends {
		l := &Listener{ID: f.ID, Bind: netip.AddrPortFrom(c.bind(f.ID.Address), f.ID.Port), TLS: f.Mode == lb.ModeHTTPS, Sources: f.Sources}
		old, routes := c.lastListener(f.ID), byParent[parent{f.ID.Tenant, f.ID.LoadBalancer, f.Class}]
		if attached[f.ID] = routes; old.ID == f.ID && old.TLS == l.TLS && slices.Equal(routes, c.attached[f.ID]) && !(l.TLS && certificatesChanged) {
			l.Hosts = old.Hosts
		} else if hosts := mergeListeners(routes, f.ID.Port, l.TLS, certificates); len(hosts) > 0 {
			l.Hosts = reuseHosts(old.Hosts, hosts)
		} else {
			l.Hosts = reuseHosts(old.Hosts, merge(routes, l.TLS, certificates))
		}
		if old.ID == f.ID && old.TLS == l.TLS && slices.Equal(old.Sources, l.Sources) && slices.Equal(old.Hosts, l.Hosts) {
			l = old
		}
		for _, h := range l.Hosts {
			if h.Certificate != (CertificateID{}) {
				out.Certificates[h.Certificate] = certificates[h.Certificate]
			}
		}
		out.Listeners = append(out.Listeners, l)
	}
	c.last, c.tenants, c.attached = out, tenants, attached
	return out, problems
}

// lastListener returns a listener of the previous Config, or an empty one.
func (c *compiler) lastListener(id lb.FrontendID) *Listener {
	if i, ok := slices.BinarySearchFunc(c.last.Listeners, id, func(l *Listener, id lb.FrontendID) int { return l.ID.Compare(id) }); ok {
		return c.last.Listeners[i]
	}
	return &Listener{}
}

func (c *compiler) tenant(id lb.TenantID, s *lb.Snapshot, health lb.Health, certificates map[CertificateID]*Certificate, old *tenantState) *tenantState {
	t := &tenantState{snapshot: s, routes: map[*lb.Route]supported{}, backends: map[lb.BackendID]*Backend{}}
	for _, r := range s.Routes {
		served, ok := old.routes[r]
		if !ok {
			served = restrict(r, c.features)
		}
		served.active = failOver(served.route, served.active, s, health)
		t.routes[r] = served
		for name, settings := range served.route.Backends {
			key, pool := lb.BackendID{Tenant: id, Pool: name}, s.Pools[name]
			b := &Backend{Backend: settings, Route: r.Name, MaxRequests: cmp.Or(s.Limits.Connections, defaultMaxRequests)}
			if v := settings.Verify; v != nil {
				b.ClientCertificate = certificates[CertificateID{id, v.ClientCertificate}]
			}
			targets := lb.Eligible(s.Groups[pool.Group], pool, health)
			if settings.NodePort {
				targets = lb.Subset(targets, c.proxy+"/"+string(name), nodesPerBackend)
			}
			for _, target := range targets {
				b.Endpoints = append(b.Endpoints, netip.AddrPortFrom(target.Address, pool.Port))
			}
			slices.SortFunc(b.Endpoints, netip.AddrPort.Compare)
			b.Endpoints = slices.Compact(b.Endpoints)
			if o := old.backends[key]; o != nil && o.Backend == b.Backend && o.ClientCertificate == b.ClientCertificate && o.MaxRequests == b.MaxRequests && slices.Equal(o.Endpoints, b.Endpoints) {
				b = o
			}
			t.backends[key] = b
		}
	}
	return t
}

func (c *compiler) unsupported(tenant lb.TenantID, r *lb.Route, missing Features) lb.Problem {
	var names []string
	for f := Features(1); f <= missing; f <<= 1 {
		if missing&f != 0 {
			names = append(names, f.Name())
		}
	}
	return lb.Problem{
		Object: lb.ObjectRef{Kind: lb.KindRoute, Namespace: string(tenant), Name: r.Name}, Reason: "NotSupported",
		Message: fmt.Sprintf("requests are refused because the %s data plane does not support %s; do without them, or ask the hub administrator for a class that uses Envoy (Helm value ingress.enabled)", c.dialect, strings.Join(names, ", ")),
	}
}

func when(needed bool, f Features) Features {
	if needed {
		return f
	}
	return 0
}

// matchFeatures returns the features that are needed to tell whether a rule matches.
func matchFeatures(r *lb.Rule) Features {
	return when(r.PathType == lb.PathRegex, FeatureRegexPaths) | when(len(r.Headers) > 0, FeatureHeaderMatches) | when(r.Percent > 0, FeaturePercent) |
		when(r.Method != "" || len(r.Query) > 0, FeatureRequestMatches)
}

// restrict returns r if it needs only the given features. Otherwise, it returns a Route that refuses
// the same requests, so that no other Route serves them without r's access restrictions.
func restrict(r *lb.Route, features Features) supported {
	needed := when(len(r.Listeners) > 0, FeatureListeners)
	for _, b := range r.Backends {
		needed |= when(b.HTTP2, FeatureHTTP2Backends) | when(b.TLS, FeatureTLSBackends) | when(b.Verify != nil, FeatureVerifyBackends)
	}
	for _, h := range r.Hosts {
		needed |= when(len(h.Passthrough) > 0, FeaturePassthrough) | when(len(h.Passthrough) > 1, FeatureSplit) | when(h.Listener.Port != 0, FeatureListeners)
		for _, rule := range h.Rules {
			needed |= matchFeatures(rule) | when(rule.RewritePath+rule.RewritePrefix+rule.RewriteHostname != "", FeatureRewrite) | when(rule.MaxBodyBytes > 0, FeatureBodyLimit) |
				when(len(rule.Sources) > 0, FeatureSourceRanges) | when(rule.CORS != nil, FeatureCORS) | when(rule.IdleTimeout > 0, FeatureIdleTimeout) |
				when(len(rule.Split) > 0, FeatureSplit) | when(rule.Redirect != nil, FeatureRedirect) | when(len(rule.Mirrors) > 0, FeatureMirrors) |
				when(!rule.RequestHeaders.Empty() || !rule.ResponseHeaders.Empty(), FeatureHeaderChanges) | when(rule.Timeout > 0, FeatureTimeout) |
				when(slices.ContainsFunc(rule.Split, func(s lb.Share) bool { return s.Headers != nil }), FeatureHeaderChanges)
		}
	}
	if needed&^features == 0 {
		return supported{route: r}
	}
	denied := *r
	denied.Listeners, denied.Hosts, denied.Backends = nil, nil, nil
	for _, h := range r.Hosts {
		host := lb.VirtualHost{Listener: h.Listener, Name: h.Name, Certificate: h.Certificate}
		for _, rule := range h.Rules {
			switch {
			case len(rule.Headers) > 0 || rule.Percent > 0: // Without a canary, the main rule gets the requests.
			case matchFeatures(rule)&^features == 0:
				host.Rules = append(host.Rules, rule.Denied())
			case rule.Unmatchable() != nil:
				host.Rules = append(host.Rules, rule.Unmatchable())
			}
		}
		denied.Hosts = append(denied.Hosts, host)
	}
	return supported{route: &denied, missing: needed &^ features}
}

// byPrecedence sorts Routes by their right to a hostname. Those in the LoadBalancer's own namespace
// come first, because a tenant chooses its precedence.
func byPrecedence(routes []attachment) []attachment {
	guest := func(a attachment) Features { return when(a.tenant != a.route.Parent, 1) }
	return slices.SortedStableFunc(slices.Values(routes), func(a, b attachment) int {
		return cmp.Or(cmp.Compare(guest(a), guest(b)), strings.Compare(a.route.Precedence, b.route.Precedence))
	})
}

// merge returns the sorted hosts of a port without RouteListeners.
func merge(routes []attachment, tls bool, certificates map[CertificateID]*Certificate) []*Host {
	own := map[string]*Host{}
	for _, a := range byPrecedence(routes) {
		for _, v := range a.route.Hosts {
			if v.Listener.Port != 0 {
				continue
			}
			h := own[v.Name]
			if h == nil {
				h = &Host{Name: v.Name, Tenant: a.tenant}
				own[v.Name] = h
			}
			if h.Tenant != a.tenant {
				continue
			}
			h.Rules = append(h.Rules, v.Rules...)
			if id := (CertificateID{a.tenant, v.Certificate}); certificates[id] != nil {
				h.Certificate = cmp.Or(h.Certificate, id)
			}
			if h.Passthrough == nil {
				h.Passthrough = v.Passthrough
			}
		}
	}
	for _, a := range routes {
		for _, name := range a.route.Reserved {
			own[name] = cmp.Or(own[name], &Host{Name: name})
		}
	}
	for _, h := range own {
		slices.SortStableFunc(h.Rules, compareRules)
	}
	var out []*Host
	for _, name := range slices.Sorted(maps.Keys(own)) {
		out = append(out, finishHost(own, name, tls, certificates))
	}
	return out
}

// finishHost adds the rules and the certificate that a host inherits from its tenant's wildcard and
// default hosts. Servers do not fall through from one host to another.
func finishHost(own map[string]*Host, name string, tls bool, certificates map[CertificateID]*Certificate) *Host {
	h := &Host{Name: name, Tenant: own[name].Tenant, Passthrough: own[name].Passthrough}
	names := []string{name}
	if _, domain, ok := strings.Cut(name, "."); ok {
		names = append(names, "*."+domain)
	}
	var fallbacks []*lb.Rule
	for _, n := range slices.Compact(append(names, "")) {
		from := own[n]
		if from == nil || from.Tenant != h.Tenant {
			continue
		}
		h.Certificate = cmp.Or(h.Certificate, from.Certificate)
		for _, r := range from.Rules {
			if tls && r.RedirectToHTTPS {
				secure := *r
				secure.RedirectToHTTPS = false
				r = &secure
			}
			if r.Fallback {
				fallbacks = append(fallbacks, r)
			} else {
				h.Rules = append(h.Rules, r)
			}
		}
	}
	h.Rules = append(h.Rules, fallbacks...)
	switch {
	case !tls:
		h.Certificate, h.Passthrough = CertificateID{}, nil
	case len(h.Passthrough) > 0:
		h.Certificate, h.Rules = CertificateID{}, nil
	case h.Certificate == CertificateID{} && certificates[DefaultCertificate()] != nil:
		h.Certificate = DefaultCertificate()
	}
	return h
}

// compareRules puts the more specific rule first.
func compareRules(a, b *lb.Rule) int {
	first := func(x, y bool) int { return cmp.Compare(when(y, 1), when(x, 1)) }
	return cmp.Or(first(a.First, b.First), first(a.PathType == lb.PathExact, b.PathType == lb.PathExact),
		cmp.Compare(pathLength(b), pathLength(a)), first(a.Method != "", b.Method != ""),
		cmp.Compare(len(b.Headers), len(a.Headers)), cmp.Compare(len(b.Query), len(a.Query)), first(a.Percent > 0, b.Percent > 0))
}

// pathLength returns the length of a path as its Ingress spells it. The agent wraps an Ingress's
// regular expression to make it match a prefix in any case.
func pathLength(r *lb.Rule) int {
	if inner, ok := strings.CutPrefix(r.Path, "(?i)(?:"); ok {
		return len(strings.TrimSuffix(inner, ").*"))
	}
	return len(r.Path)
}

// reuseHosts replaces the hosts in next that are unchanged with those in old. Both are sorted.
func reuseHosts(old, next []*Host) []*Host {
	for i, h := range next {
		for len(old) > 0 && old[0].Name < h.Name {
			old = old[1:]
		}
		if len(old) > 0 && reflect.DeepEqual(old[0], h) {
			next[i] = old[0]
		}
	}
	return next
}
