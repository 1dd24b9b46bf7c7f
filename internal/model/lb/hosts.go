package lb

import (
	"cmp"
	"maps"
	"slices"
)

// CertificateID identifies a certificate, and stays the same when the certificate is renewed.
type CertificateID struct {
	Tenant TenantID
	Name   string
}

// DefaultCertificate identifies the certificate for hosts that have none of their own.
func DefaultCertificate() CertificateID { return CertificateID{Name: "default"} }

// Host holds the merged rules of a hostname on one port. All of them belong to Tenant.
type Host struct {
	// Name and Depth are as in VirtualHost.
	Name   string
	Depth  WildcardDepth
	Tenant TenantID
	// Listener, if set, owns the host. There is always a host with the name of the Listener.
	Listener *RouteListener
	// These are set only with TLS. With both, connections are decrypted and then forwarded. With
	// neither, the handshake fails, unless the host uses the connections of its Listener's host.
	Certificate CertificateID
	Passthrough []Share
	// AlternativeCertificates replace Certificate for the clients whose server name or key types they
	// match better. Only a host with a Listener has any.
	AlternativeCertificates []CertificateID
	// PassthroughRoute is the Route that Passthrough belongs to.
	PassthroughRoute string
	// ClientAuth is set only with TLS, and is then usable. The host has no Passthrough, and must be served
	// only on its own connections.
	ClientAuth *ClientAuth
	// SharesConnections lets a data plane serve the host on the TLS connections to the Tenant's other hosts
	// that have it, and on those without SNI. If the host has no Certificate, it may use a self-signed one.
	SharesConnections bool
	// TLS applies to the handshakes with Certificate. The hosts that share connections have the same.
	TLS TLSPolicy
	// HSTS is that of the first VirtualHost. It is set only with TLS.
	HSTS string
	// PrimaryRoute is the Route whose metrics and logs include the requests that match no rule. It is empty
	// if the host has rules of several Routes, because a user may have permission for only one of them.
	PrimaryRoute string
	// Block is that of the first VirtualHost that has one, or nil.
	Block *Block
	// Rules are in order, and the first match wins. With TLS, none has RedirectToHTTPS.
	Rules []*Rule
}

// Nested reports whether h has a Listener with another name.
func (h *Host) Nested() bool { return h.Listener != nil && h.Listener.Hostname != h.Name }

// Certificates returns Certificate and AlternativeCertificates, or nil if h does not decrypt connections.
func (h *Host) Certificates() []CertificateID {
	if h.Certificate == (CertificateID{}) {
		return nil
	}
	return append([]CertificateID{h.Certificate}, h.AlternativeCertificates...)
}

// FindHost returns the most specific host that covers name, or nil. hosts must be sorted by name.
func FindHost(hosts []*Host, name string) *Host {
	for _, pattern := range HostPatterns(name) {
		i, found := slices.BinarySearchFunc(hosts, pattern, func(h *Host, name string) int { return cmp.Compare(h.Name, name) })
		if found && HostCovers(pattern, hosts[i].Depth, name) {
			return hosts[i]
		}
	}
	return nil
}

// Attachment is a Route and the tenant that it belongs to.
type Attachment struct {
	Tenant TenantID
	Route  *Route
}

// HTTPPort describes a port with mode HTTP or HTTPS.
type HTTPPort struct {
	Number uint16
	TLS    bool
	// HasCertificate reports whether a certificate is available.
	HasCertificate func(CertificateID) bool
}

// MergeHosts returns the hosts of a port, sorted by name. routes holds the Routes of its LoadBalancer.
// Each host is complete, because data planes do not fall through from one host to another.
func MergeHosts(routes []Attachment, port HTTPPort) []*Host {
	hosts, _ := mergeHosts(routes, port, sharedTLSPolicies(routes))
	return hosts
}

