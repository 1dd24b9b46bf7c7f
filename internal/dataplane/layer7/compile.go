package layer7

import (
	"crypto/x509"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// maxSourceRanges limits the source ranges of all HTTP ports of a tenant together. A Server has a copy for
// each port, and this many need about 50 MiB in Envoy.
const maxSourceRanges = 200_000

// compiler builds Configs. It reuses the unchanged parts of the previous one.
type compiler struct {
	// proxy is the proxy's name. It selects the subsets of nodes.
	proxy   string
	support lb.HTTPSupport
	// socket returns the Bind of a frontend's Listener. A frontend without one is not served.
	socket func(lb.FrontendID) (netip.AddrPort, bool)

	last *Config
	// tenants holds the results for each tenant that has Routes.
	tenants map[lb.TenantID]*tenantState
	// hosts holds the hosts of each listener, and certificates those that were available for them.
	hosts        map[lb.FrontendID]lb.MergedHosts
	certificates map[lb.CertificateID]*Certificate
	// closed holds the Routes of the frontends that do not know their clients.
	closed map[*lb.Route]closedRoute
	// validUntil is when the problems of the last Config change because of a certificate's age, or zero.
	validUntil time.Time
}

// compileInput is what a Config depends on.
type compileInput struct {
	config       *lb.Config
	certificates map[lb.CertificateID]*Certificate
	passwords    map[lb.CertificateID]*lb.Passwords
	// invalidDefaults holds the cause for each default certificate whose Secret is invalid.
	invalidDefaults map[lb.CertificateID]string
	// These say which cached results are outdated, apart from those for changed Snapshots.
	healthChanged, certificatesChanged bool
}

// parent identifies the LoadBalancer that Routes attach to.
type parent struct {
	tenant      lb.TenantID
	name, class string
}

// Compile returns the Config that a Dataplane with these options passes to a Server with the given
// support, and the problems of the Routes that it cannot serve. It ignores o.Server and o.Ports.
func Compile(o Options, support lb.HTTPSupport, in *lb.Config, certificates map[lb.CertificateID]*Certificate) (*Config, []lb.Problem) {
	return newCompiler(o, support).compile(compileInput{config: in, certificates: certificates})
}

func newCompiler(o Options, support lb.HTTPSupport) *compiler {
	publicSocket := func(id lb.FrontendID) (netip.AddrPort, bool) {
		return netip.AddrPortFrom(o.Bind(id.Address), id.Port), true
	}
	return &compiler{proxy: o.Proxy, support: support, socket: publicSocket, last: &Config{}}
}

// compile converts the proxy's configuration to the Config for the Server: one Listener for each HTTP frontend, with
// its merged hosts, and the backends and certificates that they need. It also returns the problems of the Routes and
// frontends that cannot be served. Unchanged parts keep their pointers, so that the Server can skip them.
func (c *compiler) compile(in compileInput) (*Config, []lb.Problem) {
	out := &Config{
		Backends:     make(map[lb.BackendID]*Backend, len(c.last.Backends)),
		Certificates: make(map[lb.CertificateID]*Certificate, len(c.last.Certificates)),
		Passwords:    in.passwords,

		SharedBackends: make(map[lb.BackendID][]BackendUser, len(c.last.SharedBackends)),
	}
	var problems []lb.Problem
	var frontends []*lb.Frontend
	tenants := map[lb.TenantID]*tenantState{}
	routesOf := map[parent][]lb.Attachment{}
	for _, id := range slices.Sorted(maps.Keys(in.config.Tenants)) {
		snapshot := in.config.Tenants[id]
		frontends = append(frontends, snapshot.HTTPFrontends...)
		if len(snapshot.Routes) == 0 {
			continue
		}
		tenant := c.tenant(id, in)
		tenants[id] = tenant
		maps.Copy(out.Backends, tenant.backends)
		maps.Copy(out.SharedBackends, tenant.users)
		problems = append(problems, tenant.problems...)
		for _, r := range snapshot.Routes {
			key := parent{r.Parent, r.LoadBalancer, r.Class}
			routesOf[key] = append(routesOf[key], lb.Attachment{Tenant: id, Route: tenant.routes[r].sharing.route})
		}
	}

	var toggled map[lb.CertificateID]bool
	if in.certificatesChanged {
		toggled = toggledCertificates(c.certificates, in.certificates)
	}
	c.certificates = in.certificates

	hosts := map[lb.FrontendID]lb.MergedHosts{}
	attached := map[lb.FrontendID][]lb.Attachment{}
	sourceRanges := map[lb.TenantID]int{}
	closer := routeCloser{previous: c.closed, current: map[*lb.Route]closedRoute{}}
	for _, f := range frontends {
		bind, ok := c.socket(f.ID)
		if !ok {
			continue
		}
		if f.TrustedProxies != nil && !c.support.Features.Has(lb.FeatureTrustedProxies) {
			problems = append(problems, c.trustedProxiesProblem(f))
			continue
		}
		if sourceRanges[f.ID.Tenant]+len(f.Sources) > maxSourceRanges {
			problems = append(problems, sourceRangesProblem(f))
			continue
		}

		sourceRanges[f.ID.Tenant] += len(f.Sources)
		attached[f.ID] = closer.routesFor(f, routesOf[parent{f.ID.Tenant, f.ID.LoadBalancer, f.Class}])
		hosts[f.ID] = c.mergeHosts(f, attached[f.ID], toggled)
		listener := c.listener(f, bind, attached[f.ID], hosts[f.ID].Hosts)
		out.Listeners = append(out.Listeners, listener)
		if listener.DefaultCertificateWithoutSNI {
			out.Certificates[lb.DefaultCertificate()] = in.certificates[lb.DefaultCertificate()]
		}
		for _, h := range listener.Hosts {
			for _, id := range h.Certificates() {
				out.Certificates[id] = in.certificates[id]
			}
		}
	}

	problems = append(problems, closer.problems...)
	problems = append(problems, missingCertificates(out, attached, in.invalidDefaults)...)
	problems = append(problems, tlsPolicyProblems(out, attached)...)
	expiring, validUntil := expiryProblems(out, attached, time.Now())
	problems = append(problems, expiring...)

	c.validUntil = validUntil
	c.last = out
	c.tenants = tenants
	c.hosts = hosts
	c.closed = closer.current
	return out, problems
}

// missingCertificates returns one problem for each Route with a host that lacks the expected default
// certificate. The hosts meant are those without a TLS Secret of their own. HTTPS fails for them if there is
// no default certificate, or if it is for other names, and the problem tells the Route's owner so. It also reports
// the default certificates in invalid, even while the previous version is in use.
func missingCertificates(config *Config, attached map[lb.FrontendID][]lb.Attachment, invalid map[lb.CertificateID]string) []lb.Problem {
	leafOf := func(id lb.CertificateID) *x509.Certificate {
		if c := config.Certificates[id]; c != nil && c.Parsed != nil {
			return c.Parsed.Leaf
		}
		return nil
	}

	var problems []lb.Problem
	reported := map[lb.ObjectRef]bool{}
	for _, l := range config.Listeners {
		if !l.TLS {
			continue
		}
		for _, a := range attached[l.ID] {
			p := invalidDefaultProblem(a, l.Hosts, invalid)
			if p == nil {
				p = lb.MissingCertificate(a, l.Hosts, leafOf)
			}
			if p != nil && !reported[p.Object] {
				reported[p.Object] = true
				problems = append(problems, *p)
			}
		}
	}
	return problems
}

// trustedProxiesProblem reports a frontend behind a CDN or load balancer (a trusted proxy) when the HTTP data
// plane cannot take the client's address from that. The frontend is not served, because its deny lists would
// see the address of the trusted proxy instead of the client's.
func (c *compiler) trustedProxiesProblem(f *lb.Frontend) lb.Problem {
	alternative := fmt.Sprintf("remove spec.ingress.trustedProxies from the class %q", f.Class)
	if !f.TrustedProxies.BelievesHeaders() {
		alternative = "provide an external load balancer without proxyProtocol"
	}
	message := fmt.Sprintf("the port is not served because the %s data plane does not support trusted proxies; ask the hub administrator "+
		"to use Envoy (Helm value envoy.enabled), or to %s", c.support.Dataplane, alternative)
	return (&Listener{ID: f.ID}).Problem("NotSupported", message)
}

func sourceRangesProblem(f *lb.Frontend) lb.Problem {
	message := fmt.Sprintf("the port is not served because the tenant's HTTP ports together have more than %d source ranges; "+
		"remove ports or source ranges", maxSourceRanges)
	return (&Listener{ID: f.ID}).Problem("QuotaExceeded", message)
}

// listener returns the listener for a frontend. It is the previous one if nothing has changed.
func (c *compiler) listener(f *lb.Frontend, bind netip.AddrPort, routes []lb.Attachment, hosts []*lb.Host) *Listener {
	next := &Listener{
		ID:      f.ID,
		Bind:    bind,
		TLS:     f.Mode == lb.ModeHTTPS,
		Class:   f.Class,
		Shared:  f.Shared,
		Sources: f.Sources,
		Hosts:   hosts,

		TrustedProxies: f.TrustedProxies,
		ClientUnknown:  f.ClientUnknown != "",
	}
	if next.TLS && c.certificates[lb.DefaultCertificate()] != nil {
		next.DefaultCertificateWithoutSNI = slices.ContainsFunc(routes, func(a lb.Attachment) bool {
			return a.Tenant == f.ID.Tenant && a.Route.DefaultCertificate.AllHosts
		})
	}
	previous := c.lastListener(f.ID)
	samePort := previous.ID == f.ID && previous.Bind == next.Bind && previous.TLS == next.TLS && previous.Class == next.Class
	sameDefault := previous.DefaultCertificateWithoutSNI == next.DefaultCertificateWithoutSNI

	// Users of ingress-nginx rely on this default. Gateways need such names, for example for gRPC metadata.
	next.StrictHeaderNames = !f.AllowUnderscoresInHeaders && !next.ServesGateway()

	sameClients := slices.Equal(previous.Sources, next.Sources) && previous.ReadsRequestsLike(next) &&
		previous.ClientUnknown == next.ClientUnknown
	if samePort && sameDefault && sameClients && slices.Equal(previous.Hosts, next.Hosts) {
		return previous
	}
	return next
}

// lastListener returns a listener of the previous Config, or an empty one.
func (c *compiler) lastListener(id lb.FrontendID) *Listener {
	i, found := slices.BinarySearchFunc(c.last.Listeners, id, func(l *Listener, id lb.FrontendID) int { return l.ID.Compare(id) })
	if !found {
		return &Listener{}
	}
	return c.last.Listeners[i]
}

// mergeHosts merges the Routes of a frontend into one Host for each hostname, and reuses the unchanged hosts of the
// previous Config. toggled holds the certificates that have appeared or disappeared since then.
func (c *compiler) mergeHosts(f *lb.Frontend, routes []lb.Attachment, toggled map[lb.CertificateID]bool) lb.MergedHosts {
	port := lb.HTTPPort{
		Number:         f.ID.Port,
		TLS:            f.Mode == lb.ModeHTTPS,
		HasCertificate: func(id lb.CertificateID) bool { return c.certificates[id] != nil },
	}
	if !port.TLS {
		toggled = nil
	}

	previous := c.hosts[f.ID]
	if c.lastListener(f.ID).TLS != port.TLS {
		previous = lb.MergedHosts{}
	}
	return previous.Update(routes, port, toggled)
}

// toggledCertificates returns the certificates that are in only one of the maps. The hosts that name them must be
// merged again. A certificate that was only renewed does not count.
func toggledCertificates(before, after map[lb.CertificateID]*Certificate) map[lb.CertificateID]bool {
	toggled := map[lb.CertificateID]bool{}
	for id := range before {
		if after[id] == nil {
			toggled[id] = true
		}
	}
	for id := range after {
		if before[id] == nil {
			toggled[id] = true
		}
	}
	return toggled
}