// mergeHosts implements MergeHosts. It also returns the highest count toward maxAliasDenials, the limit on the
// refusing rules that one tenant's second hostnames get. If a Route gets a new way to affect the hosts of
// others, relatedRoutes must know it, because MergedHosts.Update merges only the related Routes again.
func mergeHosts(routes []Attachment, port HTTPPort, sharedTLS map[TenantID]TLSPolicy) (hosts []*Host, denials int) {
	m := &hostMerger{port: port, listeners: map[string]*Host{}, declared: map[string]*Host{}, owners: map[string]string{}}
	routes = slices.SortedStableFunc(slices.Values(routes), compareAttachments)
	m.index = indexAliases(routes)
	m.lastResorts = map[string]*Rule{}
	m.canaryPassthrough = map[string]bool{}
	m.fallbacks = map[string]CertificateID{}
	m.defaultCertificate = indexDefaultCertificate(routes)
	m.sharedTLS = sharedTLS
	for _, a := range routes {
		m.addListeners(a)
	}
	for _, a := range routes {
		for i := range a.Route.Hosts {
			m.addVirtualHost(a.Tenant, a.Route.Name, &a.Route.Hosts[i])
			m.restrictAliases(a, &a.Route.Hosts[i])
		}
		for i := range a.Route.Unserved {
			m.restrictAliases(a, &a.Route.Unserved[i])
		}
	}
	for _, a := range routes {
		m.reserve(a.Route.Reserved)
		if a.Route.Unlisted != nil {
			m.addVirtualHost(a.Tenant, "", a.Route.Unlisted)
		}
	}
	for _, h := range m.declared {
		h.ClientAuth = clientAuthOf(h)
		h.Rules = port.applyClientAuth(h.Rules, h.ClientAuth)
		slices.SortStableFunc(h.Rules, compareRules)
		h.Rules = attachCanaries(omitYieldingPaths(h.Rules))
		leaveToExactPaths(h.Rules)
	}

	for _, name := range slices.Sorted(maps.Keys(m.declared)) {
		hosts = append(hosts, m.complete(m.declared[name]))
	}
	for _, count := range m.index.denials {
		denials = max(denials, count)
	}
	return hosts, denials
}

type hostMerger struct {
	port HTTPPort
	// declared holds, by name, what the Routes say about each host, without what it inherits.
	declared map[string]*Host
	// listeners is the part of declared that is named after a RouteListener.
	listeners map[string]*Host
	// owners holds the first VirtualHost.Owner of each declared host.
	owners map[string]string
	index  aliasIndex
	// lastResorts is keyed like declared.
	lastResorts map[string]*Rule
	// canaryPassthrough is true for the declared hosts whose Passthrough comes from a canary.
	canaryPassthrough map[string]bool

	// fallbacks holds the first fallback certificate of each declared host.
	fallbacks          map[string]CertificateID
	defaultCertificate defaultCertificateIndex
	sharedTLS          map[TenantID]TLSPolicy
}

// addListeners declares a host for each Gateway listener that the Route has on the port being merged. The first
// listener with a given hostname wins.
func (m *hostMerger) addListeners(a Attachment) {
	for i, l := range a.Route.Listeners {
		if l.Port != m.port.Number || m.listeners[l.Hostname] != nil {
			continue
		}
		h := &Host{Name: l.Hostname, Depth: AnyLabels, Tenant: a.Tenant, Listener: &a.Route.Listeners[i]}
		m.listeners[h.Name] = h
		m.declared[h.Name] = h
	}
}

// listenerFor returns the listener through which v is served, which is nil on a port without
// listeners. ok is false if v does not apply to the port, or if a more specific listener owns its name.
func (m *hostMerger) listenerFor(tenant TenantID, v *VirtualHost) (l *RouteListener, ok bool) {
	if len(m.listeners) == 0 {
		return nil, v.Listener == ListenerID{}
	}
	for _, pattern := range HostPatterns(v.Name) {
		if owner := m.listeners[pattern]; owner != nil {
			return owner.Listener, owner.Listener.ListenerID == v.Listener && owner.Tenant == tenant
		}
	}
	return nil, false
}

// addVirtualHost merges one Route's rules and settings for a hostname into the Host of that name. Call it for the
// Routes in order of precedence: the first tenant gets the name, and the first Route that has a setting decides it.
func (m *hostMerger) addVirtualHost(tenant TenantID, route string, v *VirtualHost) {
	listener, ok := m.listenerFor(tenant, v)
	if !ok {
		return
	}
	h := m.declared[v.Name]
	if h == nil {
		h = &Host{Name: v.Name, Depth: v.Depth, Tenant: tenant, Listener: listener, HSTS: v.HSTS}
		m.declared[v.Name] = h
	}
	if h.Tenant != tenant {
		return
	}

	h.PrimaryRoute = cmp.Or(h.PrimaryRoute, route)
	m.owners[v.Name] = cmp.Or(m.owners[v.Name], v.Owner)
	h.Block = cmp.Or(h.Block, v.Block)
	m.addRules(h, v.Rules)
	h.TLS = cmp.Or(h.TLS, v.TLS)
	m.addPassthrough(h, route, v)
	certificate := CertificateID{Tenant: tenant, Name: v.Certificate}
	switch {
	case h.Certificate != CertificateID{} || !m.port.HasCertificate(certificate):
	case v.CertificateIsFallback:
		m.fallbacks[v.Name] = cmp.Or(m.fallbacks[v.Name], certificate)
	default:
		h.Certificate = certificate
	}
}

// reserve adds a placeholder host, without rules or a tenant, for each name that belongs to another
// tenant and that no Route serves. A Route's wildcard would otherwise get the requests for that name.
func (m *hostMerger) reserve(names []string) {
	if len(m.listeners) > 0 { // The Routes of other tenants are not served on this port.
		return
	}
	for _, name := range names {
		if m.declared[name] == nil {
			m.declared[name] = &Host{Name: name}
		}
	}
}

// complete turns what the Routes declare for a hostname into the Host that data planes serve, by adding its
// TLS settings and the rules that it inherits from wildcards. Data planes do not fall through from one host to
// another, so each host needs its own copy of those rules.
func (m *hostMerger) complete(declared *Host) *Host {
	// lineage is the host, followed by the wildcards that cover it. An alias, such as a generated
	// hostname, also gets rules that refuse the requests which its original host restricts.
	lineage := m.withInheritedDenials(m.lineage(declared))
	h := &Host{Name: declared.Name, Depth: declared.Depth, Tenant: declared.Tenant, Listener: declared.Listener}
	switch {
	case !m.port.TLS:
		h.Rules = m.rules(lineage)
	case h.Listener != nil:
		m.useListenerTLS(h, lineage)
	case len(declared.Passthrough) > 0 && declared.ClientAuth == nil:
		h.Passthrough = declared.Passthrough
		h.PassthroughRoute = declared.PassthroughRoute
	default:
		h.Rules = withSecureCookies(withoutHTTPSRedirects(m.rules(lineage)))
		h.Certificate = m.inheritCertificate(lineage)
		h.HSTS = declared.HSTS
		if declared.ClientAuth.Usable() {
			h.ClientAuth = declared.ClientAuth
		} else {
			// Without client certificates, the host can also be served on a TLS connection that was opened
			// for another host of the tenant. That excludes the empty placeholders from reserve.
			h.SharesConnections = h.Tenant != "" // A reserved name has no tenant.
		}
		m.applyTLSPolicy(h, declared.TLS)
	}

	h.Block = inheritBlock(lineage)
	// Requests that match no rule appear in the metrics and logs of PrimaryRoute. A host with rules of
	// several Routes has none, because a user may be allowed to see only one of them.
	if !slices.ContainsFunc(h.Rules, func(r *Rule) bool { return r.Route != declared.PrimaryRoute }) {
		h.PrimaryRoute = declared.PrimaryRoute
	}
	return h
}

// rules returns the complete rules of the first host of a lineage.
func (m *hostMerger) rules(lineage []*Host) []*Rule {
	rules := m.withLastResort(lineage[0].Name, inheritRules(lineage))
	return m.port.applyClientAuth(rules, lineage[0].ClientAuth)
}

// lineage returns h, and then the hosts of the same tenant and listener that it inherits from, from the
// most specific to the least.
func (m *hostMerger) lineage(h *Host) (hosts []*Host) {
	for _, pattern := range HostPatterns(h.Name) {
		other := m.declared[pattern]
		if other == nil || other.Tenant != h.Tenant || other.Listener != h.Listener {
			continue
		}
		if m.inherits(h, other) {
			hosts = append(hosts, other)
		}
	}
	return hosts
}

// inherits reports whether the rules of other, a host of the same tenant and listener, apply to h.
func (m *hostMerger) inherits(h, other *Host) bool {
	// Only Gateway API applies the rules without a hostname to the hosts that have rules of their own.
	if other.Name == "" && h.Name != "" && h.Listener == nil {
		return false
	}
	return m.owners[other.Name] == m.owners[h.Name] && HostCovers(other.Name, other.Depth, h.Name)
}

// useListenerTLS completes a host on a TLS port whose Gateway listener decides how connections are handled:
// the listener either serves HTTPS with the host's rules, or forwards connections to its passthrough backends.
// lineage holds the declared host, followed by the less specific hosts that it inherits rules from.
func (m *hostMerger) useListenerTLS(h *Host, lineage []*Host) {
	if !h.Listener.Passthrough {
		h.Rules = withoutHTTPSRedirects(m.rules(lineage))
		if !h.Nested() {
			m.useListenerCertificates(h)
		}
		return
	}

	if len(lineage[0].Passthrough) == 0 {
		return
	}
	m.useListenerCertificates(h)
	if len(h.Listener.Certificates) > 0 && h.Certificate == (CertificateID{}) {
		return // The backends expect decrypted connections.
	}
	h.Passthrough = lineage[0].Passthrough
	h.PassthroughRoute = lineage[0].PassthroughRoute
}

// useListenerCertificates gives h those certificates of its listener that are available.
func (m *hostMerger) useListenerCertificates(h *Host) {
	h.TLS = h.Listener.TLS
	for _, name := range h.Listener.Certificates {
		certificate := CertificateID{Tenant: h.Tenant, Name: name}
		if !m.port.HasCertificate(certificate) {
			continue
		}

		if h.Certificate == (CertificateID{}) {
			h.Certificate = certificate
		} else {
			h.AlternativeCertificates = append(h.AlternativeCertificates, certificate)
		}
	}
}

// inheritCertificate chooses the TLS certificate for lineage[0], which is followed by the less specific hosts that
// it inherits from. It prefers the certificate of the most specific host, then the host's fallback certificate, and
// then, if allowed, the default certificate of the tenant or the hub. It returns the zero value if there is none.
func (m *hostMerger) inheritCertificate(lineage []*Host) CertificateID {
	for _, h := range lineage {
		if h.Certificate != (CertificateID{}) {
			return h.Certificate
		}
	}
	if fallback, ok := m.fallbacks[lineage[0].Name]; ok {
		return fallback
	}
	if !m.defaultCertificate.allows(lineage[0]) {
		return CertificateID{}
	}
	for _, id := range []CertificateID{DefaultCertificateOf(lineage[0].Tenant), DefaultCertificate()} {
		if m.port.HasCertificate(id) {
			return id
		}
	}
	return CertificateID{}
}

// inheritRules returns the rules for lineage[0], which is followed by the less specific hosts, such as
// wildcards, that it inherits from. Default backends come last, so that they do not hide an inherited path.
func inheritRules(lineage []*Host) []*Rule {
	if RefusesHost(lineage[0].Rules) {
		lineage = lineage[:1] // No request would reach the others, and the tenant's budget omits them.
	}

	var rules, fallbacks []*Rule
	for _, h := range lineage {
		hasHeirs := len(rules)+len(fallbacks) > 0
		for _, rule := range h.Rules {
			// The rules of the more specific host could answer as the authenticator, and may have another owner.
			if hasHeirs && rule.AsksRequestHost() {
				rule = rule.Denied()
			}
			if rule.Fallback {
				fallbacks = append(fallbacks, rule)
			} else {
				rules = append(rules, rule)
			}
		}
	}
	return append(rules, fallbacks...)
}

// withoutHTTPSRedirects adapts rules for an HTTPS port, where a redirect to HTTPS would loop. It modifies the slice,
// but not the rules.
func withoutHTTPSRedirects(rules []*Rule) []*Rule {
	for i, rule := range rules {
		if rule.RedirectToHTTPS {
			secure := *rule
			secure.RedirectToHTTPS = false
			rules[i] = &secure
		}
	}
	return rules
}

// withSecureCookies keeps browsers from sending the affinity cookies of HTTPS responses over plain HTTP. It
// modifies the slice, but not the rules.
func withSecureCookies(rules []*Rule) []*Rule {
	for i, rule := range rules {
		if rule.Affinity == nil || rule.Affinity.Cookie == nil || rule.Affinity.Cookie.Secure {
			continue
		}
		cookie := *rule.Affinity.Cookie
		cookie.Secure = true
		secure := *rule
		secure.Affinity = &Affinity{Cookie: &cookie}
		rules[i] = &secure
	}
	return rules
}

// compareAttachments orders Routes by their right to a hostname. Those in the LoadBalancer's own
// namespace come first, because a tenant chooses its precedence.
func compareAttachments(a, b Attachment) int {
	return cmp.Or(
		trueFirst(a.Tenant == a.Route.Parent, b.Tenant == b.Route.Parent),
		cmp.Compare(a.Route.Precedence, b.Route.Precedence),
	)
}

// compareRules puts the more specific rule first, in the order that Gateway API defines for
// HTTPRouteRule.Matches.
func compareRules(a, b *Rule) int {
	return cmp.Or(
		trueFirst(a.First, b.First),
		cmp.Compare(max(b.Rank, RankBeforeExact-1), max(a.Rank, RankBeforeExact-1)),
		trueFirst(a.PathType == PathExact, b.PathType == PathExact),
		cmp.Compare(b.Rank, a.Rank),
		cmp.Compare(b.TieBreaker, a.TieBreaker),
		trueFirst(a.Method != "", b.Method != ""),
		cmp.Compare(len(b.Headers), len(a.Headers)),
		cmp.Compare(len(b.Query), len(a.Query)),
		trueFirst(a.Percent > 0, b.Percent > 0),
		trueFirst(a.Canary, b.Canary), // A canary for all requests has the same match as its main rule.
	)
}

func trueFirst(a, b bool) int { return compareBool(b, a) }
